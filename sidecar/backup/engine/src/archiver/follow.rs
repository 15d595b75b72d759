//! Chooses a member, reads its log, and starts a new chain when no member can continue the current one.

use std::convert::Infallible;
use std::time::Duration;

use outrigger_backup::catalog::Catalog;
use outrigger_backup::succession::Writer;
use outrigger_connect::ConnectError;
use outrigger_proto::v1::ReadLogRequest;
use outrigger_text::error_chain;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Code;

use super::progress::Part;
use super::{Archiver, RETRY, TICK};
use crate::base::Archive;
use crate::connection::Connection;
use crate::error::RestoreError;
use crate::files::file_error;
use crate::members::{self, Candidate};
use crate::{now_millis, record};

/// The name that `--log-level` directives use for this module.
const LOG_TARGET: &str = "outrigger_sidecar::cli::backup::archiver::follow";

/// A member waits up to a second for a quorum.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The member that still has the entries may be restarting.
const ROUNDS_BEFORE_GAP: u32 = 3;

impl Archiver<'_> {
    /// Ends only if the work directory fails, or if the keys for an encrypted folder are missing.
    pub(super) async fn follow(&self) -> Result<Infallible, RestoreError> {
        let mut refusals = 0;
        loop {
            let before = self.progress.borrow().cursor();
            match self.round(refusals >= ROUNDS_BEFORE_GAP).await {
                Ok(is_refused) => {
                    refusals =
                        if is_refused && before == self.progress.borrow().cursor() { refusals + 1 } else { 0 }
                }
                Err(error @ (RestoreError::File(_) | RestoreError::Plaintext(_))) => return Err(error),
                Err(RestoreError::NoSnapshot { problems }) => {
                    self.set_problem(Part::Reading, Some(problems.join("; ")))
                }
                Err(error) => self.set_problem(Part::Reading, Some(error_chain(&error))),
            }
            sleep(RETRY).await;
        }
    }

    /// Follows each member in turn for as long as it works. Returns whether one lacks the next entry.
    async fn round(&self, mut skips_gap: bool) -> Result<bool, RestoreError> {
        let mut is_refused = false;
        for member in members::ask_all(self.endpoints, &self.members).await? {
            let cluster = member.status.cluster_id;
            // Before a gap too: another archiver may have uploaded what this one missed.
            if skips_gap || !self.progress.borrow().follows(cluster) {
                let refused = self.progress.borrow().cursor();
                self.resume(&member).await?;
                skips_gap &= refused == self.progress.borrow().cursor();
            }
            match self.read_from(&member, std::mem::take(&mut skips_gap)).await {
                Ok(()) => {}
                Err(error @ RestoreError::File(_)) => return Err(error),
                Err(error) => {
                    is_refused |= matches!(
                        error,
                        RestoreError::Connect(ConnectError::Refused { code: Code::OutOfRange, .. })
                    );
                    self.set_problem(Part::Reading, Some(error_chain(&error)));
                }
            }
        }
        Ok(is_refused)
    }

    /// Records the member's history, and continues where the store ends.
    async fn resume(&self, member: &Candidate) -> Result<(), RestoreError> {
        let cluster_id = member.status.cluster_id;
        self.seal()?;
        self.progress.borrow_mut().switch_to(cluster_id);
        // The record says where a replaced cluster's archive ends.
        while self.progress.borrow().next_upload().is_some() {
            sleep(TICK).await;
        }
        let store = self.reopen()?;
        let mut catalog = Catalog::read(&store, self.home.path()).await?;
        if self.may_lack_keys && catalog.has_encrypted_files() {
            return Err(RestoreError::Plaintext(catalog.folder));
        }
        let end = async {
            let mut connection =
                Connection::open(self.endpoints, &member.address, Some(READ_TIMEOUT)).await?;
            connection.read_log(ReadLogRequest { cluster_id, ..<_>::default() }).await
        };
        // The next read reports any error.
        let confirmed_index =
            end.await.ok().filter(|end| end.confirmed).and_then(|end| Some(end.last?.index));
        let previous = self.progress.borrow().previous.clone();
        let writer = record::writer(&member.status, self.site, self.kubernetes_id);
        let writer = Writer { confirmed_index, previous, ..writer };
        record::update(&store, &mut catalog, &writer, self.work_dir).await?;
        let archive = Archive { store: &store, folder: self.home.cluster_folder(cluster_id) };
        let bases = archive.bases().await?;
        let end = archive.end(&bases).await?;
        tracing::info!(
            target: LOG_TARGET,
            folder = archive.folder,
            after = end.segment.map(|last| last.end.index),
            "archiving"
        );
        self.progress.borrow_mut().resume(bases, &end);
        // Another archiver may have uploaded more since the catalog was read.
        let listed =
            catalog.history(&writer.cluster).and_then(|own| own.chains.last()?.segments.iter().max());
        if let Some(listed) = listed {
            self.progress.borrow_mut().audit(cluster_id, &catalog, listed.end);
        }
        self.warn_of_findings();
        Ok(())
    }

    async fn read_from(&self, member: &Candidate, mut skips_gap: bool) -> Result<(), RestoreError> {
        let cluster_id = member.status.cluster_id;
        let mut connection = Connection::open(self.endpoints, &member.address, Some(READ_TIMEOUT)).await?;
        self.progress.borrow_mut().change_member();
        let mut is_behind = false;
        while self.progress.borrow().follows(cluster_id) {
            while self.progress.borrow().is_full() {
                sleep(TICK).await;
            }
            let next_read = Instant::now() + TICK;
            let (after, sent) = (self.progress.borrow().cursor().filter(|_| !skips_gap), now_millis());
            let response = connection.read_log(ReadLogRequest { cluster_id, after, is_behind }).await?;
            let (is_confirmed, has_more) = (response.confirmed, response.revision == 0);
            if after.is_some() {
                if !response.later_decisions.is_empty() {
                    // The first batch sets a segment's format.
                    self.seal()?;
                }
                let batch = self.progress.borrow_mut().add(response, sent, now_millis());
                let appended =
                    batch.map_or(Ok(()), |batch| self.encoder.borrow_mut().append(cluster_id, &batch));
                appended.map_err(file_error(self.work_dir, "written"))?;
            } else if is_confirmed {
                if std::mem::take(&mut skips_gap) {
                    tracing::warn!(
                        target: LOG_TARGET,
                        "no member can continue the archive: it has a gap until the next base"
                    );
                }
                self.seal()?;
                self.progress.borrow_mut().start_chain(&response, now_millis());
            }
            if self.progress.borrow().is_due(now_millis()) {
                self.seal()?;
            }
            if !is_confirmed && !has_more && !is_behind {
                return Err(RestoreError::Incomplete(format!(
                    "no quorum confirms that {} is in sync",
                    member.status.name
                )));
            }
            self.set_problem(Part::Reading, None);
            if !has_more && !is_behind {
                sleep_until(next_read).await;
            }
            is_behind = has_more;
        }
        Ok(())
    }
}

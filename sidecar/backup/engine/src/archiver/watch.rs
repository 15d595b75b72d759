//! Checks that the store still has what the archiver has uploaded, and that a restore would return it.

use std::time::Duration;

use outrigger_backup::archive::Base;
use outrigger_backup::catalog::Catalog;
use outrigger_text::error_chain;
use tokio::time::{Instant, sleep};

use super::progress::Part;
use super::{Archiver, RETRY};
use crate::base::Archive;
use crate::error::RestoreError;
use crate::now_millis;

/// The name that `--log-level` directives use for this module.
const LOG_TARGET: &str = "outrigger_sidecar::cli::backup::archiver::watch";

const LIST_INTERVAL: Duration = Duration::from_secs(60);
/// A page of a listing. An audit waits one interval for each page, so its cost does not grow with the archive.
const PAGE_FILES: usize = 1000;

/// The last audit: a listing of the cluster's whole folder, as a restore would read it.
struct Audit {
    /// A change of the bases starts the next one early.
    bases: Vec<Base>,
    next: Instant,
}

impl Archiver<'_> {
    /// Checks the store every minute, and more often just after a base became due.
    pub(super) async fn watch_store(&self) {
        let (mut listed, mut due_since) = (Instant::now(), None);
        let mut audit = Audit { bases: Vec::new(), next: listed };
        loop {
            sleep(RETRY).await;
            let status = self.progress.borrow().status(now_millis());
            if status.needs_base && due_since.is_none() {
                tracing::info!(
                    target: LOG_TARGET,
                    "a base is due: without the operator, run `outrigger backup save --base`"
                );
            }
            due_since = status.needs_base.then(|| due_since.unwrap_or_else(Instant::now));
            let interval = due_since.map_or(LIST_INTERVAL, |since| (since.elapsed() / 10).min(LIST_INTERVAL));
            if status.cluster_id != 0 && listed.elapsed() >= interval {
                let stored = self.check_store(status.cluster_id, &mut audit).await;
                self.set_problem(Part::Listing, stored.err().map(|error| error_chain(&error)));
                listed = Instant::now();
            }
        }
    }

    /// Lists the bases, and checks that the last upload is still there: the bucket or the mount may have been replaced.
    async fn check_store(&self, cluster: u64, audit: &mut Audit) -> Result<(), RestoreError> {
        let (store, stored) = (self.reopen()?, self.progress.borrow().stored());
        let archive = Archive { store: &store, folder: self.home.cluster_folder(cluster) };
        let bases = archive.bases().await?;
        let mut is_audited = false;
        if let Some(stored) = stored {
            if !archive.reaches(stored).await? {
                tracing::warn!(target: LOG_TARGET, %stored, "the store has lost an uploaded segment");
                self.progress.borrow_mut().forget_store();
            } else if bases != audit.bases || Instant::now() >= audit.next {
                let catalog = Catalog::read(&store, self.home.path()).await?;
                self.progress.borrow_mut().audit(cluster, &catalog, stored);
                let chains = catalog.histories.iter().flat_map(|history| &history.chains);
                let pages = chains.map(|chain| chain.segments.len()).sum::<usize>().div_ceil(PAGE_FILES);
                let pause = LIST_INTERVAL * u32::try_from(pages).unwrap_or(1);
                *audit = Audit { bases: bases.clone(), next: Instant::now() + pause };
                is_audited = true;
            }
        }
        self.progress.borrow_mut().set_bases(cluster, bases);
        if is_audited {
            self.warn_of_findings();
        }
        Ok(())
    }

    pub(super) fn warn_of_findings(&self) {
        let progress = self.progress.borrow();
        if progress.has_dropped_encryption() {
            tracing::warn!(
                target: LOG_TARGET,
                "the log is stored in plaintext, but the archive has encrypted bases: set --encrypt-to (spec.backup.encryption)"
            );
        }
        if let Some(problem) = progress.restore_problem() {
            tracing::warn!(target: LOG_TARGET, "{problem}");
        }
    }
}

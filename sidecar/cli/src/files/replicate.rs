//! One run's work on the files: writes them into the directory, and then stores each change.
//!
//! It has a thread of its own, because it reads files with blocking calls. One cut is in flight at a time, and all responses that arrive
//! meanwhile share the next.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_files::{Cut, Fence, Head, Loaded, Operation, Transaction, Value, Writer};
use outrigger_files_io::Capture;
use outrigger_settings::files::Upgrade;
use outrigger_settings::singleton::ELECTION;
use tokio::time::{sleep, timeout};

use super::Files;
use super::download::Download;
use super::release::Release;
use super::status::{NAMED_FILES, Status, UNCLOSED_FOR};
use super::store::Store;
use super::{FilesError, failed, unix_time};
use crate::error::CliError;
use crate::wrapper_log::log;

/// How soon a change is stored if no response waits for it.
const CUT_INTERVAL: Duration = Duration::from_millis(100);
/// How often an idle leader checks for an import, and updates its warnings.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const AUDIT_INTERVAL: Duration = Duration::from_secs(3600);
/// An audit begins no further file after this time in a cut interval.
const AUDIT_SLICE: Duration = Duration::from_millis(5);
/// The pause after a failure that needs a person.
const BLOCKED_PAUSE: Duration = Duration::from_secs(2);
/// How many changes of the program's version are remembered.
const MAX_UPGRADES: usize = 8;

pub(super) struct Replicator {
    pub(super) release: Arc<Release>,
    store: Store,
    writer: Writer,
    capture: Capture,
    status: Status,
    quota: u64,
}

impl Replicator {
    /// Brings the directory to the stored state. If nothing is stored, its contents become the first cut.
    pub(super) async fn prepare(files: &Files, fence: Fence) -> Result<Self, CliError> {
        let mut store = Store::new(&files.endpoints, files.keys.clone());
        let (Loaded { tree, cleanup }, head_revision) = loop {
            match load(files, &mut store).await {
                Ok(Some(loaded)) => break loaded,
                Ok(None) => sleep(CUT_INTERVAL * 2).await,
                // Every candidate would find the same, so this one stays, and says why.
                Err(CliError::Files(error @ FilesError::Load(_))) => {
                    files.status.block(&format!("the program is not started: {error}"));
                    sleep(BLOCKED_PAUSE * 5).await;
                }
                Err(error @ CliError::Files(_)) => return Err(error),
                Err(error) => {
                    files.status.failed(&format!(
                        "the program is not started, because its files cannot be read: {error}"
                    ));
                    sleep(if error.is_denied() { BLOCKED_PAUSE } else { CUT_INTERVAL }).await;
                }
            }
        };
        files.status.progressed();
        let capture = files.directory.capture(tree).map_err(failed)?;
        let release = Release::new(capture.quiet());
        let mut replicator = Self {
            release: Arc::new(release),
            quota: store.quota().await.unwrap_or(u64::MAX),
            store,
            writer: Writer::new(files.keys.clone(), fence, head_revision),
            capture,
            status: files.status.clone(),
        };
        replicator.report_head();
        // This proves that nobody has written since the files were read.
        let revision = replicator.commit(Transaction::default()).await?;
        replicator.store_cut(cleanup, 0).await?;
        replicator.round().await?;
        let Head { origin, count, bytes, .. } = *replicator.capture.tree().head();
        files.directory.record_origin(origin).map_err(failed)?;
        if let Some(version) = files.args.program_version.clone() {
            replicator
                .record_version(Upgrade {
                    version,
                    revision: revision.max(replicator.writer.head_revision()),
                })
                .await?;
        }
        log(&format!(
            "the directory has the stored files: {count} entries, {bytes} bytes, as of revision {revision}"
        ));
        Ok(replicator)
    }

    /// Stores changes until this process may not do so any more.
    pub(super) async fn run(mut self) -> Result<Infallible, CliError> {
        let mut checked_at = Instant::now();
        let mut audited_at = Instant::now();
        let mut sliced_at = Instant::now();
        loop {
            timeout(CUT_INTERVAL, self.release.wanted()).await.unwrap_or_default();
            self.round().await?;
            if audited_at.elapsed() >= AUDIT_INTERVAL {
                audited_at = Instant::now();
                self.capture.begin_audit();
            }
            if sliced_at.elapsed() >= CUT_INTERVAL {
                let began = Instant::now();
                while self.capture.audit() && began.elapsed() < AUDIT_SLICE {}
                sliced_at = Instant::now();
            }
            if checked_at.elapsed() >= CHECK_INTERVAL {
                self.check().await?;
                checked_at = Instant::now();
            }
        }
    }

    /// Stores all changes so far, and releases the responses that waited for them.
    async fn round(&mut self) -> Result<(), CliError> {
        loop {
            let ticket = self.release.last_ticket();
            if self.release.quiet.is_quiet() {
                self.release.release(ticket);
                return Ok(());
            }
            self.capture.begin().map_err(failed)?;
            let mut pause = Duration::ZERO;
            while let Err(error) = self.capture.advance() {
                self.status.failed(&format!("responses wait, because {error}"));
                pause = if error.is_brief() {
                    (pause + Duration::from_millis(1)).min(CUT_INTERVAL / 5)
                } else {
                    CUT_INTERVAL * 2
                };
                self.pause(pause).await?;
            }
            match self.capture.cut(self.quota, unix_time()) {
                Ok(cut) => {
                    self.store_cut(cut.unwrap_or_default(), ticket).await?;
                    self.capture.settle();
                    self.status.progressed();
                    self.release.release(ticket);
                    return Ok(());
                }
                Err(error) => {
                    self.status.block(&format!("responses wait, because {error}"));
                    self.pause(BLOCKED_PAUSE).await?;
                }
            }
        }
    }

    async fn store_cut(&mut self, mut cut: Cut, ticket: u64) -> Result<(), CliError> {
        while let Some(transaction) = cut.next(&self.store.keys) {
            let completes_cut = transaction.completes_cut;
            self.commit(transaction).await?;
            // The garbage is deleted while the responses are on their way.
            if completes_cut {
                self.release.release(ticket);
                self.report_head();
            }
        }
        Ok(())
    }

    async fn commit(&mut self, transaction: Transaction) -> Result<i64, CliError> {
        let mut on_failure = |error: CliError| {
            self.status
                .failed(&format!("responses wait, because the cluster does not store the changes: {error}"));
            Ok(())
        };
        let revision =
            self.store.commit(&mut self.writer, transaction, &self.capture, &mut on_failure).await?;
        self.status.progressed();
        Ok(revision)
    }

    /// An import must be able to replace files that cannot be stored, and a raised quota must be noticed.
    async fn pause(&mut self, duration: Duration) -> Result<(), CliError> {
        sleep(duration).await;
        if duration > CUT_INTERVAL { self.check().await } else { Ok(()) }
    }

    async fn check(&mut self) -> Result<(), CliError> {
        let verified =
            self.store.commit(&mut self.writer, Transaction::default(), &self.capture, &mut Err).await;
        match verified {
            Ok(_) => self.quota = self.store.quota().await.unwrap_or(self.quota),
            Err(error @ CliError::Files(_)) => return Err(error),
            // The campaign reports an outage.
            Err(_) => {}
        }
        self.status.set_findings(
            &self.capture.findings(UNCLOSED_FOR, NAMED_FILES),
            self.capture.tree().quota_bytes(),
            self.quota,
        );
        Ok(())
    }

    /// A new version may migrate the schema and then fail, so the revision before its first run is recorded before it starts.
    async fn record_version(&mut self, upgrade: Upgrade) -> Result<(), CliError> {
        let key = self.store.keys.versions();
        let recorded = self.store.get(key.clone(), &mut |_| Ok(())).await?.unwrap_or_default();
        let mut upgrades: Vec<Upgrade> = serde_json::from_slice(&recorded.value).unwrap_or_default();
        if upgrades.last().is_none_or(|last| last.version != upgrade.version) {
            upgrades.push(upgrade);
            upgrades.drain(..upgrades.len().saturating_sub(MAX_UPGRADES));
            let value = Value::Bytes(serde_json::to_vec(&upgrades).unwrap_or_default().into());
            self.commit(Transaction::beside_files(Operation::Put { key, value })).await?;
        }
        self.status.update(|report| report.upgrades = upgrades);
        Ok(())
    }

    fn report_head(&self) {
        let head = self.capture.tree().head();
        self.status.update(|report| {
            report.bytes = head.bytes;
            report.count = head.count;
            report.revision = self.writer.head_revision();
            report.stored_at = head.time;
        });
    }
}

/// Writes the stored files into the directory, and returns them with the head's revision. `None` means that an import is awaited.
async fn load(files: &Files, store: &mut Store) -> Result<Option<(Loaded, i64)>, CliError> {
    if store.get(files.keys.import(), &mut Err).await?.is_some() {
        files.status.block("the program starts when the running import has finished");
        return Ok(None);
    }
    let mut download =
        Download::new(files.keys.clone(), Box::new(|head| files.directory.restore(head.origin).map(Some)));
    let head_revision = store.read(0, &mut download).await?;
    let loaded = download.finish().map_err(failed)?;
    if loaded.tree.head().cut == 0 {
        files.directory.check_origin(None).map_err(failed)?;
        if files.args.wait_for_import {
            let flag = if files.election == ELECTION {
                String::new()
            } else {
                format!(" --election {:?}", files.election)
            };
            files.status.block(&format!(
                "the program waits for its files: store them with `outrigger files import{flag}`"
            ));
            return Ok(None);
        }
    }
    Ok(Some((loaded, head_revision)))
}

//! One run's work on the files: stores each change, and lets the output go that has waited for it.
//!
//! One cut is in flight at a time. Output that follows a further change shares the next one.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_capture::{Capture, CaptureError, Monitor, Trial};
use outrigger_files::{Cut, Fence, Head, Known, Operation, Position, Provenance, Taken, Transaction, Writer};
use outrigger_mirror::Mirror;
use outrigger_settings::files::Upgrade;
use tokio::time::{sleep, timeout};

use crate::candidate::{Files, Succession};
use crate::error::{Failure, FilesError};
use crate::keyspace::Keyspace;
use crate::last_run::LastRun;
use crate::prepare::Prepared;
use crate::status::{NAMED_FILES, Status};
use crate::store::Store;
use crate::unix_time;

/// How soon a change is stored if no output waits for it.
const CUT_INTERVAL: Duration = Duration::from_millis(100);
/// Such cuts hold the program for at most one part in this many of the time.
const UNWANTED_SHARE: u32 = 10;
/// A cut waits for the clients of the previous one for as long as that has taken, but at most this long.
const MAX_GATHERING: Duration = Duration::from_millis(10);
/// How often a leader checks for an import, and updates its warnings.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const AUDIT_INTERVAL: Duration = Duration::from_secs(3600);
/// The pause after a failed cut, and how far it grows while the failure needs a person.
const FAILED_PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(1)];
/// How many changes of the program's version are remembered.
const MAX_UPGRADES: usize = 8;

pub(crate) struct Replicator<'a, K: Keyspace> {
    files: &'a Files<K>,
    /// It gets what the directory has when the run ends, if that is known.
    mirror: &'a mut Option<Mirror>,
    monitor: Arc<Monitor>,
    store: Store<K>,
    fence: Fence,
    writer: Writer,
    capture: Capture,
    cluster: u64,
    quota: u64,
    /// For how long the last cut held the program.
    held_for: Duration,
}

impl<'a, K: Keyspace> Replicator<'a, K> {
    /// Brings the directory to the stored state. If nothing is stored, or format 1 is, it stores the directory as a new generation.
    pub(crate) async fn start(
        files: &'a Files<K>,
        kept: &'a mut Option<Mirror>,
        monitor: Arc<Monitor>,
        fence: Fence,
    ) -> Result<Self, FilesError> {
        let mut store = files.store.clone();
        let Prepared { mut mirror, head_revision, dropped, is_imported } =
            files.prepare(&mut store, kept, &monitor).await?;
        let (cluster, mut cleanup) = (mirror.provenance.cluster, std::mem::take(&mut mirror.cleanup));
        files.status.progressed();
        let mut replicator = Self {
            files,
            mirror: kept,
            quota: store.keyspace.quota().await.unwrap_or(u64::MAX),
            writer: Writer::new(store.keys.clone(), fence.clone(), head_revision),
            capture: mirror.into_capture(),
            monitor,
            store,
            fence,
            cluster,
            held_for: Duration::ZERO,
        };
        replicator.report_head();
        if files.options.is_gate_only {
            replicator.capture.begin_blind()?;
        }
        // This proves that nobody has written since the files were read.
        let revision = replicator.commit(Transaction::default()).await?;
        replicator.advance(&mut cleanup).await?;
        // Without the filter, nothing tells whether the program has sent anything.
        let may_try = !files.options.is_gate_only
            && !replicator.capture.tree.is_new()
            && (dropped.is_empty() || !is_imported);
        if !dropped.is_empty() {
            files.status.note_dropped(&dropped, revision);
        }
        // A version is recorded only once there are files.
        if replicator.capture.tree.is_new() && dropped.is_empty() {
            replicator.store_changes(false).await?;
        }
        let revision = revision.max(replicator.writer.head_revision());
        let trial = replicator
            .record_version(revision, head_revision, !dropped.is_empty())
            .await?
            .filter(|_| may_try);
        // What a new version's patterns drop is among its changes.
        if trial.is_none() {
            replicator.store_changes(false).await?;
        }
        let run = LastRun {
            token: replicator.fence.token,
            host: Some(files.options.host.clone()),
            is_import: false,
        };
        replicator.commit(replicator.store.recording(&run)).await?;
        *files.succession.lock() = Succession::default();
        if let Some(trial) = trial {
            replicator.monitor.begin_trial(trial);
        }
        let Head { count, bytes, .. } = *replicator.capture.tree.head();
        (files.options.log)(&format!(
            "the directory has the stored files: {count} entries, {bytes} bytes, as of revision {revision}"
        ));
        Ok(replicator)
    }

    /// Stores changes until this process may not do so any more.
    pub(crate) async fn run(mut self) -> Result<Infallible, FilesError> {
        self.await_trial().await?;
        let [mut checked_at, mut audited_at, mut sliced_at] = [Instant::now(); 3];
        loop {
            let pause = CUT_INTERVAL.max(self.held_for * UNWANTED_SHARE).min(CHECK_INTERVAL);
            timeout(pause, self.files.wanted.notified()).await.unwrap_or_default();
            self.monitor.check().map_err(FilesError::Calls)?;
            self.monitor.gather();
            if audited_at.elapsed() >= AUDIT_INTERVAL {
                audited_at = Instant::now();
                self.capture.begin_audit();
            }
            let audits = self.capture.is_auditing() && sliced_at.elapsed() >= CUT_INTERVAL;
            if audits {
                sliced_at = Instant::now();
            }
            if audits
                || self.capture.tree.has_changes()
                || self.monitor.has_waiters()
                || !self.monitor.is_quiet()
            {
                self.store_changes(audits).await?;
            }
            if checked_at.elapsed() >= CHECK_INTERVAL {
                self.check().await?;
                checked_at = Instant::now();
            }
        }
    }

    /// Stores nothing while the run is on trial, but notices an import.
    async fn await_trial(&mut self) -> Result<(), FilesError> {
        while self.monitor.trial().is_some() {
            if timeout(CHECK_INTERVAL, self.files.wanted.notified()).await.is_err() {
                self.files.check_disk();
                self.check_fence().await?;
            }
            self.monitor.check().map_err(FilesError::Calls)?;
        }
        // The notification that has ended the trial also asks for the first cut.
        self.files.wanted.notify_one();
        Ok(())
    }

    /// Stores all changes so far, and releases the output that has waited for them.
    pub(crate) async fn store_changes(&mut self, audits: bool) -> Result<(), FilesError> {
        let began = Instant::now();
        let ([mut pause, longest_pause], status) = (FAILED_PAUSES, &self.files.status);
        let taken = loop {
            let result = self.take_cut(audits).await;
            let is_of_node =
                |error: &&FilesError| matches!(error, FilesError::Capture(it) if it.is_fault_of_node());
            status.note_fault(result.as_ref().err().filter(is_of_node).map(ToString::to_string));
            match result {
                Ok(taken) => break self.capture.release_if_planted(taken),
                Err(
                    error @ FilesError::Capture(
                        CaptureError::Changing(_) | CaptureError::Restless(_) | CaptureError::Missing(_),
                    ),
                ) => status.failed(&format!("responses wait, because {error}")),
                Err(error @ (FilesError::Capture(_) | FilesError::Limit(_))) => {
                    status.block(&format!("responses wait, because {error}"));
                    pause = longest_pause.min(pause * 2);
                }
                Err(error) => return Err(error),
            }
            sleep(pause).await;
            self.files.check_disk();
            // An import must be able to replace files that cannot be stored, and a raised quota must be noticed.
            self.check_fence().await?;
        };
        let mut cut = Cut::default();
        if self.capture.tree.has_changes() {
            let bytes = self.capture.tree.staged_bytes();
            cut = Cut::at(unix_time());
            self.advance(&mut cut).await?;
            status.meter.note_cut(bytes);
            let Head { origin, cut, .. } = *self.capture.tree.head();
            let latest = Some(Position { cluster: self.cluster, origin, cut });
            // The program may be removing the directory. The next check writes the marks again.
            drop(self.files.directory.remember(|_| Known { held: Some(origin), latest }));
            self.report_head();
        }
        self.monitor.expect_waiters(Instant::now() + began.elapsed().min(MAX_GATHERING));
        self.capture.stored(taken);
        self.files.status.progressed();
        // The garbage is deleted while the output is on its way.
        self.advance(&mut cut).await?;
        let provenance = self.provenance();
        self.files.directory.keep_index(&mut self.capture.tree, provenance);
        Ok(())
    }

    /// It is right while no cut is under way.
    const fn provenance(&self) -> Provenance {
        Provenance { cluster: self.cluster, next_revision: self.writer.head_revision() + 1 }
    }

    async fn take_cut(&mut self, audits: bool) -> Result<Taken, FilesError> {
        let began = Instant::now();
        let taken = self.capture.take(self.quota, audits);
        self.held_for = began.elapsed();
        let taken = taken?;
        if self.capture.tree.has_changes() {
            let on_failure = &mut report_to(&self.files.status);
            self.store.reserve(&mut self.writer, &mut self.capture.tree, self.quota, on_failure).await?;
        }
        Ok(taken)
    }

    async fn advance(&mut self, cut: &mut Cut) -> Result<(), FilesError> {
        let on_failure = &mut report_to(&self.files.status);
        self.store.advance(&mut self.writer, cut, &mut self.capture, on_failure).await
    }

    async fn commit(&mut self, transaction: Transaction) -> Result<i64, FilesError> {
        self.store.commit(&mut self.writer, transaction, &mut report_to(&self.files.status)).await
    }

    /// Returns whether the cluster has responded. The campaign reports an outage.
    async fn check_fence(&mut self) -> Result<bool, FilesError> {
        match self.store.commit(&mut self.writer, Transaction::default(), &mut Err).await {
            Err(FilesError::Cluster(_)) => return Ok(false),
            verified => verified?,
        };
        self.quota = self.store.keyspace.quota().await.unwrap_or(self.quota);
        Ok(true)
    }

    async fn check(&mut self) -> Result<(), FilesError> {
        drop(self.files.directory.repair_marks());
        let (tree, status) = (&self.capture.tree, &self.files.status);
        self.files.check_disk();
        status.set_findings(
            &self.capture.findings(NAMED_FILES),
            tree.needed_bytes(),
            self.quota,
            self.files.observation,
        );
        if !self.check_fence().await? {
            return Ok(());
        }
        let on_failure = &mut report_to(&self.files.status);
        self.store.return_surplus(&mut self.writer, &mut self.capture.tree, self.quota, on_failure).await?;
        self.files.status.progressed();
        Ok(())
    }

    /// A new version may migrate the schema and then fail, so the revision before its first run is recorded before it starts. So is the
    /// last one that has files which are about to be dropped. `changed_at` is the head's revision from before this run.
    ///
    /// Returns a trial if this version has followed another one, and none of its changes is stored yet.
    async fn record_version(
        &mut self,
        revision: i64,
        changed_at: i64,
        drops_files: bool,
    ) -> Result<Option<Trial>, FilesError> {
        let Some(version) = self.files.options.program_version.clone() else { return Ok(None) };
        let key = self.store.keys.versions();
        let recorded =
            self.store.get(key.clone(), &mut report_to(&self.files.status)).await?.unwrap_or_default();
        let mut upgrades: Vec<Upgrade> = serde_json::from_slice(&recorded.value).unwrap_or_default();
        let is_unstored = upgrades.last().is_some_and(|last| changed_at <= last.revision);
        let is_repeated = is_unstored && upgrades.iter().rev().nth(1).is_some_and(|it| it.version != version);
        let previous = upgrades.last_mut().filter(|last| last.version != version);
        let is_new = previous.map(|it| it.is_unstored = is_unstored).is_some();
        if (drops_files && !is_unstored) || is_new || upgrades.is_empty() {
            upgrades.push(Upgrade { version, revision, is_unstored: false });
            upgrades.drain(..upgrades.len().saturating_sub(MAX_UPGRADES));
            let value = serde_json::to_vec(&upgrades).unwrap_or_default();
            self.commit(Transaction::beside_files(Operation::Put { key, value })).await?;
        }
        self.files.status.update(|report| report.upgrades = upgrades);
        Ok(if is_new { Some(Trial::First) } else { is_repeated.then_some(Trial::Repeated) })
    }

    fn report_head(&self) {
        self.files.status.note_head(self.capture.tree.head(), self.writer.head_revision());
    }
}

impl<K: Keyspace> Drop for Replicator<'_, K> {
    fn drop(&mut self) {
        // Without the marks, the next start would refuse the directory, and says so.
        drop(self.files.directory.repair_marks());
        // A monitor serves one run.
        self.files.spare.lock().take();
        let (next, provenance) = (self.files.next_monitor().ok(), self.provenance());
        *self.mirror = next.and_then(|next| Mirror::after_run(&mut self.capture, next, provenance));
    }
}

/// Never gives up.
fn report_to(status: &Status) -> impl FnMut(Failure) -> Result<(), Failure> {
    move |failure| {
        status.failed(&format!("responses wait, because the cluster does not store the changes: {failure}"));
        Ok(())
    }
}

//! The decisions of the applier's thread: when a blocked entry is tried again, and how a snapshot replaces the state.
//!
//! The thread owns the queue and the clock. Each `now` is the time since any fixed moment, and is read only while an entry waits or after an install.

#[cfg(test)]
mod tests;

use std::time::Duration;

use outrigger_core::applier::{Applied, Applier, ApplyTask, Backlog};
use outrigger_core::mvcc::{Event, View};
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::state_machine::StateMachine;
use outrigger_core::types::InstallEpoch;
use outrigger_storage::LogReader;

use crate::publishing::{self, Audience};
use crate::repair::{Next, RETRY_INTERVAL};
use crate::snapshots::{OpenSnapshot, SnapshotError, Snapshots, id_of};
use crate::wal_values;

/// What an install needs from the rest of the member.
pub trait Member {
    /// The snapshot files.
    fn snapshots(&self) -> &Snapshots;

    /// The WAL, if the member repairs values.
    fn wal(&self) -> Option<&LogReader>;

    /// The epoch of the newest install that was announced.
    fn newest_install(&self) -> InstallEpoch;

    /// Stops the snapshot that is being written, and waits for that.
    fn cancel_snapshot(&mut self);

    /// Takes the published view back if two states would not fit into memory, and returns whether it did.
    fn take_back_large_view(&mut self) -> bool;

    /// Where the new state is published.
    fn audience(&mut self) -> &mut impl Audience;
}

/// An install whose file is open. The applier must get no task until [`ApplyLoop::finish_install`].
#[derive(Debug)]
pub struct Install {
    epoch: InstallEpoch,
    header: SnapshotHeader,
    file: OpenSnapshot,
    /// The waiting entries, if the old state was dropped.
    backlog: Option<Backlog>,
}

/// See the module.
#[derive(Debug, Default)]
pub struct ApplyLoop {
    /// The epoch of the last install.
    epoch: InstallEpoch,
    retry_at: Option<Duration>,
}

impl ApplyLoop {
    /// When the entries that wait in the applier are tried again.
    #[must_use]
    pub const fn retry_at(&self) -> Option<Duration> {
        self.retry_at
    }

    /// The task that tries them again, once it is due.
    pub fn take_retry(&mut self, now: impl FnOnce() -> Duration) -> Option<ApplyTask> {
        self.retry_at.take_if(|at| *at <= now())?;
        Some(ApplyTask::Entries { epoch: self.epoch, items: Vec::new() })
    }

    /// Whether a step of the [`crate::repair::Unblocker`] follows this batch. New entries do not make a blocked applier ask more often.
    pub fn is_step_due<S: StateMachine>(&self, applier: &Applier<S>, now: impl FnOnce() -> Duration) -> bool {
        applier.blocked().is_none() || self.retry_at.is_none_or(|at| at <= now())
    }

    /// Schedules the retry after a step.
    pub fn stepped(&mut self, next: Option<&Next>, now: impl FnOnce() -> Duration) {
        self.retry_at = next.map(|next| match next {
            Next::Apply => now(),
            Next::Wait(..) => now() + RETRY_INTERVAL,
        });
    }

    /// Opens a received snapshot and makes room for its state. Returns `None` if the install is obsolete.
    ///
    /// # Errors
    /// The file was durable and was checked when it arrived, so the disk cannot be trusted. The process must end.
    pub fn begin_install<S: StateMachine + Default>(
        &self,
        applier: &mut Applier<S>,
        epoch: InstallEpoch,
        header: SnapshotHeader,
        member: &mut impl Member,
    ) -> Result<Option<Install>, SnapshotError> {
        // The value that the state was requested for may have turned up since.
        if epoch == self.epoch && header.index <= applier.applied() {
            return Ok(None);
        }
        // A snapshot of the old state is obsolete, and holds its memory and its value files.
        member.cancel_snapshot();
        let file = match member.snapshots().open(id_of(&header)) {
            Ok(file) => file,
            // A later install has purged the file. That does not affect one that is open.
            Err(_) if epoch < member.newest_install() => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        // Without a state, serializable reads wait, so a small one is kept.
        let backlog = member.take_back_large_view().then(|| {
            let mut old = std::mem::replace(applier, Applier::empty(header.cluster, S::default()));
            old.replace_backlog(Backlog::default())
        });
        Ok(Some(Install { epoch, header, file, backlog }))
    }

    /// Whether the install replaces only the state, with a peer's. Otherwise it is Raft's, which discards the log.
    #[must_use]
    pub fn keeps_log(&self, install: &Install) -> bool {
        install.epoch == self.epoch
    }

    /// Restores and publishes the state, and returns the report for the node. Returns `None` if the old state stays until a later install. Blocks.
    ///
    /// # Errors
    /// As [`ApplyLoop::begin_install`].
    pub fn finish_install<S: StateMachine<View = View, Event = Event>>(
        &mut self,
        applier: &mut Applier<S>,
        install: Install,
        member: &mut impl Member,
        now: impl FnOnce() -> Duration,
    ) -> Result<Option<Applied>, SnapshotError> {
        let keeps_log = self.keeps_log(&install);
        let Install { epoch, header, file, backlog } = install;
        let mut restored = match member.snapshots().restore_from(&header, file) {
            Ok(restored) => restored,
            Err(_) if backlog.is_none() && epoch < member.newest_install() => return Ok(None),
            Err(error) => return Err(error),
        };
        restored.replace_backlog(backlog.unwrap_or_else(|| applier.replace_backlog(Backlog::default())));
        *applier = restored;
        if keeps_log {
            keep_logged_values(&header, &applier.view(), member)?;
        }
        (self.epoch, self.retry_at) = (epoch, Some(now()));
        publishing::installed(applier, member.audience());
        Ok(Some(Applied { epoch, index: applier.applied(), results: Vec::new(), leases: Vec::new() }))
    }
}

/// Adds the values that a peer's state lacks and the WAL has, and rewrites the snapshot before the node marks it and releases the WAL.
///
/// The peer asked this member before it left a value out, but the entry may have arrived since.
fn keep_logged_values(
    header: &SnapshotHeader,
    view: &View,
    member: &impl Member,
) -> Result<(), SnapshotError> {
    let (snapshots, values) = (member.snapshots(), member.snapshots().store().values());
    if !member.wal().is_some_and(|wal| wal_values::fill(view, values, wal)) {
        return Ok(());
    }
    values.seal();
    match snapshots.write_view(header, view, |_| Ok(())) {
        Err(error) if error.is_of_the_disk() && !error.is_no_space() => Err(error),
        // Only this install may free space, so it does not wait. The next snapshot makes the values durable.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Under memory pressure, sweeps compacted rows until a batch has not grown the state beyond `bytes_before`.
///
/// Under load the queue is never empty, and large transactions add rows faster than they sweep compacted ones.
pub fn sweep_to<S: StateMachine<View = View>>(applier: &mut Applier<S>, bytes_before: u64) {
    while applier.view().memory_bytes() > bytes_before && applier.tidy() {}
}

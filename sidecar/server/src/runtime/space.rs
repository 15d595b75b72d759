//! The shortage of space: measured by the log's thread, the applier and the memory meter, and passed to the node by the driver.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use outrigger_core::memory_pressure::{Limit, Pressure};
use outrigger_core::mvcc::View;
use outrigger_core::status::Shortage;
use outrigger_shell::reserve;

/// The latest measurements, shared between the threads without a lock.
#[derive(Debug)]
pub struct Space {
    quota_bytes: u64,
    memory_limit: Option<Limit>,
    memory_percent: AtomicU64,
    keyspace_bytes: AtomicU64,
    state_bytes: AtomicU64,
    stored_bytes: AtomicU64,
    snapshot_bytes: AtomicU64,
    disk_full: AtomicBool,
    log_full: AtomicBool,
    log_allowance_bytes: AtomicU64,
    snapshot_due: AtomicBool,
    reserve_lost: AtomicBool,
}

impl Space {
    /// Begins without any shortage; the state may take `quota_bytes`.
    #[must_use]
    pub const fn new(quota_bytes: u64) -> Self {
        Self {
            quota_bytes,
            memory_limit: None,
            memory_percent: AtomicU64::new(0),
            keyspace_bytes: AtomicU64::new(0),
            state_bytes: AtomicU64::new(0),
            stored_bytes: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            disk_full: AtomicBool::new(false),
            log_full: AtomicBool::new(false),
            log_allowance_bytes: AtomicU64::new(0),
            snapshot_due: AtomicBool::new(false),
            reserve_lost: AtomicBool::new(false),
        }
    }

    /// For a member with this memory limit.
    #[must_use]
    pub const fn with_memory_limit(self, limit: Limit) -> Self {
        Self { memory_limit: Some(limit), ..self }
    }

    /// Records the sizes of the state that the applier published.
    pub fn view_published(&self, view: &View, value_file_bytes: u64) {
        self.state_measured(view.size_bytes(), reserve::needed_bytes(view, value_file_bytes));
        self.stored_bytes.store(view.stored_bytes(), Ordering::Relaxed);
        self.keyspace_bytes.store(view.memory_bytes(), Ordering::Relaxed);
    }

    /// The estimated memory of the published keyspace.
    #[must_use]
    pub fn keyspace_bytes(&self) -> u64 {
        self.keyspace_bytes.load(Ordering::Relaxed)
    }

    /// Whether the memory limit or the minimum volume may be too small for a second state beside the published one.
    #[must_use]
    pub fn is_state_large(&self) -> bool {
        self.memory_limit.is_some_and(|limit| limit.is_large(self.keyspace_bytes()))
            || self.stored_bytes() > self.quota_bytes / 2
    }

    /// Records the memory meter's result.
    pub fn memory_measured(&self, pressure: Pressure) {
        self.memory_percent.store(pressure.percent().into(), Ordering::Relaxed);
    }

    /// The keyspace counts `bytes` against the quota, and the next snapshot may write `snapshot_bytes`.
    pub(super) fn state_measured(&self, bytes: u64, snapshot_bytes: u64) {
        self.state_bytes.store(bytes, Ordering::Relaxed);
        self.snapshot_bytes.store(snapshot_bytes, Ordering::Relaxed);
    }

    /// How much of the published keyspace is in value files.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.stored_bytes.load(Ordering::Relaxed)
    }

    /// The log's thread measured the disk: it is full if the reserve does not fit, and the log is full once it has also
    /// nearly used up its part of the reserve.
    pub fn disk_measured(&self, found: &reserve::Found) {
        self.disk_full.store(found.is_full, Ordering::Relaxed);
        self.log_allowance_bytes.store(found.log_allowance_bytes, Ordering::Relaxed);
        self.log_full.store(found.is_log_full, Ordering::Relaxed);
    }

    /// Only a snapshot frees the space of the WAL or of value files, and that space is needed.
    pub fn snapshot_is_due(&self) {
        self.snapshot_due.store(true, Ordering::Relaxed);
    }

    /// Whether a snapshot has become due since the last call.
    #[must_use]
    pub fn take_snapshot_due(&self) -> bool {
        self.snapshot_due.swap(false, Ordering::Relaxed)
    }

    /// A snapshot failed, and may have used up part of the reserve.
    pub fn snapshot_failed(&self) {
        self.reserve_lost.store(true, Ordering::Relaxed);
    }

    /// Whether a snapshot has failed since the last call.
    #[must_use]
    pub fn take_snapshot_failed(&self) -> bool {
        self.reserve_lost.swap(false, Ordering::Relaxed)
    }

    /// What a snapshot of the state that was published last may write.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.load(Ordering::Relaxed)
    }

    /// The current shortage.
    #[must_use]
    pub fn shortage(&self) -> Shortage {
        Shortage {
            disk: self.disk_full.load(Ordering::Relaxed),
            quota: self.state_bytes.load(Ordering::Relaxed) >= self.quota_bytes,
            log: self.log_full.load(Ordering::Relaxed),
            log_allowance_bytes: self.log_allowance_bytes.load(Ordering::Relaxed),
            memory: Pressure::from_percent(self.memory_percent.load(Ordering::Relaxed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_short_follows_what_was_measured_last() {
        let space = Space::new(100);
        let short = |disk, quota, log| Shortage { disk, quota, log, ..Shortage::default() };
        space.state_measured(99, 0);
        assert_eq!(space.shortage(), short(false, false, false));
        space.state_measured(100, 107);
        space.disk_measured(&reserve::Found { is_full: true, ..<_>::default() });
        assert_eq!((space.shortage(), space.snapshot_bytes()), (short(true, true, false), 107));
        space.state_measured(5, 0);
        space.disk_measured(&reserve::Found { is_log_full: true, ..<_>::default() });
        assert_eq!(space.shortage(), short(false, false, true));
    }

    #[test]
    fn what_is_due_is_told_once() {
        let space = Space::new(100);
        space.snapshot_is_due();
        space.snapshot_failed();
        let told = || (space.take_snapshot_due(), space.take_snapshot_failed());
        assert_eq!([told(), told()], [(true, true), (false, false)]);
    }
}

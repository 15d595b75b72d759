//! Detects that this member's WAL or applier has work and makes no progress.
//!
//! | No progress for more than | The component is | Consequence |
//! | --- | --- | --- |
//! | half the stall timeout | slow | Peers do not count this member as healthy. |
//! | the stall timeout | stalled | The member is unhealthy if a healthy quorum exists. |
//! | [`HUNG_TIMEOUTS`] stall timeouts | hung | The member is unhealthy in any case. |
//!
//! Members whose disks degrade together all report "slow" before the first one is stalled, so none of them finds a healthy quorum.

/// How long a component stays slow or stalled after it made progress again, in stall timeouts.
///
/// Without this, a disk that takes 25 s for every write would look healthy after each of them.
const RECOVERY_TIMEOUTS: u64 = 3;
/// After this many stall timeouts without progress, a member is unhealthy even if its peers are no better.
const HUNG_TIMEOUTS: u64 = 30;

/// The progress of one component, in ticks.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// Ticks since the component last made progress or was idle. The first one may be a fraction of a tick.
    waited: u64,
    /// Remaining ticks for which the component counts as slow.
    slow_for: u64,
    /// Remaining ticks for which the component counts as stalled.
    stalled_for: u64,
}

impl Progress {
    fn tick(&mut self, has_work: bool, timeout: u64) {
        self.waited = if has_work { self.waited + 1 } else { 0 };
        let remaining = |before: u64, limit: u64| {
            if self.waited > limit { RECOVERY_TIMEOUTS * timeout } else { before.saturating_sub(1) }
        };
        (self.slow_for, self.stalled_for) =
            (remaining(self.slow_for, timeout / 2), remaining(self.stalled_for, timeout));
    }
}

/// Which components have unfinished work at a tick.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Pending {
    pub(in crate::node) wal: bool,
    pub(in crate::node) applier: bool,
}

/// See the module.
#[derive(Debug)]
pub(in crate::node) struct Stalls {
    /// The stall timeout, in ticks.
    timeout: u64,
    wal: Progress,
    applier: Progress,
    /// Bytes of entries given to the WAL since it last completed a write.
    queued_bytes: u64,
    /// With this many bytes queued, a follower drops appends and stops sending early heartbeat responses.
    ///
    /// Each response lets the leader send one more append, which waits in memory.
    max_queued_bytes: u64,
    has_heartbeat_this_tick: bool,
}

impl Stalls {
    pub(in crate::node) fn new(timeout: u64, max_queued_bytes: u64) -> Self {
        let idle = Progress::default();
        Self {
            timeout,
            wal: idle,
            applier: idle,
            queued_bytes: 0,
            max_queued_bytes,
            has_heartbeat_this_tick: false,
        }
    }

    pub(in crate::node) fn tick(&mut self, pending: Pending) {
        self.wal.tick(pending.wal, self.timeout);
        self.applier.tick(pending.applier, self.timeout);
        self.has_heartbeat_this_tick = false;
    }

    pub(in crate::node) fn wal_queued(&mut self, bytes: u64) {
        self.queued_bytes += bytes;
    }

    pub(in crate::node) fn wal_progressed(&mut self) {
        (self.wal.waited, self.queued_bytes) = (0, 0);
    }

    pub(in crate::node) fn applier_progressed(&mut self) {
        self.applier.waited = 0;
    }

    pub(in crate::node) fn is_wal_slow(&self) -> bool {
        self.wal.slow_for > 0
    }

    pub(in crate::node) fn is_slow(&self) -> bool {
        self.is_wal_slow() || self.applier.slow_for > 0
    }

    pub(in crate::node) fn is_wal_stalled(&self) -> bool {
        self.wal.stalled_for > 0
    }

    pub(in crate::node) fn is_applier_stalled(&self) -> bool {
        self.applier.stalled_for > 0
    }

    /// Whether the applier is slow at this moment, as opposed to recently.
    pub(in crate::node) fn is_applier_waiting(&self) -> bool {
        self.applier.waited > self.timeout / 2
    }

    pub(in crate::node) fn is_hung(&self) -> bool {
        self.wal.waited.max(self.applier.waited) > HUNG_TIMEOUTS * self.timeout
    }

    /// Whether a WAL write has taken a whole tick, with room left for more entries behind it.
    pub(in crate::node) fn is_wal_late_with_room(&self) -> bool {
        self.wal.waited > 1 && !self.is_wal_queue_full()
    }

    /// Whether the entries that wait for the WAL have reached their limit.
    pub(in crate::node) fn is_wal_queue_full(&self) -> bool {
        self.queued_bytes >= self.max_queued_bytes
    }

    /// Records a heartbeat; true if it is not the first of this tick, and the current WAL write has exceeded the stall timeout.
    pub(in crate::node) fn is_surplus_heartbeat(&mut self) -> bool {
        std::mem::replace(&mut self.has_heartbeat_this_tick, true) && self.wal.waited > self.timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_QUEUED_BYTES: u64 = 1 << 20;

    const IDLE: Pending = Pending { wal: false, applier: false };
    const WRITING: Pending = Pending { wal: true, applier: false };
    const APPLYING: Pending = Pending { wal: false, applier: true };

    fn wait(stalls: &mut Stalls, pending: Pending, ticks: u64) {
        (0..ticks).for_each(|_| stalls.tick(pending));
    }

    #[test]
    fn a_component_without_progress_becomes_slow_then_stalled_then_hung() {
        for (ticks, slow, stalled, hung) in [
            (5, false, false, false),
            (6, true, false, false),
            (10, true, false, false),
            (11, true, true, false),
            (300, true, true, false),
            (301, true, true, true),
        ] {
            for pending in [WRITING, APPLYING] {
                let mut stalls = Stalls::new(10, MAX_QUEUED_BYTES);
                wait(&mut stalls, pending, ticks);
                assert_eq!((stalls.is_slow(), stalls.is_hung()), (slow, hung), "{ticks} {pending:?}");
                assert_eq!(stalls.is_wal_stalled(), stalled && pending.wal, "{ticks} {pending:?}");
                assert_eq!(stalls.is_applier_stalled(), stalled && pending.applier, "{ticks} {pending:?}");
            }
        }
    }

    #[test]
    fn busy_components_that_make_progress_are_not_slow() {
        let mut stalls = Stalls::new(10, MAX_QUEUED_BYTES);
        for _ in 0..100 {
            wait(&mut stalls, Pending { wal: true, applier: true }, 5);
            assert!(!stalls.is_slow());
            stalls.wal_progressed();
            stalls.applier_progressed();
        }
    }

    #[test]
    fn a_stall_ends_only_after_three_timeouts_without_another_one() {
        let mut stalls = Stalls::new(10, MAX_QUEUED_BYTES);
        wait(&mut stalls, WRITING, 250);
        stalls.wal_progressed();
        for _ in 0..250 {
            stalls.tick(WRITING);
            assert!(stalls.is_wal_stalled(), "the next write is just as slow");
        }
        wait(&mut stalls, IDLE, 29);
        assert!(stalls.is_wal_stalled());
        wait(&mut stalls, IDLE, 1);
        assert!(!stalls.is_wal_stalled() && !stalls.is_slow());
    }

    #[test]
    fn the_queue_behind_a_late_write_is_bounded() {
        let mut stalls = Stalls::new(10, MAX_QUEUED_BYTES);
        wait(&mut stalls, WRITING, 2);
        stalls.wal_queued(MAX_QUEUED_BYTES - 1);
        assert!(stalls.is_wal_late_with_room());
        stalls.wal_queued(1);
        assert!(!stalls.is_wal_late_with_room());
        stalls.wal_progressed();
        wait(&mut stalls, WRITING, 2);
        assert!(stalls.is_wal_late_with_room());
    }
}

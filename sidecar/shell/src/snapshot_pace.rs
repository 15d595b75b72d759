//! How fast a snapshot file is written while the WAL is.
//!
//! A WAL sync waits for whatever the snapshot has queued on the same disk, and all members take their snapshots at about
//! the same index, so no quorum avoids the wait. A busy member therefore syncs the file in small slices and pauses after
//! each. The WAL is only released after the snapshot, so that delay is bounded.

use std::time::Duration;

/// What is written and synced at once.
const SLICE_BYTES: u64 = 1 << 20;
/// The pause after a slice, as a multiple of the time to write and sync it.
const PAUSE_FACTOR: u32 = 2;
/// The longest pause, for which a stopping member waits too.
const MAX_PAUSE: Duration = Duration::from_millis(20);
/// The rest of a snapshot is written at full speed once its pauses add up to this.
const MAX_DELAY: Duration = Duration::from_secs(10);
/// The same once the WAL has grown by this much.
const MAX_WAL_GROWTH_BYTES: u64 = 64 << 20;

/// The slices and pauses of one snapshot. Each `wal_bytes` is a count of all bytes written to the WAL.
#[derive(Debug)]
pub struct SnapshotPace {
    wal_at_start: u64,
    wal_at_slice: u64,
    file_at_slice: u64,
    /// When the current slice began, since the start.
    slice_began: Duration,
    delay: Duration,
}

impl SnapshotPace {
    /// Starts with an empty file.
    #[must_use]
    pub const fn new(wal_bytes: u64) -> Self {
        Self {
            wal_at_start: wal_bytes,
            wal_at_slice: wal_bytes,
            file_at_slice: 0,
            slice_began: Duration::ZERO,
            delay: Duration::ZERO,
        }
    }

    /// Whether to sync a file of this size now, and then to [pause](Self::pause). `now` is the time since the start.
    pub fn is_sync_due(&mut self, now: Duration, file_bytes: u64, wal_bytes: u64) -> bool {
        if file_bytes < self.file_at_slice + SLICE_BYTES {
            return false;
        }
        let is_due = wal_bytes > self.wal_at_slice
            && wal_bytes < self.wal_at_start + MAX_WAL_GROWTH_BYTES
            && self.delay < MAX_DELAY;
        (self.file_at_slice, self.wal_at_slice) = (file_bytes, wal_bytes);
        if !is_due {
            self.slice_began = now;
        }
        is_due
    }

    /// The pause after a sync that ended `now`.
    pub fn pause(&mut self, now: Duration) -> Duration {
        let pause = (now.saturating_sub(self.slice_began) * PAUSE_FACTOR).min(MAX_PAUSE);
        self.slice_began = now + pause;
        self.delay += pause;
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    /// Writes slices of four chunks, each of which takes `per_chunk`, and returns the pauses.
    fn pauses(slices: u64, per_chunk: Duration, wal_bytes_at: impl Fn(u64) -> u64) -> Vec<Duration> {
        let wal_at_start = 5 << 30;
        let (mut pace, mut now, mut pauses) = (SnapshotPace::new(wal_at_start), Duration::ZERO, Vec::new());
        for chunk in 1..=4 * slices {
            now += per_chunk;
            if pace.is_sync_due(now, chunk * SLICE_BYTES / 4, wal_at_start + wal_bytes_at(chunk)) {
                let pause = pace.pause(now);
                now += pause;
                pauses.push(pause);
            }
        }
        pauses
    }

    #[test]
    fn an_idle_member_neither_syncs_early_nor_pauses() {
        assert!(pauses(100, MILLISECOND, |_| 0).is_empty());
    }

    #[test]
    fn each_slice_with_a_wal_write_is_followed_by_a_pause_in_proportion_to_its_own_time() {
        let pause = 4 * MILLISECOND * PAUSE_FACTOR;
        assert_eq!(pauses(100, MILLISECOND, |chunk| chunk), [pause; 100]);
        assert_eq!(pauses(100, MILLISECOND, |chunk| u64::from(chunk > 200)), [pause]);
    }

    #[test]
    fn a_slow_disk_delays_a_snapshot_by_a_bounded_time() {
        let pauses = pauses(10_000, Duration::from_secs(1), |chunk| chunk);
        assert!(pauses.iter().all(|pause| *pause == MAX_PAUSE));
        assert_eq!(pauses.iter().sum::<Duration>(), MAX_DELAY);
    }

    #[test]
    fn pauses_end_when_the_wal_has_grown() {
        assert_eq!(pauses(100, MILLISECOND, |chunk| chunk * MAX_WAL_GROWTH_BYTES / 40).len(), 9);
    }
}

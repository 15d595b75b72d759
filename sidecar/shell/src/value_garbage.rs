//! When value files waste so much disk space that a snapshot is due, however short the WAL is.

use outrigger_storage::snapshot_store::ValueOptions;

/// The disk space of a member's values.
#[derive(Clone, Copy, Debug)]
pub struct ValueSpace {
    /// The size of all value files.
    pub disk_bytes: u64,
    /// The size of the values that the keyspace has in them.
    pub live_bytes: u64,
    /// Whether the disk is too full for the reserve.
    pub is_disk_full: bool,
}

/// Compacted values: only a snapshot frees their files.
#[derive(Debug)]
pub struct Garbage {
    options: ValueOptions,
    /// The least garbage since the last request. A snapshot leaves some, which must not cause the next one.
    floor_bytes: u64,
    /// The garbage at the last request.
    requested_bytes: u64,
    /// For how many calls the disk has been full with about the same garbage.
    stalled_rounds: u64,
}

impl Garbage {
    /// For value files with these settings.
    #[must_use]
    pub const fn new(options: ValueOptions) -> Self {
        Self { options, floor_bytes: 0, requested_bytes: 0, stalled_rounds: 0 }
    }

    /// Whether to request a snapshot now. Call it about once a second.
    pub fn is_snapshot_due(&mut self, space: ValueSpace) -> bool {
        let file_bytes = self.options.file_bytes;
        let garbage_bytes = space.disk_bytes.saturating_sub(space.live_bytes);
        self.floor_bytes = self.floor_bytes.min(garbage_bytes);
        let is_excessive =
            garbage_bytes > self.options.allowed_garbage_bytes(space.live_bytes) + 2 * file_bytes;
        let is_much = space.is_disk_full || is_excessive;
        // A snapshot moves only a few files, so one that gained space is followed by another.
        let has_gained = garbage_bytes + file_bytes / 4 < self.requested_bytes;
        let is_unfinished = space.is_disk_full && garbage_bytes > file_bytes;
        let is_due = ((is_unfinished || is_excessive) && has_gained)
            || (is_much && garbage_bytes > self.floor_bytes + file_bytes / 4);
        if is_due {
            (self.floor_bytes, self.requested_bytes) = (garbage_bytes, garbage_bytes);
        }
        // A snapshot that ran out of room within a file shows no gain, but may have freed enough for the next one. The retries back off
        // exponentially, because garbage in dense files never goes.
        self.stalled_rounds = if is_unfinished && !is_due { self.stalled_rounds + 1 } else { 0 };
        is_due || (self.stalled_rounds > 1 && self.stalled_rounds.is_power_of_two())
    }
}

/// Values that are on the disk twice: in value files, and in a self-contained snapshot.
#[derive(Debug, Default)]
pub struct Copies {
    last_bytes: u64,
    is_requested: bool,
}

impl Copies {
    /// Whether to request a snapshot now: once, when the files that no snapshot lists are large and have stopped growing quickly.
    pub fn is_snapshot_due(&mut self, unlisted_bytes: u64, file_bytes: u64) -> bool {
        let is_settled =
            unlisted_bytes < std::mem::replace(&mut self.last_bytes, unlisted_bytes) + file_bytes / 16;
        let is_large = unlisted_bytes > 2 * file_bytes;
        let is_due = is_large && is_settled && !self.is_requested;
        self.is_requested = is_large && (is_due || self.is_requested);
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(quota_bytes: u64) -> ValueOptions {
        ValueOptions { file_bytes: 100, quota_bytes, ..ValueOptions::default() }
    }

    #[test]
    fn near_the_quota_snapshots_follow_each_other_until_little_garbage_is_left() {
        let mut garbage = Garbage::new(options(16_000));
        let due = [17_200, 18_000, 18_000, 17_600, 17_300, 17_200].map(|disk_bytes| {
            garbage.is_snapshot_due(ValueSpace { disk_bytes, live_bytes: 15_000, is_disk_full: false })
        });
        assert_eq!(due, [false, true, false, true, true, false]);
    }

    #[test]
    fn a_snapshot_is_requested_once_after_many_values_were_copied() {
        let mut copies = Copies::default();
        let due = [200, 200, 500, 900, 901, 902, 0, 700, 700].map(|bytes| copies.is_snapshot_due(bytes, 100));
        assert_eq!(due, [false, false, false, false, true, false, false, false, true]);
    }

    #[test]
    fn a_full_disk_retries_with_a_backoff_that_each_gain_resets() {
        let mut garbage = Garbage::new(options(u64::MAX));
        let mut requests = |disk_bytes, is_disk_full| -> Vec<u32> {
            let space = ValueSpace { disk_bytes, live_bytes: 1000, is_disk_full };
            (0..20).filter(|_| garbage.is_snapshot_due(space)).collect()
        };
        assert_eq!(requests(1600, true), [0, 2, 4, 8, 16]);
        assert_eq!(requests(1500, true), [0, 2, 4, 8, 16]);
        assert!(requests(1500, false).is_empty());
        assert!(requests(1100, true).is_empty());
    }

    #[test]
    fn a_snapshot_is_requested_once_for_much_garbage_or_on_a_full_disk() {
        let mut garbage = Garbage::new(options(u64::MAX));
        for (garbage_bytes, is_disk_full, is_due) in [
            (700, false, false),
            (701, false, true),
            (726, false, false),
            (727, false, true),
            (600, false, false),
            (600, true, true),
            (590, true, false),
            (10, true, false),
            (36, false, false),
            (36, true, true),
            (36, true, false),
        ] {
            let space = ValueSpace { disk_bytes: 1000 + garbage_bytes, live_bytes: 1000, is_disk_full };
            assert_eq!(garbage.is_snapshot_due(space), is_due, "{space:?}");
        }
    }
}

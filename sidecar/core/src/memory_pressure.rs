//! Decides from a member's measured memory how much further its keyspace may grow.
//!
//! Pressure only compacts and refuses proposals. It never affects what is applied, so members may have different limits.

/// What a follower needs to catch up on large entries while it writes a snapshot, however small its buffers are.
const MIN_HEADROOM_BYTES: u64 = 48 << 20;
/// From this percentage of the limit a large keyspace must not grow, whatever uses the memory.
const CRITICAL_PERCENT: u64 = 90;
/// Refusals end below this pressure, so that noise in the measurement does not toggle them.
const RELIEVED_PERCENT: u8 = 95;
/// Nothing acts on a lower pressure, so it is not reported.
const NOTABLE_PERCENT: u64 = 70;
/// What a delete allocates for each key besides a copy of it: the tombstone, the key's history, tree entries and a watch event.
const DELETE_OVERHEAD_BYTES: u64 = 320;
/// A batch of deletes has room for this fraction of the limit, and for what is above the usable memory.
const BATCHES_PER_LIMIT: u64 = 32;
/// A request may always delete this many keys, because deleting is the remedy.
pub const MIN_DELETABLE_KEYS: u64 = 1000;

/// The memory that a member needs, as a percentage of what it may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pressure(u8);

impl Pressure {
    /// There is enough memory, or no limit.
    pub const NONE: Self = Self(0);
    /// The state must not grow.
    pub const FULL: Self = Self(100);

    /// Rounds a low percentage to [`Pressure::NONE`], and caps a high one at [`Pressure::FULL`].
    #[must_use]
    pub fn from_percent(percent: u64) -> Self {
        if percent < NOTABLE_PERCENT {
            Self::NONE
        } else {
            u8::try_from(percent).map_or(Self::FULL, Self).min(Self::FULL)
        }
    }

    /// From 0 to 100.
    #[must_use]
    pub const fn percent(self) -> u8 {
        self.0
    }

    /// Whether writes that grow the state are refused.
    #[must_use]
    pub fn is_full(self) -> bool {
        self == Self::FULL
    }
}

/// One measurement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// The memory that counts against the limit and that the kernel cannot reclaim.
    pub measured_bytes: u64,
    /// The estimated memory of keys and history.
    pub keyspace_bytes: u64,
    /// The application's commands and saved state, which have their own limit.
    pub application_bytes: u64,
    /// The number of live keys.
    pub keys: u64,
    /// Their total length.
    pub key_bytes: u64,
    /// How many of them have a lease.
    pub leased_keys: u64,
    /// The last result of [`Usage::overestimate`].
    pub overestimate_bytes: u64,
}

impl Usage {
    /// By how much a measurement has shown the keyspace to need less than one and a half times its estimate.
    ///
    /// The allocator keeps most of what a compaction frees. Without this, a keyspace that once fitted could be refused for good.
    #[must_use]
    pub fn overestimate(self) -> u64 {
        let shown_bytes = (self.keyspace_bytes / 2 * 3).saturating_sub(self.measured_bytes);
        self.overestimate_bytes.max(shown_bytes).min(self.keyspace_bytes / 2)
    }

    /// What deleting every key would allocate.
    const fn delete_bytes(self) -> u64 {
        self.key_bytes + self.keys * DELETE_OVERHEAD_BYTES
    }
}

/// A member's memory limit.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    /// The limit itself.
    pub bytes: u64,
    /// What the process and its caches keep without any data or clients.
    pub idle_bytes: u64,
    /// The keyspace that the sizing guide promises for this limit. Up to this size, growth is refused only if memory is about to run out.
    pub promised_bytes: u64,
}

impl Limit {
    /// Whether a keyspace is large enough that compacting it or refusing writes can help.
    #[must_use]
    pub const fn is_large(self, keyspace_bytes: u64) -> bool {
        keyspace_bytes >= self.bytes / 16
    }

    /// The limit without a fifth for writes in flight, buffers and the page cache.
    fn usable_bytes(self) -> u64 {
        self.bytes - (self.bytes / 5).max(MIN_HEADROOM_BYTES).min(self.bytes / 2)
    }

    /// The measured memory, capped at an estimate for the data. The excess is in client buffers, or is free memory that the allocator will reuse.
    fn lasting_bytes(self, usage: Usage) -> u64 {
        let data_bytes = (usage.keyspace_bytes + usage.application_bytes) / 2 * 3;
        usage.measured_bytes.min(self.idle_bytes + data_bytes - usage.overestimate())
    }

    /// The most keys that one request may delete, or `None` if all fit. A larger delete would exceed the limit in every WAL replay too.
    #[must_use]
    pub fn deletable_keys(self, usage: Usage) -> Option<u64> {
        let room = (self.bytes / 100 * CRITICAL_PERCENT).saturating_sub(self.lasting_bytes(usage));
        let keys = (room / usage.delete_bytes().checked_div(usage.keys)?).max(MIN_DELETABLE_KEYS);
        (keys < usage.keys).then_some(keys)
    }

    /// The room that is kept for deletes: one batch, and the keys of all leases, which cannot be deleted in batches.
    fn kept_for_deletes(self, usage: Usage) -> u64 {
        let leased_bytes = usage.delete_bytes().checked_div(usage.keys).unwrap_or(0) * usage.leased_keys;
        usage.delete_bytes().min(self.bytes / BATCHES_PER_LIMIT + leased_bytes)
    }

    /// The pressure that follows `last`.
    #[must_use]
    pub fn pressure(self, usage: Usage, last: Pressure) -> Pressure {
        let Usage { measured_bytes, keyspace_bytes, .. } = usage;
        if !self.is_large(keyspace_bytes) {
            return Pressure::NONE;
        }
        if percent(measured_bytes, self.bytes) >= CRITICAL_PERCENT {
            return Pressure::FULL;
        }
        // Deleting is the remedy, and takes more memory until the next compaction.
        let needed = percent(self.lasting_bytes(usage) + self.kept_for_deletes(usage), self.usable_bytes());
        let pressure = Pressure::from_percent(needed.min(percent(keyspace_bytes, self.promised_bytes)));
        if last.is_full() && pressure.0 >= RELIEVED_PERCENT { last } else { pressure }
    }
}

fn percent(part: u64, whole: u64) -> u64 {
    part.saturating_mul(100) / whole.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;
    const LIMIT: Limit = Limit { bytes: 1000 * MB, idle_bytes: 100 * MB, promised_bytes: 200 * MB };

    #[test]
    fn pressure_follows_the_measurement_as_far_as_the_data_can_explain_it() {
        for (case, measured_bytes, keyspace_bytes, keys, expected) in [
            ("the estimate alone", 500 * MB, 900 * MB, 0, 0),
            ("history grows", 640 * MB, 500 * MB, 0, 80),
            ("history at the bound", 800 * MB, 500 * MB, 0, 100),
            ("room for deleting the leased keys", 400 * MB, 300 * MB, 1_000_000, 100),
            ("buffers or freed pages", 890 * MB, 250 * MB, 0, 0),
            ("about to run out", 900 * MB, 70 * MB, 0, 100),
            ("nothing to gain", 990 * MB, 60 * MB, 0, 0),
            ("within the sizing guide", 300 * MB, 190 * MB, 1_500_000, 95),
        ] {
            let usage = Usage {
                measured_bytes,
                keyspace_bytes,
                keys,
                key_bytes: 80 * keys,
                leased_keys: keys,
                ..Usage::default()
            };
            assert_eq!(LIMIT.pressure(usage, Pressure::NONE).percent(), expected, "{case}");
        }
    }

    #[test]
    fn keys_without_a_lease_need_room_for_one_batch_of_deletes() {
        let (keys, key_bytes) = (2_000_000, 160 * MB);
        let usage = |measured_bytes| Usage {
            measured_bytes,
            keyspace_bytes: 600 * MB,
            keys,
            key_bytes,
            ..Usage::default()
        };
        let percent = [400 * MB, 760 * MB, 770 * MB]
            .map(|bytes| LIMIT.pressure(usage(bytes), Pressure::NONE).percent());
        assert_eq!(percent, [0, 98, 100]);
        assert_eq!(LIMIT.deletable_keys(usage(770 * MB)), Some(325_000));
    }

    #[test]
    fn memory_that_a_compaction_has_freed_does_not_keep_refusing_writes() {
        let (mut last, mut overestimate_bytes) = (Pressure::NONE, 0);
        let seen = [(620, 600), (820, 700), (820, 600), (900, 600)].map(|(measured, keyspace)| {
            let (measured_bytes, keyspace_bytes) = (measured * MB, keyspace * MB);
            let usage = Usage { measured_bytes, keyspace_bytes, overestimate_bytes, ..Usage::default() };
            (last, overestimate_bytes) = (LIMIT.pressure(usage, last), usage.overestimate());
            last.percent()
        });
        assert_eq!(seen, [77, 100, 90, 100]);
    }

    #[test]
    fn refusals_end_only_well_below_the_bound() {
        let mut last = Pressure::NONE;
        let seen = [790 * MB, 800 * MB, 760 * MB, 750 * MB, 790 * MB].map(|measured_bytes| {
            last =
                LIMIT.pressure(Usage { measured_bytes, keyspace_bytes: 600 * MB, ..Usage::default() }, last);
            last.percent()
        });
        assert_eq!(seen, [98, 100, 100, 93, 98]);
    }
}

//! What a member reports about damage on its disk.

use std::time::Duration;

use crate::ids::Index;

/// Damage and scrubs since the member started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Integrity {
    /// The files that are not repaired yet.
    pub damaged_files: u64,
    /// The entry at which its applier waits for a damaged value.
    pub awaited_value: Option<Index>,
    /// Live keys whose value no member has.
    pub lost_keys: u64,
    /// For how long separate episodes of damage have shown that the volume keeps failing.
    pub failing_for: Option<Duration>,
    /// Whether a requested scrub is not complete yet.
    pub is_scrubbing: bool,
    /// The last completed scrub.
    pub last_scrub: Option<Scrub>,
}

/// The age of a completed scrub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scrub {
    /// The time since its start.
    pub started_ago: Duration,
    /// The time since its end.
    pub ended_ago: Duration,
}

impl Integrity {
    /// Whether the member may need another member's copy. Lost keys do not count: no volume has their values.
    #[must_use]
    pub const fn needs_repair(self) -> bool {
        self.damaged_files > 0 || self.awaited_value.is_some()
    }
}

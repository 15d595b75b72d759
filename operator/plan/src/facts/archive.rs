//! An archiver's progress.

use std::time::Duration;

/// Times are Unix times in milliseconds, or 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Archive {
    /// The oldest base since the last gap.
    pub window_start: i64,
    /// The newest commit in the store.
    pub window_end: i64,
    /// Its revision.
    pub revision: i64,
    /// The age of the oldest commit that may be missing from the store.
    pub lag: Duration,
    /// Whether a base backup is due.
    pub needs_base: bool,
    /// The last archived commit before the newest gap.
    pub gap_after: i64,
    /// The current error, if any.
    pub problem: String,
    /// Why a restore of the latest data would not return this cluster's, if it would not.
    pub restore_problem: String,
}

impl Archive {
    /// The lag from which the archive counts as behind. A member also keeps a report for this long.
    pub const MAX_LAG: Duration = Duration::from_secs(15);
}

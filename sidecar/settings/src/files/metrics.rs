//! What a wrapper measures about the files. Counters begin with the wrapper's process, and last through its runs.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The upper bounds of the buckets of [`Waits`].
pub const WAIT_BOUNDS_MICROS: [u64; 13] =
    [0, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000, 5_000_000, 30_000_000];

/// A part of the wrapper's [report](super::Report).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metrics {
    /// How long output has waited for the files to be stored.
    pub waits: Waits,
    /// The same for about the last minute.
    pub recent_waits: Waits,
    /// For how long the oldest output that waits now has done so.
    pub longest_wait_micros: u64,
    /// How many cuts have stored a change.
    pub cuts: u64,
    /// How many changed bytes they had.
    pub cut_bytes: u64,
    /// The files that were read in full, by the [name](Cause::name) of the cause.
    pub comparisons: BTreeMap<String, Comparisons>,
    /// How often the program was paused for a cut.
    pub pauses: u64,
    /// On a standby, the time since it last knew its directory to have the latest stored files.
    pub lag_micros: Option<u64>,
}

/// A histogram.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Waits {
    /// How many waits each bucket has, without those of the lower ones. The first has the output that passed at once, and the last what
    /// is beyond all [bounds](WAIT_BOUNDS_MICROS).
    pub counts: [u64; WAIT_BOUNDS_MICROS.len() + 1],
    /// The sum of all waits.
    pub sum_micros: u64,
}

/// The full comparisons that one cause has needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Comparisons {
    /// Their number.
    pub count: u64,
    /// The sum of the files' sizes.
    pub bytes: u64,
}

/// Why a file is read in full. If several apply, the last of them is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// Its time or size has changed without a write.
    Status,
    /// Its events are not those of the program's calls, as after a write from outside the filter.
    Unexplained,
    /// The writes to it are not counted, because it is small or could not be watched.
    Uncounted,
    /// It is new under its name, or has a new hard link.
    New,
    /// An observation has failed, or events were lost.
    Unknown,
    /// It is open for writing, and a process that cannot be examined may have mapped it.
    Open,
    /// It is mapped shared and writable.
    Mapped,
}

impl Cause {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::Status,
        Self::Unexplained,
        Self::Uncounted,
        Self::New,
        Self::Unknown,
        Self::Open,
        Self::Mapped,
    ];

    /// The value of the metrics' label.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Status => "status",
            Self::Unexplained => "unexplained",
            Self::Uncounted => "uncounted",
            Self::New => "new",
            Self::Unknown => "unknown",
            Self::Open => "open",
            Self::Mapped => "mapped",
        }
    }
}

impl Waits {
    /// Counts one output.
    pub fn add(&mut self, wait: Duration) {
        let micros = u64::try_from(wait.as_micros()).unwrap_or(u64::MAX);
        if let Some(count) = self.counts.get_mut(WAIT_BOUNDS_MICROS.partition_point(|bound| *bound < micros))
        {
            *count += 1;
        }
        self.sum_micros = self.sum_micros.saturating_add(micros);
    }

    /// What was added to an earlier state of this histogram.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let mut counts = self.counts;
        counts.iter_mut().zip(earlier.counts).for_each(|(count, before)| *count -= before);
        Self { counts, sum_micros: self.sum_micros - earlier.sum_micros }
    }
}

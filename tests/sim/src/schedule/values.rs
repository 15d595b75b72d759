//! Damage to value files.

use serde::{Deserialize, Serialize};

/// What can happen to stored values. Only [`ValueFault::NoCopy`] damages the last copy of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "a field says what its name says")]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum ValueFault {
    /// Bits flip or reads fail for good in many values, on all members at once.
    Scattered,
    /// A value file disappears; with `stopped`, between two processes.
    LostFile { pod: u8, stopped: bool },
    /// A value file loses its end; with `stopped`, between two processes.
    TruncatedFile { pod: u8, stopped: bool },
    /// Reads of value files time out.
    HungReads { pod: u8, ms: u32 },
    /// Transactions need a value that is damaged on all members but one, amid restarts and partitions.
    LastCopy,
    /// The same, with the value damaged on all members.
    NoCopy,
    /// The only copy of a value is in an entry that its member has not applied, and that member needs a snapshot.
    UnappliedCopy,
}

impl ValueFault {
    /// All names, to check that a set of runs has met each.
    pub const NAMES: [&'static str; 7] = [
        "damaged values on all members",
        "lost value file",
        "truncated value file",
        "hung reads",
        "one copy left",
        "no copy left",
        "only an unapplied copy left",
    ];

    /// Its name, for the coverage.
    #[must_use]
    pub const fn name(self) -> &'static str {
        let [scattered, lost, truncated, hung, last_copy, no_copy, unapplied] = Self::NAMES;
        match self {
            Self::Scattered => scattered,
            Self::LostFile { .. } => lost,
            Self::TruncatedFile { .. } => truncated,
            Self::HungReads { .. } => hung,
            Self::LastCopy => last_copy,
            Self::NoCopy => no_copy,
            Self::UnappliedCopy => unapplied,
        }
    }
}

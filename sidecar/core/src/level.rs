//! Feature levels: which commands may stand in the log.
//!
//! During a roll, members of two versions work on one log. A member that passed over a command that it does not understand would have
//! another state than the others, and nothing would tell. So every build understands commands up to a level, the cluster has a
//! replicated level, and a command above the cluster's level is refused before it is proposed. The leader raises the cluster's level
//! once all members have understood the higher one for a while; from then on, a member of an older build
//! stops at the entry that raised it.
//!
//! There is a floor, [`Level::OLDEST`]. A member refuses the handshake of a peer that understands less, and serves no client until the
//! cluster has it. The lower levels remain only because their entries may still be in a log, and must apply as they did.

/// A feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u32);

impl Level {
    /// The level of release 7259569, which predates levels and writes none. It has no limit on the keys that a transaction compares.
    pub const ZERO: Self = Self(0);
    /// The level of releases d33a03ca (0.2.0) and a75ce7b6 (0.3.0). It is the first whose state records lost values.
    pub const THIRD: Self = Self(3);
    /// The level of releases 7a70a7ce (0.4.0) and 1869c9be (0.5.0). It is closed: it gains no kind of log entry and no format.
    pub const FOURTH: Self = Self(4);
    /// The lowest level at which this build serves, and which it demands of its peers.
    pub const OLDEST: Self = Self::FOURTH;
    /// The highest level that this build understands.
    pub const UNDERSTOOD: Self = Self::FOURTH;

    /// Converts the number of the wire and disk formats, in which an absent number means [`Level::ZERO`].
    #[must_use]
    pub fn from_wire(number: u32) -> Self {
        Self(number)
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::OLDEST
    }
}

impl std::fmt::Display for Level {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

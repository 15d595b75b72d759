//! Feature levels: which commands may stand in the log.
//!
//! During a roll, members of two versions work on one log. A member that passed over a command that it does not understand would have
//! another state than the others, and nothing would tell. So every build understands commands up to a level, the cluster has a
//! replicated level, and a command above the cluster's level is refused before it is proposed. The leader raises the cluster's level
//! once all members have understood the higher one for a while; from then on, a member of an older build
//! stops at the entry that raised it.

/// A feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u32);

impl Level {
    /// The level of release 7259569, which predates levels and writes none: keys and transactions, in the first snapshot layout.
    pub const ZERO: Self = Self(0);
    /// The level of release 696bd0b. It is closed: it gains no kind of log entry and no format.
    pub const FIRST: Self = Self(1);
    /// The level of release c27cb4c8, which is closed too. It adds automatic compactions with a summary, users and roles, the time, seed,
    /// reserve and skipping of application commands, value files, and snapshot formats 2 and 3.
    pub const SECOND: Self = Self(2);
    /// The level of releases d33a03ca (0.2.0) and a75ce7b6 (0.3.0), which is closed too. It adds lost values, application versions, batches of application
    /// commands, and snapshot format 4.
    pub const THIRD: Self = Self(3);
    /// The level of release 7a70a7ce (0.4.0), which is closed too. It adds idempotency keys with snapshot format 5, the list of arbiters, and
    /// the amendment of a migrated keyspace.
    pub const FOURTH: Self = Self(4);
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
        Self::FIRST
    }
}

impl std::fmt::Display for Level {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

//! How the applications beside the members do, as far as the status tells it.

use std::fmt;
use std::ops::RangeInclusive;

/// What a member reports about the application's state machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateMachine {
    /// The state of the member's replica.
    pub state: Application,
    /// The last command that the replica has applied.
    pub position: u64,
    /// The last command that the member has.
    pub last_command: u64,
    /// For how long the replica's next command has been waiting.
    pub lag_seconds: u64,
    /// The cluster's application version.
    pub version: u32,
    /// The versions that the connected or refused replica supports.
    pub supported: Option<RangeInclusive<u32>>,
    /// Only the leader reports this.
    pub next_version: Option<NextVersion>,
    /// Describes an acknowledged result that a replay has changed; empty if there is none.
    pub changed_result: String,
}

/// A version above the cluster's that some replica supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextVersion {
    /// The version.
    pub version: u32,
    /// What the rise waits for.
    pub message: String,
}

/// How an application with a state machine of its own does; the worst comes last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Application {
    /// It has what it should have.
    Well,
    /// It gets commands that others have had for long.
    Behind,
    /// Its `save` fails, or nobody saves the state and commands will be refused.
    NotSaved,
    /// None is connected.
    #[default]
    Absent,
    /// It does not answer this command; 0 stands for the saved state.
    Hung(u64),
    /// It crashes on this command; 0 stands for the saved state.
    Crashing(u64),
    /// The member refuses it, because it does not support the application version that it would need.
    UnsupportedVersion,
}

impl Application {
    /// Whether the replica applies commands and is up to date.
    #[must_use]
    pub fn is_live(self) -> bool {
        matches!(self, Self::Well | Self::NotSaved)
    }
}

impl fmt::Display for Application {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Well => out.write_str("is up to date"),
            Self::Behind => out.write_str("catches up"),
            Self::NotSaved => out.write_str("does not save its state"),
            Self::Absent => out.write_str("is not connected"),
            Self::Hung(0) => out.write_str("does not load the saved state"),
            Self::Hung(command) => write!(out, "does not respond to command {command}"),
            Self::Crashing(0) => out.write_str("crashes on the saved state"),
            Self::Crashing(command) => write!(out, "crashes on command {command}"),
            Self::UnsupportedVersion => out.write_str("is refused because of its version"),
        }
    }
}

/// How a member's replica of the state machine differs from the voters' replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The first command at which a difference was found.
    pub command: u64,
    /// Whether the states after that command differ, rather than its results.
    pub is_in_state: bool,
    /// The pods whose replicas differ.
    pub peers: Vec<String>,
    /// How the replica relates to the majority.
    pub side: Side,
}

/// How a replica relates to the majority of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// A majority agrees with it.
    Majority,
    /// A majority agrees on something else.
    Minority,
    /// No majority is known to agree.
    Undecided,
}

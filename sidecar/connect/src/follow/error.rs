//! Why an operation of several requests has ended.

use std::io;

use crate::error::ConnectError;

/// Why an operation of several requests has ended.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// A member cannot be reached, or refuses.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The caller's function for results failed.
    #[error("the output could not be written")]
    Output(#[from] io::Error),
    /// The member restarted during a scrub.
    #[error("{0} restarted before its scrub was complete: run the command again")]
    ScrubInterrupted(String),
    /// The events to watch are compacted.
    #[error(
        "the writes from revision {asked} on are compacted in part: start with --rev {oldest}, the oldest that is left (`outrigger get` shows the current values)"
    )]
    Compacted {
        /// The revision from which on events were wanted.
        asked: i64,
        /// The oldest revision that can be watched.
        oldest: i64,
    },
    /// Members did not confirm a skip.
    #[error("command {number} was not skipped: {remedy}\n  {}", reasons.join("\n  "))]
    NotSkipped {
        /// The command.
        number: u64,
        /// What to do.
        remedy: &'static str,
        /// One for each of those members.
        reasons: Vec<String>,
    },
    /// There is no such lease.
    #[error("there is no lease {0}: it was revoked or has expired")]
    NoLease(String),
    /// A watch was resumed at a member of another cluster.
    #[error(
        "another cluster answers now ({now:016x} instead of {first:016x}), with revisions of its own: revision {next} of the first was not printed yet"
    )]
    OtherCluster {
        /// The id of the cluster that answered first.
        first: u64,
        /// The id of the one that answers now.
        now: u64,
        /// The first revision whose events were not printed.
        next: i64,
    },
}

impl FollowError {
    pub(super) fn is_connect(&self, test: impl FnOnce(&ConnectError) -> bool) -> bool {
        matches!(self, Self::Connect(error) if test(error))
    }
}

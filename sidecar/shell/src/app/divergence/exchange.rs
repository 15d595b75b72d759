//! The messages with which a member compares its replica with a voter's.

use super::history::Point;

/// A range of results is summarized in this many blocks, so three round trips find one command among 262,144.
const BLOCKS: u64 = 64;

/// Asks a voter for its digests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The results after this command are wanted.
    pub after: u64,
    /// The last command whose result is wanted.
    pub last: u64,
    /// The state digests after this command are wanted.
    pub states_after: u64,
    /// Disputed points, whose digests are wanted too.
    pub points: Vec<Point>,
}

/// A replica's digest at one point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Where it was taken.
    pub point: Point,
    /// The digest.
    pub digest: u64,
}

/// A difference between the two members that the voter has found earlier. It restores what the caller has lost in a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reminder {
    /// What the caller's replica had.
    pub caller: Sample,
    /// What the voter's replica has there.
    pub digest: u64,
}

/// A voter's digests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Response {
    /// Changes whenever the replica's state is rebuilt; 0 if the state is older than the member's process.
    pub generation: u64,
    /// The last command that the replica has answered.
    pub position: u64,
    /// Whether the replica disagrees with a majority.
    pub is_outvoted: bool,
    /// `sums` begins after this command.
    pub after: u64,
    /// `sums` ends with this command.
    pub last: u64,
    /// The sum of the results' digests in each block of that range.
    pub sums: Vec<u64>,
    /// The requested digests that the member has.
    pub samples: Vec<Sample>,
    /// Known differences from the caller.
    pub reminders: Vec<Reminder>,
}

/// Splits the commands after `after` up to `last` into blocks, each given by the same two bounds.
pub(super) fn blocks(after: u64, last: u64) -> impl Iterator<Item = (u64, u64)> {
    let size = last.saturating_sub(after).div_ceil(BLOCKS).max(1);
    let starts = (after..last).step_by(usize::try_from(size).unwrap_or(usize::MAX));
    starts.map(move |start| (start, start.saturating_add(size).min(last)))
}

//! What a member reports while its replica differs from a voter's.

use std::collections::BTreeMap;
use std::fmt;

use super::history::{Point, Subject};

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

/// How this member's replica differs from those of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The first difference.
    pub first: Point,
    /// The voters that differ, each with the first command at which it does.
    pub peers: BTreeMap<String, u64>,
    /// How this member's replica relates to the majority.
    pub side: Side,
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let peers = self.peers.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        let subject = match self.first.subject {
            Subject::Result => "the result of",
            Subject::State => "the state after",
        };
        let verdict = match self.side {
            Side::Majority => "a majority agrees with this replica",
            Side::Minority => {
                "it disagrees with a majority and does not save; rebuild it from the saved state"
            }
            Side::Undecided => "no majority is known to agree",
        };
        write!(
            out,
            "this replica differs from {peers}, first in {subject} command {}: {verdict}",
            self.first.number
        )
    }
}

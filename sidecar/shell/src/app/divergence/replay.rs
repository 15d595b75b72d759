//! Finds replays that change what a client was told.
//!
//! A difference between replicas ends once all of them have replayed alike, but the acknowledged result stays changed. The caller stores the finding.

use std::ops::Range;

use super::dispute::Dispute;
use super::{Detector, Point, Subject};

/// What the detector knows of this replica's replay.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// The commands that were committed before the replica connected, and were not in its state.
    commands: Range<u64>,
    /// The previous replica differed from others without a majority, so another result may be its repair.
    pub(super) was_suspect: bool,
    /// A result that differs from the previous replica's.
    pub(super) mismatch: Option<u64>,
}

impl Detector {
    /// The replica that has just connected replays these commands.
    pub fn replays(&mut self, commands: Range<u64>) {
        self.replay.commands = commands;
    }

    /// Where the replay has changed a result or the state. A difference from this member's previous replica is returned once.
    ///
    /// `proposer` names the member whose replica gave a command's result to the client, and `own` is this member's name.
    pub fn take_changed<'a>(
        &mut self,
        own: &str,
        proposer: impl Fn(u64) -> Option<&'a str>,
    ) -> Option<Point> {
        let mismatch = self.replay.mismatch.take();
        if let Some(number) =
            mismatch.filter(|number| !self.replay.was_suspect || proposer(*number) == Some(own))
        {
            return Some(Point { number, subject: Subject::Result });
        }
        // A pod's restart also ends the sidecar, so only the peers still know the earlier results.
        let is_changed = |(point, dispute): &(&Point, &Dispute)| {
            let differs_from_proposer = point.subject == Subject::Result
                && dispute.differing().any(|(peer, _)| proposer(point.number) == Some(peer));
            let is_alone = dispute.differing().count() >= self.cluster.peers.len();
            self.replay.commands.contains(&point.number)
                && (differs_from_proposer || is_alone || dispute.is_lost(&self.cluster))
        };
        self.disputes.iter().find(is_changed).map(|(point, _)| *point)
    }
}

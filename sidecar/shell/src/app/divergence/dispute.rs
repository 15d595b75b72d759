//! What the voters' replicas have at a point where one of them differs from this member's.

use std::collections::{BTreeMap, BTreeSet};

use outrigger_core::app_log::AppLog;
use outrigger_core::status::NodeStatus;

/// What the comparison needs to know of the cluster.
///
/// Members are identified by name, so a member that replaces another one does not add a second vote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// Whether this member is a voter.
    pub is_voter: bool,
    /// The other voters, except arbiters, which have no replica.
    pub peers: BTreeSet<String>,
    /// The last command in the saved state; 0 without one.
    pub saved_command: u64,
}

impl ClusterView {
    /// Reads it from the node's status and the application's log.
    #[must_use]
    pub fn of(status: &NodeStatus, log: &AppLog) -> Self {
        let voters = || {
            status.members.iter().filter(|member| member.voter && !member.arbiter).map(|member| &member.route)
        };
        Self {
            is_voter: voters().any(|route| route.id == status.member),
            peers: voters()
                .filter(|route| route.id != status.member)
                .map(|route| route.name.clone())
                .collect(),
            saved_command: log.snapshot().map_or(0, |saved| saved.at.number),
        }
    }

    /// Whether these peers are a majority of the voters.
    fn is_majority(&self, peers: usize) -> bool {
        2 * peers > self.peers.len() + usize::from(self.is_voter)
    }

    /// Whether these peers and this member are a majority of the voters.
    pub(super) fn is_majority_with(&self, peers: usize) -> bool {
        self.is_majority(peers + usize::from(self.is_voter))
    }
}

/// A peer's digest at a disputed point.
#[derive(Clone, Copy, Debug)]
pub(super) struct Vote {
    pub(super) digest: u64,
    /// The generation of the replica that produced it.
    pub(super) generation: u64,
    /// The peer's replica has since been rebuilt, and has passed the point without a new digest.
    pub(super) is_obsolete: bool,
}

/// A point at which at least one voter differs from this member. It outlives the history that it was found in.
#[derive(Clone, Debug)]
pub(super) struct Dispute {
    /// The digest of this member's replica.
    pub(super) own: u64,
    pub(super) votes: BTreeMap<String, Vote>,
}

impl Dispute {
    pub(super) fn differing(&self) -> impl Iterator<Item = (&String, &Vote)> {
        self.votes.iter().filter(|(_, vote)| vote.digest != self.own)
    }

    /// The peer's vote, if it differs and the replica that produced it may still be running.
    pub(super) fn open_vote(&self, peer: &str) -> Option<&Vote> {
        self.votes.get(peer).filter(|vote| vote.digest != self.own && !vote.is_obsolete)
    }

    fn count(&self, digest: u64) -> usize {
        self.votes.values().filter(|vote| vote.digest == digest).count()
    }

    /// Whether a majority has this member's digest.
    pub(super) fn is_won(&self, cluster: &ClusterView) -> bool {
        cluster.is_majority_with(self.count(self.own))
    }

    /// Whether a majority has one other digest.
    pub(super) fn is_lost(&self, cluster: &ClusterView) -> bool {
        !self.is_won(cluster)
            && self.differing().any(|(_, vote)| cluster.is_majority(self.count(vote.digest)))
    }
}

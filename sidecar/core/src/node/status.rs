//! Computes the node's status.

use raft::StateRole;

use super::Node;
use crate::status::{Glance, MemberStatus, NodeStatus, ProgressStatus, Role};
use crate::types::{Index, MemberId, Term};

/// The facts whose change is worth a new status between two ticks; O(1).
pub(super) fn glance(node: &Node) -> Glance {
    Glance {
        role: role(node),
        term: node.term(),
        leader: node.leader(),
        formed: node.membership().formed,
        configuration_index: node.membership().configuration_index,
        durable_configuration_index: node.durability.durable_configuration(),
        routes: node.members.version(),
        draining: node.elections.is_draining(),
    }
}

/// One consistent set of facts; O(members).
pub(super) fn status(node: &Node) -> NodeStatus {
    let (first, snapshot, applied, commit, last) = indexes(node);
    let membership = node.membership();
    NodeStatus {
        cluster: node.config.cluster,
        member: node.config.own.id,
        role: role(node),
        term: node.term(),
        leader: node.leader(),
        commit,
        floor: node.floor(),
        applied,
        last,
        // raft-rs answers 0 for an index that the log does not have.
        last_term: Term(node.raw.raft.raft_log.term(last.0).unwrap_or(0)),
        first,
        snapshot,
        formed: membership.formed,
        level: membership.level,
        next_level_in_ticks: next_level_in_ticks(node),
        configuration_index: membership.configuration_index,
        durable_configuration_index: node.durability.durable_configuration(),
        conf_state: node.conf_state().clone(),
        members: members(node),
        roster: membership.roster_entries(),
        tombstones: membership.tombstones.iter().copied().collect(),
        arbiters: membership.arbiters.iter().copied().collect(),
        metadata: membership.metadata.clone(),
        leaderless_ticks: node.elections.leaderless_ticks(),
        campaigns: node.elections.campaigns(),
        leader_changes: node.elections.leader_changes(),
        refused_messages: node.peers.refused_messages(),
        pending_proposals: node.proposals.len(),
        pending_reads: node.reads.len(),
        removal_settled: node.is_leader() && node.is_settled(),
        draining: node.elections.is_draining(),
        shortage: node.space.shortage(),
        stall: node.stall(),
        awaited_value: node.waits.index(),
        needs_full_disk: node.is_leader() && !node.has_room(),
        memory_pressure: node.memory_pressure(),
        removed: node.members.is_removed(),
    }
}

/// Ticks until this member raises the cluster's feature level, if it leads.
fn next_level_in_ticks(node: &Node) -> Option<u64> {
    let due = node.peers.next_level_in(node.elections.now(), node.config.raise_level_after_ticks);
    due.filter(|_| node.is_leader())
}

/// The first index of the log, the snapshot's, the published, the committed and the last index.
pub(super) fn indexes(node: &Node) -> (Index, Index, Index, Index, Index) {
    let (log, store) = (&node.raw.raft.raft_log, node.raw.store());
    let snapshot = store.snapshot_header().map_or(Index(0), |header| header.index);
    (store.first(), snapshot, node.applying.applied(), Index(log.committed), Index(log.last_index()))
}

fn role(node: &Node) -> Role {
    match node.raw.raft.state {
        StateRole::Leader => Role::Leader,
        StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
        StateRole::Follower if node.conf_state().learners.contains(&node.config.own.id) => Role::Learner,
        StateRole::Follower => Role::Follower,
    }
}

fn members(node: &Node) -> Vec<MemberStatus> {
    let conf = node.conf_state();
    let members = node.membership().routes.values().map(|route| MemberStatus {
        voter: conf.is_voter(route.id),
        learner: conf.learners.contains(&route.id) || conf.learners_next.contains(&route.id),
        arbiter: node.is_arbiter(route.id),
        progress: progress(node, route.id),
        route: route.clone(),
    });
    members.collect()
}

fn progress(node: &Node, id: MemberId) -> Option<ProgressStatus> {
    if !node.is_leader() {
        return None;
    }
    let progress = node.raw.raft.prs().get(id.0)?;
    let heard = || node.peers.silent_ticks(node.elections.now()).find(|(heard, _)| *heard == id);
    let report = node.report_of(id);
    Some(ProgressStatus {
        matched: Index(progress.matched),
        committed: Index(progress.committed_index),
        last_contact_ticks: if id == node.config.own.id { Some(0) } else { heard().map(|(_, ticks)| ticks) },
        configuration_index: report.configuration,
        disk_full: report.disk_full,
        draining: report.draining,
        replica: node.replica_of(id),
    })
}

//! `Admin.Status`: everything that a member knows of itself and of the others, in every phase.

use std::collections::BTreeMap;
use std::time::Duration;

use outrigger_core::log::ConfState;
use outrigger_core::status::{MemberStatus, NodeStatus, Role};
use outrigger_core::types::Index;
use outrigger_proto::v1;
use outrigger_shell::retired::Previous;
use outrigger_storage::identity::FaultKind;

use crate::api::{Identity, alarms};
use crate::handle::process_state::{Phase, ProcessHandle, ProcessState};
use crate::metrics::{Metrics, PeerFailures};
use crate::runtime::app_replay;

pub(crate) async fn response(
    member: &ProcessHandle,
    identity: &Identity,
    metrics: &Metrics,
) -> v1::StatusResponse {
    let mut response = of_process(identity, &member.standing());
    response.wal_bytes = metrics.wal_bytes();
    response.client_tls = metrics.client_tls().status();
    response.watchers = metrics.watches().watchers();
    if let Some(node) = member.node() {
        let status = node.status();
        if let Some(published) = node.summary() {
            response.revision = published.revision.0;
            response.db_size_bytes = i64::try_from(published.size_bytes).unwrap_or(i64::MAX);
            response.keyspace_memory_bytes = published.memory_bytes;
            (response.keys, response.leases) = (published.keys as u64, published.leases as u64);
        }
        response.integrity = Some(super::integrity::status(&node));
        response.archive = node.archive().and_then(|source| source.report.get());
        response.ancestry =
            status.metadata.get(outrigger_proto::ancestry::METADATA_KEY).cloned().unwrap_or_default();
        response.migration_problem = super::migration::problem(&status);
        let changed_result = app_replay::recorded(&status).unwrap_or_default();
        let application = metrics.application().status(&node.app_log().borrow());
        response.application =
            application.map(|application| v1::ApplicationStatus { changed_result, ..application });
        let failures = status.members.iter().map(|member| member.route.id);
        let failures = failures.map(|id| (id.0, metrics.peer_failures(id))).collect();
        of_node(&mut response, identity, &status, &failures);
        if let Some(progress) = metrics.snapshot_progress() {
            response.waiting_for = progress;
        }
        response.writes_refused = alarms::writes_refused(&node).await.unwrap_or_default().to_owned();
    }
    response
}

fn of_process(identity: &Identity, standing: &ProcessState) -> v1::StatusResponse {
    v1::StatusResponse {
        phase: phase(standing.phase).into(),
        cluster_id: standing.cluster.0,
        member_id: standing.member.0,
        name: identity.name.clone(),
        version: identity.version.clone(),
        abandoned: standing.abandoned.iter().map(|id| id.0).collect(),
        waiting_for: standing.waiting_for.clone(),
        fault: standing.fault.clone(),
        fault_kind: fault_kind(standing.fault_kind).into(),
        boot_nonce: standing.boot_nonce,
        address: identity.peer_address.clone(),
        quota_bytes: identity.quota_bytes,
        staged: standing.staged.clone().map(super::convert::staged),
        is_staged_migration: standing.staged.is_some() && standing.migration.is_some(),
        previous: standing.previous.as_ref().map(previous),
        limits: Some(identity.limits),
        excluded_keys: standing.excluded_keys,
        ..v1::StatusResponse::default()
    }
}

fn previous(previous: &Previous) -> v1::Previous {
    let cluster_id = previous.cluster.0;
    match &previous.data {
        Ok(survivor) => v1::Previous {
            cluster_id,
            problem: String::new(),
            member_id: survivor.member.0,
            last_term: survivor.last_term.0,
            last_index: survivor.last_index.0,
            commit_index: survivor.commit.0,
            revision: survivor.revision.0,
            conf_state: Some(conf_state(&survivor.conf_state)),
            halted: survivor.has_halted,
        },
        Err(problem) => v1::Previous { cluster_id, problem: problem.clone(), ..v1::Previous::default() },
    }
}

fn conf_state(conf_state: &ConfState) -> v1::ConfState {
    v1::ConfState {
        voters: ids(&conf_state.voters),
        learners: ids(&conf_state.learners),
        voters_outgoing: ids(&conf_state.voters_outgoing),
        learners_next: ids(&conf_state.learners_next),
    }
}

/// Adds the fields that only a running node has.
fn of_node(
    response: &mut v1::StatusResponse,
    identity: &Identity,
    status: &NodeStatus,
    failures: &BTreeMap<u64, PeerFailures>,
) {
    response.role = role(status.role).into();
    response.term = status.term.0;
    response.leader_id = status.leader.map_or(0, |id| id.0);
    response.commit_index = status.commit.0;
    response.applied_index = status.applied.0;
    response.last_index = status.last.0;
    response.last_term = status.last_term.0;
    response.formed = status.formed;
    response.level = status.level.0;
    response.next_level_in_ms = status.next_level_in_ticks.map(|ticks| identity.ticks_to_ms(ticks));
    response.configuration_index = status.configuration_index.0;
    response.conf_state = Some(conf_state(&status.conf_state));
    let none = PeerFailures::default();
    response.members = status
        .members
        .iter()
        .map(|known| member(identity, status, known, failures.get(&known.route.id.0).unwrap_or(&none)))
        .collect();
    let roster = status.roster.iter();
    response.roster = roster
        .map(|entry| v1::RosterEntry { name: entry.name.clone(), learner: entry.role.is_learner() })
        .collect();
    response.tombstones = ids(&status.tombstones);
    response.first_index = status.first.0;
    response.snapshot_index = status.snapshot.0;
    response.leaderless_ms = signed(identity.ticks_to_ms(status.leaderless_ticks));
    response.durable_configuration_index = status.durable_configuration_index.0;
    response.draining = status.draining;
    response.disk_full = status.shortage.disk;
    response.configurations = configurations(status);
}

fn member(
    identity: &Identity,
    status: &NodeStatus,
    known: &MemberStatus,
    failures: &PeerFailures,
) -> v1::Member {
    let route = &known.route;
    let own = route.id == status.member;
    // For the leader itself, the match index is the end of its log, and the last contact is now.
    let leads = status.role == Role::Leader;
    let progress = known.progress;
    let matched =
        if own && leads { status.last.0 } else { progress.map_or(0, |progress| progress.matched.0) };
    let contact_ticks = if own && leads { Some(0) } else { progress.and_then(|it| it.last_contact_ticks) };
    let (last_send_error, age) = failures.last.clone().unwrap_or((String::new(), Duration::ZERO));
    v1::Member {
        id: route.id.0,
        name: route.name.clone(),
        address: route.address.clone(),
        voter: known.voter,
        learner: known.learner,
        version: route.version.clone(),
        client_url: route.client_url.clone(),
        level: route.level.0,
        match_index: matched,
        lag: if leads { status.lag(Index(matched)) } else { 0 },
        last_contact_ms: contact_ticks.map_or(-1, |ticks| signed(identity.ticks_to_ms(ticks))),
        active: contact_ticks.is_some_and(|ticks| ticks <= u64::from(identity.election_ticks)),
        send_failures: failures.count,
        last_send_error,
        last_send_error_ms_ago: i64::try_from(age.as_millis()).unwrap_or(i64::MAX),
    }
}

/// The configuration that each member has applied, as far as the leader knows; empty on other members.
fn configurations(status: &NodeStatus) -> Vec<v1::MemberConfiguration> {
    if status.role != Role::Leader {
        return Vec::new();
    }
    let reported = status.members.iter().filter_map(|member| {
        let index = if member.route.id == status.member {
            status.configuration_index
        } else {
            member.progress?.configuration_index
        };
        Some(v1::MemberConfiguration { member_id: member.route.id.0, configuration_index: index.0 })
    });
    reported.collect()
}

pub(crate) fn phase(phase: Phase) -> v1::Phase {
    match phase {
        Phase::Empty => v1::Phase::Empty,
        Phase::Joining => v1::Phase::Joining,
        Phase::Member => v1::Phase::Member,
        Phase::Removed => v1::Phase::Removed,
        Phase::Faulted => v1::Phase::Faulted,
    }
}

fn fault_kind(kind: Option<FaultKind>) -> v1::FaultKind {
    match kind {
        None => v1::FaultKind::Unspecified,
        Some(FaultKind::Damaged) => v1::FaultKind::Damaged,
        Some(FaultKind::Identity) => v1::FaultKind::Identity,
        Some(FaultKind::RolledBack) => v1::FaultKind::RolledBack,
        Some(FaultKind::Diverged) => v1::FaultKind::Diverged,
        Some(FaultKind::Undecodable) => v1::FaultKind::Undecodable,
    }
}

pub(crate) fn role(role: Role) -> v1::Role {
    match role {
        Role::Follower => v1::Role::Follower,
        Role::Candidate => v1::Role::Candidate,
        Role::Leader => v1::Role::Leader,
        Role::Learner => v1::Role::Learner,
    }
}

fn ids(members: &[outrigger_core::types::MemberId]) -> Vec<u64> {
    members.iter().map(|id| id.0).collect()
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

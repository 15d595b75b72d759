//! From the wire's `StatusResponse` to a [`Report`].
//!
//! A member's answer is untrusted input: ids of 0, unknown enum numbers and another pod's name are handled here, and nowhere else.

use std::time::Duration;

use outrigger_proto::v1;
use outrigger_proto::v1::application_status::State;

use super::facts::{
    Application, Archive, Configuration, Divergence, FaultKind, Integrity, MemberPhase, NextVersion, Peer,
    Progress, RaftRole, Report, Roster, RosterRole, Scrub, Side, Staged, StateMachine,
};
use super::ids::{ClusterId, ConfigurationIndex, Index, MemberId, Sha256, Term};
use super::recovery::{Previous, Survivor};

/// Why an answer is not believed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unbelievable {
    /// Another member answers at this address.
    #[error("{found:?} responded instead of {expected:?}: the address was reassigned to another pod")]
    OtherName {
        /// Who should have answered.
        expected: String,
        /// Who answered.
        found: String,
    },
    /// The answer has no member id.
    #[error("{name} responded without a member id: it has not opened its data directory yet")]
    NoMemberId {
        /// Who answered.
        name: String,
    },
    /// The answer has a phase that this version does not know.
    #[error(
        "{name} (version {version}) responded with phase {phase}, which this version does not know: upgrade the operator first"
    )]
    UnknownPhase {
        /// Who answered.
        name: String,
        /// Its version.
        version: String,
        /// The unknown number.
        phase: i32,
    },
}

/// Reads the answer of the pod `expected`.
///
/// # Errors
/// The answer is another pod's, or cannot be understood: the pod then counts as silent.
pub fn read(expected: &str, status: v1::StatusResponse) -> Result<Report, Unbelievable> {
    if status.name != expected {
        return Err(Unbelievable::OtherName { expected: expected.to_owned(), found: status.name });
    }
    let Some(member) = MemberId::from_wire(status.member_id) else {
        return Err(Unbelievable::NoMemberId { name: status.name });
    };
    let phase = match v1::Phase::try_from(status.phase) {
        Ok(v1::Phase::Empty) => MemberPhase::Empty,
        Ok(v1::Phase::Joining) => MemberPhase::Joining,
        Ok(v1::Phase::Member) => MemberPhase::Member,
        Ok(v1::Phase::Removed) => MemberPhase::Removed,
        Ok(v1::Phase::Faulted) => MemberPhase::Faulted,
        Ok(v1::Phase::Unspecified) | Err(_) => {
            return Err(Unbelievable::UnknownPhase {
                name: status.name,
                version: status.version,
                phase: status.phase,
            });
        }
    };
    let role = match v1::Role::try_from(status.role) {
        Ok(v1::Role::Follower) => RaftRole::Follower,
        Ok(v1::Role::Candidate) => RaftRole::Candidate,
        Ok(v1::Role::Leader) => RaftRole::Leader,
        Ok(v1::Role::Learner) => RaftRole::Learner,
        Ok(v1::Role::Unspecified) | Err(_) => RaftRole::None,
    };
    let leads = role == RaftRole::Leader;
    Ok(Report {
        phase,
        cluster: ClusterId::from_wire(status.cluster_id),
        member,
        address: status.address,
        version: status.version,
        role,
        term: Term(status.term),
        leader: MemberId::from_wire(status.leader_id),
        commit: Index(status.commit_index),
        applied: Index(status.applied_index),
        formed: status.formed,
        level: status.level,
        configuration_index: ConfigurationIndex(status.configuration_index),
        durable_configuration_index: ConfigurationIndex(status.durable_configuration_index),
        configuration: status.conf_state.map(configuration).unwrap_or_default(),
        peers: status.members.into_iter().filter_map(|member| peer(member, leads)).collect(),
        roster: status.roster.into_iter().map(roster_entry).collect(),
        abandoned: status.abandoned.into_iter().filter_map(ClusterId::from_wire).collect(),
        draining: status.draining,
        writes_refused: status.writes_refused,
        disk_full: status.disk_full,
        integrity: status.integrity.map(integrity),
        space: (u64::try_from(status.db_size_bytes).unwrap_or(0), status.quota_bytes),
        keyspace_memory_bytes: status.keyspace_memory_bytes,
        application_failure: status.application.as_ref().map(application_failure).unwrap_or_default(),
        divergence: status.application.as_ref().and_then(|found| found.divergence.as_ref()).map(divergence),
        application: status.application.map(application),
        waiting_for: status.waiting_for,
        fault: status.fault,
        fault_kind: fault_kind(status.fault_kind),
        tls_problem: status.client_tls.map(|tls| tls.problem).unwrap_or_default(),
        staged: status.staged.and_then(staged),
        previous: status.previous.and_then(previous),
        archive: status.archive.as_ref().map(archive),
        migration_problem: outrigger_text::printable(&status.migration_problem),
        excluded_keys: status.excluded_keys,
    })
}

fn archive(status: &v1::ArchiveStatus) -> Archive {
    Archive {
        window_start: status.window_start_millis,
        window_end: status.window_end_millis,
        revision: status.revision,
        lag: Duration::from_millis(status.lag_millis),
        needs_base: status.needs_base,
        gap_after: status.gap_after_millis,
        problem: outrigger_text::printable(&status.problem),
        restore_problem: outrigger_text::printable(&status.restore_problem),
    }
}

fn integrity(status: v1::IntegrityStatus) -> Integrity {
    Integrity {
        damaged_files: status.damaged_files,
        awaited_value: status.awaited_value_index.map(Index),
        lost_keys: status.lost_keys,
        failing_for: status.failing_for_ms.map(Duration::from_millis),
        is_scrubbing: status.scrub_requested > status.scrub_served,
        last_scrub: status.last_scrub.map(|scrub| Scrub {
            started_ago: Duration::from_millis(scrub.ended_ms_ago.saturating_add(scrub.duration_ms)),
            ended_ago: Duration::from_millis(scrub.ended_ms_ago),
        }),
    }
}

fn fault_kind(kind: i32) -> FaultKind {
    match v1::FaultKind::try_from(kind) {
        Ok(v1::FaultKind::Damaged) => FaultKind::Damaged,
        Ok(v1::FaultKind::Identity) => FaultKind::Identity,
        Ok(v1::FaultKind::RolledBack) => FaultKind::RolledBack,
        Ok(v1::FaultKind::Diverged) => FaultKind::Diverged,
        Ok(v1::FaultKind::Undecodable) => FaultKind::Undecodable,
        // A newer sidecar may name an unknown kind, which does not prove that the volume is worthless.
        Ok(v1::FaultKind::Unspecified) | Err(_) => FaultKind::Unknown,
    }
}

fn previous(previous: v1::Previous) -> Option<Previous> {
    let data = match MemberId::from_wire(previous.member_id) {
        Some(member) => Ok(Survivor {
            member,
            last: (Term(previous.last_term), Index(previous.last_index)),
            commit: Index(previous.commit_index),
            revision: previous.revision,
            configuration: previous.conf_state.map(configuration).unwrap_or_default(),
            has_halted: previous.halted,
        }),
        None => Err(previous.problem),
    };
    Some(Previous { cluster: ClusterId::from_wire(previous.cluster_id)?, data })
}

fn divergence(found: &v1::Divergence) -> Divergence {
    let side = match found.side() {
        v1::divergence::Side::Majority => Side::Majority,
        v1::divergence::Side::Minority => Side::Minority,
        v1::divergence::Side::Undecided | v1::divergence::Side::Unspecified => Side::Undecided,
    };
    Divergence { command: found.command, is_in_state: found.in_state, peers: found.peers.clone(), side }
}

fn application_failure(status: &v1::ApplicationStatus) -> String {
    // Only the member knows which version the replica would need: it may be that of the saved state.
    if status.state() == State::UnsupportedVersion { status.message.clone() } else { status.failure.clone() }
}

fn application(status: v1::ApplicationStatus) -> StateMachine {
    let state = match status.state() {
        State::Unspecified | State::Live => Application::Well,
        State::Loading | State::CatchingUp => Application::Behind,
        State::NotSaved => Application::NotSaved,
        State::Absent => Application::Absent,
        State::Hung => Application::Hung(status.next),
        State::Crashing => Application::Crashing(status.next),
        State::UnsupportedVersion => Application::UnsupportedVersion,
    };
    StateMachine {
        state,
        position: status.position,
        last_command: status.last_command,
        lag_seconds: status.lag_ms / 1000,
        version: status.version,
        supported: status.supported.map(|range| range.min..=range.max),
        next_version: status
            .next_version
            .map(|next| NextVersion { version: next.version, message: next.message }),
        changed_result: status.changed_result,
    }
}

/// A digest of another length is none: the file then counts as missing, and is staged anew.
fn staged(staged: v1::Staged) -> Option<Staged> {
    let v1::Staged { sha256, source, bytes, keys, revision } = staged;
    let sha256 = Sha256(sha256.as_ref().try_into().ok()?);
    Some(Staged { sha256, source, bytes, keys, revision })
}

/// A roster as the wire carries it.
#[must_use]
pub fn roster_to_wire(roster: &Roster) -> Vec<v1::RosterEntry> {
    roster
        .iter()
        .map(|(name, role)| v1::RosterEntry { name: name.clone(), learner: *role == RosterRole::Learner })
        .collect()
}

fn roster_entry(entry: v1::RosterEntry) -> (String, RosterRole) {
    let v1::RosterEntry { name, learner } = entry;
    (name, if learner { RosterRole::Learner } else { RosterRole::Voter })
}

fn configuration(state: v1::ConfState) -> Configuration {
    let v1::ConfState { voters, learners, voters_outgoing, learners_next } = state;
    let set = |ids: Vec<u64>| ids.into_iter().filter_map(MemberId::from_wire).collect();
    Configuration {
        voters: set(voters),
        learners: set(learners),
        voters_outgoing: set(voters_outgoing),
        learners_next: set(learners_next),
    }
}

fn peer(member: v1::Member, leads: bool) -> Option<Peer> {
    Some(Peer {
        id: MemberId::from_wire(member.id)?,
        name: member.name,
        address: member.address,
        progress: leads.then(|| Progress {
            matched: Index(member.match_index),
            lag: member.lag,
            last_contact: u64::try_from(member.last_contact_ms).ok().map(Duration::from_millis),
            active: member.active,
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status() -> v1::StatusResponse {
        v1::StatusResponse {
            phase: v1::Phase::Member.into(),
            name: "orders-0".to_owned(),
            member_id: 7,
            ..v1::StatusResponse::default()
        }
    }

    #[test]
    fn an_answer_under_another_name_is_not_believed() {
        let error = read("orders-1", status()).unwrap_err();
        assert!(error.to_string().contains("\"orders-0\" responded instead of \"orders-1\""), "{error}");
    }

    #[test]
    fn an_answer_without_an_id_or_with_an_unknown_phase_is_not_believed() {
        let mut without = status();
        without.member_id = 0;
        assert!(matches!(read("orders-0", without), Err(Unbelievable::NoMemberId { .. })));
        for phase in [0, 99] {
            let mut unknown = status();
            unknown.phase = phase;
            assert!(matches!(read("orders-0", unknown), Err(Unbelievable::UnknownPhase { .. })));
        }
    }

    #[test]
    fn progress_is_taken_from_a_leader_only() {
        let member = v1::Member {
            id: 8,
            name: "orders-1".into(),
            match_index: 95,
            lag: 5,
            last_contact_ms: 20,
            active: true,
            ..v1::Member::default()
        };
        let mut follower = status();
        follower.role = v1::Role::Follower.into();
        follower.members = vec![member.clone()];
        let mut leader = follower.clone();
        leader.role = v1::Role::Leader.into();
        let never = v1::Member { id: 9, match_index: 0, last_contact_ms: -1, active: false, ..member };
        leader.members.push(never);
        assert_eq!(read("orders-0", follower).unwrap().peers[0].progress, None);
        let seen = read("orders-0", leader).unwrap().peers;
        let heard = Some(Duration::from_millis(20));
        let followed = Progress { matched: Index(95), lag: 5, last_contact: heard, active: true };
        assert_eq!(seen[0].progress, Some(followed));
        let unheard = Progress { matched: Index(0), last_contact: None, active: false, ..followed };
        assert_eq!(seen[1].progress, Some(unheard));
    }
}

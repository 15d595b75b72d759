//! The status row of each pod: its member's role, health and lag, and what is wrong with it.

use super::{Context, app_version};
use crate::cluster::facts::{Answer, Application, Facts, MemberPhase, RaftRole, Report, Side};
use crate::cluster::ids::PodId;
use crate::cluster::standing::{CAUGHT_UP_ENTRIES, Standing};
use crate::crd::{ApplicationState, Health, Lag, LeaderStatus, MemberRole, MemberStatus};

/// A lag of more entries than this is called large.
const LARGE_LAG_ENTRIES: u64 = 4_096;

pub(super) fn leader(facts: &Facts, leader: &Report, context: Context<'_>) -> LeaderStatus {
    let id = leader.member.to_string();
    let term = i64::try_from(leader.term.0).unwrap_or(i64::MAX);
    let name = facts.reports().find(|(_, report)| report.member == leader.member);
    let before = context.previous.leader.as_ref().filter(|before| before.id == id && before.term == term);
    LeaderStatus {
        name: name.map(|(pod, _)| facts.name.pod(pod)).unwrap_or_default(),
        since: before.and_then(|before| before.since.clone()).or_else(|| Some(context.now.clone())),
        id,
        term,
    }
}

pub(super) fn member(facts: &Facts, pod: PodId, leader: Option<&Report>) -> MemberStatus {
    let name = facts.name.pod(pod);
    let Some(report) = facts.report(pod) else {
        let message = facts.pods.get(&pod).and_then(|fact| match &fact.answer {
            Answer::Silent(why) => Some(why.clone()),
            Answer::Report(_) => None,
        });
        let (role, health, lag) = (MemberRole::Unknown, Health::Silent, Lag::Unknown);
        return MemberStatus {
            name,
            id: None,
            role,
            health,
            lag,
            application: None,
            supported_versions: None,
            version: None,
            message,
        };
    };
    let standing = Standing::of(facts, pod, leader);
    MemberStatus {
        name,
        // If the member cannot read its identity, it reports a random id that changes with each start.
        id: (report.phase != MemberPhase::Faulted || report.cluster.is_some())
            .then(|| report.member.to_string()),
        role: role(report, leader),
        health: health(report, standing, leader),
        lag: lag(report, standing, leader),
        application: report.replica().map(application),
        supported_versions: app_version::supported(report, leader),
        version: Some(report.version.clone()).filter(|version| !version.is_empty()),
        message: message(report, standing),
    }
}

fn role(report: &Report, leader: Option<&Report>) -> MemberRole {
    match report.phase {
        MemberPhase::Empty | MemberPhase::Joining | MemberPhase::Removed | MemberPhase::Faulted => {
            MemberRole::None
        }
        MemberPhase::Member => match report.role {
            // It leads in an older term, and has not heard of the newer one yet.
            RaftRole::Leader if leader.is_some_and(|leader| leader.member != report.member) => {
                MemberRole::Follower
            }
            RaftRole::Leader => MemberRole::Leader,
            RaftRole::Follower => MemberRole::Follower,
            RaftRole::Candidate => MemberRole::Candidate,
            RaftRole::Learner => MemberRole::Learner,
            RaftRole::None => MemberRole::None,
        },
    }
}

fn health(report: &Report, standing: Standing, leader: Option<&Report>) -> Health {
    // A member that is starting or joining is expected to be out of step: it is shown as catching up.
    let votes = leader.is_some_and(|leader| leader.configuration.voters.contains(&report.member));
    let expected = votes && report.waiting_for.is_empty();
    match report.phase {
        MemberPhase::Empty | MemberPhase::Joining => Health::Waiting,
        MemberPhase::Removed => Health::Removed,
        MemberPhase::Faulted => Health::Faulted,
        MemberPhase::Member => match standing {
            Standing::InStep if report.draining => Health::Draining,
            Standing::InStep => Health::Ready,
            Standing::Unmatched | Standing::Unheard | Standing::Stuck if expected => Health::OutOfStep,
            Standing::Silent
            | Standing::Faulted
            | Standing::Outside
            | Standing::Leaderless
            | Standing::Unmatched
            | Standing::Unheard
            | Standing::Stuck
            | Standing::Behind => Health::CatchingUp,
        },
    }
}

fn lag(report: &Report, standing: Standing, leader: Option<&Report>) -> Lag {
    let Some(leader) = leader.filter(|_| report.phase == MemberPhase::Member) else { return Lag::Unknown };
    let seen = leader.peers.iter().find(|peer| peer.id == report.member).and_then(|peer| peer.progress);
    let applied_behind = leader.commit.0.saturating_sub(report.applied.0);
    let entries = applied_behind.max(seen.map_or(0, |seen| seen.lag));
    match standing {
        // It is unknown how much of its log matches the leader's.
        Standing::Unmatched => Lag::Unknown,
        Standing::Stuck => lag_bucket(entries.max(CAUGHT_UP_ENTRIES + 1)),
        Standing::InStep
        | Standing::Silent
        | Standing::Faulted
        | Standing::Outside
        | Standing::Leaderless
        | Standing::Unheard
        | Standing::Behind => lag_bucket(entries),
    }
}

fn application(application: Application) -> ApplicationState {
    match application {
        Application::Well => ApplicationState::Live,
        Application::Behind => ApplicationState::CatchingUp,
        Application::NotSaved => ApplicationState::NotSaved,
        Application::Absent => ApplicationState::Absent,
        Application::Hung(_) => ApplicationState::Hung,
        Application::Crashing(_) => ApplicationState::Crashing,
        Application::UnsupportedVersion => ApplicationState::UnsupportedVersion,
    }
}

/// How many applications are up to date; nothing if no member has one.
pub(super) fn ready_applications(members: &[MemberStatus]) -> Option<usize> {
    let mut applications = members.iter().filter_map(|member| member.application).peekable();
    applications.peek()?;
    Some(applications.filter(|application| *application == ApplicationState::Live).count())
}

/// The member's own message or, without one, what its leader reports of it; then whether it is drained.
fn message(report: &Report, standing: Standing) -> Option<String> {
    let own = if report.fault.is_empty() { &report.waiting_for } else { &report.fault };
    let seen = match standing {
        Standing::Unmatched | Standing::Unheard | Standing::Stuck if own.is_empty() => standing.to_string(),
        Standing::InStep
        | Standing::Silent
        | Standing::Faulted
        | Standing::Outside
        | Standing::Leaderless
        | Standing::Unmatched
        | Standing::Unheard
        | Standing::Stuck
        | Standing::Behind => String::new(),
    };
    let drained = if report.draining { "drained: never campaigns again in this run" } else { "" };
    let diverged = report.divergence.as_ref().filter(|found| found.side != Side::Majority);
    let diverged = diverged.map(|found| format!("its state machine diverged at command {}", found.command));
    // In steps, because each change is a write to the API server.
    let lag = report.application.as_ref().map_or(0, |machine| machine.lag_seconds);
    let lag = [3600, 600, 120, 30, 10, 3].into_iter().find(|step| lag >= *step);
    let behind =
        lag.map(|seconds| format!("its state machine is over {seconds} s behind")).unwrap_or_default();
    let texts = [own.as_str(), seen.as_str(), diverged.as_deref().unwrap_or_default(), &behind, drained];
    let said: Vec<&str> = texts.into_iter().filter(|text| !text.is_empty()).collect();
    (!said.is_empty()).then(|| said.join("; "))
}

/// The lag as a bucket.
fn lag_bucket(entries: u64) -> Lag {
    if entries <= CAUGHT_UP_ENTRIES {
        Lag::None
    } else if entries <= LARGE_LAG_ENTRIES {
        Lag::Small
    } else {
        Lag::Large
    }
}
/// The versions of the members that answer, sorted as text; `None` while no member answers.
pub(super) fn versions(members: &[MemberStatus]) -> Option<String> {
    let mut versions: Vec<&str> = members.iter().filter_map(|member| member.version.as_deref()).collect();
    versions.sort_unstable();
    versions.dedup();
    (!versions.is_empty()).then(|| versions.join(", "))
}

//! The conditions: what machines wait on.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use outrigger_plan::outage::{NO_LEADER_AFTER, has_lost_leader};

use super::counts::Counts;
use super::quorum::Quorum;
use super::{Context, Findings, Severity, integrity, text};
use crate::cluster::facts::{Application, Facts, RosterRole};
use crate::cluster::founding::Founding;
use crate::cluster::plan::{Decision, Step, Wait, plan};
use crate::crd::RaftClusterStatus;
use crate::crd::conditions::{self, Reason, Verdict, WaitReason};

/// The condition `Diverged`, whatever else is decided or waited for, because it must not be overlooked.
pub(super) fn diverged(facts: &Facts) -> Option<Verdict> {
    let (pod, report) = facts.diverged(RosterRole::Voter).or(facts.diverged(RosterRole::Learner))?;
    let said = format!(
        "{} may have the only copy of acknowledged writes; save it before anything is deleted: {}",
        facts.name.pod(pod),
        report.fault
    );
    Some(Verdict::yes(Reason::Wait(WaitReason::Diverged), said))
}

/// The condition `VolumesTerminating`: nothing shows otherwise that a healthy cluster loses its data with its pods.
pub(super) fn volumes_terminating(facts: &Facts) -> Option<Verdict> {
    let pods = facts.terminating_volumes();
    (!pods.is_empty())
        .then(|| Verdict::yes(Reason::ClaimsDeleted, Wait::VolumesTerminating { pods }.to_string()))
}

/// Percentage of the quota from which space is low.
const LOW: u64 = 80;
/// Below this it no longer is.
const ENOUGH: u64 = 75;

/// Sets the condition `SpaceLow`: for full disks, or else for memory, or else for the quota.
pub(super) fn space_low(
    findings: &mut Findings,
    facts: &Facts,
    counts: &Counts<'_>,
    previous: &RaftClusterStatus,
) {
    let full: Vec<_> = facts.all_reports().filter(|(_, report)| report.disk_full).collect();
    let verdict = if full.is_empty() {
        if let Some(verdict) = memory_low(facts) {
            return findings.set(conditions::SPACE_LOW, Some(verdict));
        }
        // Without a leader nobody knows how much is used, and the condition stays as it was.
        let Some(space) = counts.leader.map(|leader| leader.space).filter(|(_, quota)| *quota > 0) else {
            return;
        };
        let found = previous.conditions.iter().find(|condition| condition.type_ == conditions::SPACE_LOW);
        quota_low(space, found.is_some_and(|condition| condition.reason == Reason::QuotaNearlyUsed.as_str()))
    } else {
        let pods: Vec<_> = full.into_iter().map(|(pod, _)| pod).collect();
        let said = format!(
            "the disk is full in {}: writes continue while a majority of the members has free space; raise spec.storage.size, or free space",
            pods.join(", ")
        );
        Some(Verdict::yes(Reason::DiskFull, said))
    };
    findings.set(conditions::SPACE_LOW, verdict);
}

/// A follower reports its own lack of memory, and the leader that of any member.
fn memory_low(facts: &Facts) -> Option<Verdict> {
    let low = facts
        .all_reports()
        .filter(|(_, report)| report.writes_refused == outrigger_settings::memory::LOW_MEMORY);
    let pods: Vec<_> = low.map(|(pod, _)| pod).collect();
    let message = format!(
        "keys and history fill a member's memory limit, so writes are refused (reported by {}); raise \
         spec.sidecar.resources.limits.memory, or delete keys in batches and compact",
        pods.join(", ")
    );
    (!pods.is_empty()).then(|| Verdict::yes(Reason::MemoryLow, message))
}

fn quota_low((used, quota): (u64, u64), was_low: bool) -> Option<Verdict> {
    let percent = used.saturating_mul(100) / quota;
    if percent < if was_low { ENOUGH } else { LOW } {
        return None;
    }
    // Rounded, so that the status does not change with each write.
    let said = format!(
        "keys and history take more than {} % of spec.consensus.quota ({} MiB): once it is used up, writes are refused; delete keys, keep less \
         history (spec.consensus.compaction), or raise it",
        percent / 5 * 5,
        quota >> 20
    );
    Some(Verdict::yes(Reason::QuotaNearlyUsed, said))
}

/// The condition `StateMachineNotReady`, which names the pods whose applications are not up to date.
pub(super) fn state_machines(facts: &Facts) -> Option<Verdict> {
    let unready = || {
        let all = facts.all_reports().filter(|(_, report)| report.formed);
        all.filter_map(|(pod, report)| Some((pod, report.replica()?)))
            .filter(|(_, found)| *found != Application::Well)
    };
    let worst = unready().map(|(_, found)| found).max()?;
    let reason = match worst {
        Application::Well => return None,
        Application::Behind => Reason::Behind,
        Application::NotSaved => Reason::StateNotSaved,
        Application::Absent => Reason::NotConnected,
        Application::Hung(_) => Reason::Hung,
        Application::Crashing(_) => Reason::Crashing,
        Application::UnsupportedVersion => Reason::UnsupportedVersion,
    };
    let said: Vec<_> = unready().map(|(pod, found)| format!("{pod} {found}")).collect();
    let mut parts = vec![format!("the application's state machine: {}", said.join(", "))];
    parts.extend(application_failures(facts));
    if let Application::Crashing(number @ 1..) = worst {
        let name = &facts.name;
        parts.push(format!(
            "deploy a version that can apply the command, or run `kubectl outrigger app show {name} {number}` and \
             `kubectl outrigger app skip {name} {number}`"
        ));
    }
    Some(Verdict::yes(reason, parts.join("; ")))
}

/// The first few distinct errors of the applications, each with the first pod that reports it.
fn application_failures(facts: &Facts) -> impl Iterator<Item = String> {
    const MAX_FAILURES: usize = 3;
    let mut seen = std::collections::BTreeSet::new();
    let reported = facts.all_reports().map(|(pod, report)| (pod, &report.application_failure));
    let distinct = reported.filter(move |(_, failure)| !failure.is_empty() && seen.insert(*failure));
    distinct.take(MAX_FAILURES).map(|(pod, failure)| format!("{pod}: {failure}"))
}

/// Whether a snapshot that could not be had is only asked for once more, by the same spec: until it is there, a person is still needed.
fn is_retried(decision: &Decision, context: Context<'_>) -> bool {
    let is_staging =
        matches!(decision, Decision::Act(Step::Stage { .. }) | Decision::Wait(Wait::Staging { .. }));
    let failed = Reason::Wait(WaitReason::RestoreFailed).as_str();
    let is_same = |condition: &Condition| {
        condition.type_ == conditions::STALLED
            && condition.status == "True"
            && condition.reason == failed
            && condition.observed_generation == context.generation
    };
    is_staging && context.previous.conditions.iter().any(is_same)
}

/// The condition `Degraded`, if clients of the leader Service cannot reach the application.
fn no_leader_endpoint(facts: &Facts, tolerance: &str) -> Option<Verdict> {
    (!facts.is_stopped() && has_lost_leader(facts)).then(|| {
        let seconds = NO_LEADER_AFTER.as_secs();
        let message = format!(
            "the leader Service has had no endpoint for over {seconds} s, see the condition LeaderServiceReady; {tolerance}"
        );
        Verdict::yes(Reason::NoLeaderEndpoint, message)
    })
}

/// The conditions that every status has, as the plan sees them.
pub(super) fn of_plan(
    findings: &mut Findings,
    facts: &Facts,
    decision: &Decision,
    counts: &Counts<'_>,
    context: Context<'_>,
) {
    let quorum = Quorum::of(facts, decision, counts, context);
    let said = text(decision);
    let reason = match decision {
        Decision::Settled => Reason::Settled,
        Decision::Act(_) => Reason::Changing,
        Decision::Wait(wait) => Reason::Wait(wait.into()),
    };
    let of_quorum = quorum.verdict(decision, counts);
    // The plan waits for a quorum whenever too few voters respond. Its message would announce an outage that is expected or unproven.
    let is_unconfirmed =
        quorum == Quorum::Unconfirmed && matches!(decision, Decision::Wait(Wait::QuorumSilent { .. }));
    let (reason, said) = match &of_quorum {
        Some(found) if quorum == Quorum::WakingUp || is_unconfirmed => (found.reason, found.message.clone()),
        Some(_) | None => (reason, said),
    };
    let paused = facts.paused;
    let would_settle = paused && plan(&Facts { paused: false, ..facts.clone() }) == Decision::Settled;
    let latched = matches!(facts.founding, Founding::Latched(_));
    let all_well = latched && counts.well > 0 && counts.well == counts.voters;
    let available = latched && counts.leader.is_some() && counts.well >= counts.quorum && counts.quorum > 0;
    let stalled = !is_unconfirmed && matches!(decision, Decision::Wait(wait) if wait.needs_a_person());
    let settled = matches!(decision, Decision::Settled | Decision::Wait(Wait::Hibernated));
    let verdict = |holds: bool, message: &str| Verdict { holds, reason, message: message.to_owned() };
    let degraded = latched && !all_well && counts.voters > 0;
    // Without a status, only the PVCs show that there is a cluster, and none of its members responds.
    let is_lost =
        quorum == Quorum::Lost || matches!(decision, Decision::Wait(Wait::VolumesCarryCluster { .. }));
    let tolerance = counts.in_words();
    let damage = integrity::verdict(facts)
        .map(|found| Verdict { message: format!("{}; {tolerance}", found.message), ..found });
    let rows = [
        (conditions::READY, verdict(settled || would_settle, &said)),
        (
            conditions::AVAILABLE,
            match counts.writes_refused() {
                Some(why) if available => Verdict::no(Reason::WritesRefused, why),
                _ => verdict(available, &tolerance),
            },
        ),
        (conditions::RECONCILING, verdict(!settled && !stalled && !paused, &said)),
        (conditions::STALLED, verdict(stalled, &said)),
        (
            conditions::DEGRADED,
            no_leader_endpoint(facts, &tolerance).or(damage).unwrap_or_else(|| verdict(degraded, &tolerance)),
        ),
        (conditions::QUORUM_LOST, of_quorum.unwrap_or_else(|| verdict(is_lost, &said))),
    ];
    let is_retried = is_retried(decision, context);
    for (kind, verdict) in rows {
        if !(is_retried && matches!(kind, conditions::STALLED | conditions::RECONCILING)) {
            findings.set(kind, Some(verdict));
        }
    }
    let severity = if stalled || is_retried { Severity::PlanStalled } else { Severity::Planned };
    findings.raise(severity, (!settled && !would_settle).then(|| verdict(false, &said)));
}

//! The steps of a recovery; [`crate::recovery`] describes its stages.
//!
//! A recovery deletes no volume. Pods that start during and after it rename the old data directory instead of running its member, so once
//! all earlier pods are gone, the old cluster cannot be reached through a Service.

mod check;
mod request;
mod status_lost;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use super::by_hand::ByHand;
use super::sizes;
use super::step::{Decision, RecoveryStep, Step};
use super::unsupported;
use super::wait::Wait;
use crate::facts::{Configuration, Facts, MemberPhase, Peer, Report, RosterRole};
use crate::founding::Permit;
use crate::ids::{ClusterId, MemberId, quorum};
use crate::recovery::{Record, Stage};

/// How long a pod that the recovery needs may be silent before a person is asked.
const PATIENCE: Duration = Duration::from_secs(180);

/// The next step of a recovery; `None` if none is requested or in progress, and the status was not lost.
pub(super) fn recover(facts: &Facts) -> Option<Decision> {
    if let Some(decision) = request::decide(facts) {
        return Some(decision);
    }
    let Some(record) = facts.recovery.active() else { return status_lost::adopt(facts) };
    if matches!(record.stage, Stage::Checking | Stage::Founding)
        && let Some(start) = sizes::start(facts, |pool| record.pods[pool])
    {
        return Some(start);
    }
    let stopped = |stage| stop(facts, record).unwrap_or_else(|| write(Record { stage, ..record.clone() }));
    Some(match (record.stage, &record.permit) {
        (Stage::Stopping, _) => stopped(Stage::Checking),
        (Stage::Canceling, _) => stopped(Stage::Canceled),
        (Stage::Founding, Some(permit)) => found(facts, record, permit),
        (Stage::Checking | Stage::Founding, _) => check::check(facts, record),
        (Stage::Complete | Stage::Canceled | Stage::Refused, _) => return None,
    })
}

/// The wait for a pod that cannot join the recovered cluster, because its old volume is kept on a lost node.
pub(super) fn kept_volume(facts: &Facts) -> Option<Decision> {
    facts.recovery.record.as_ref()?;
    let mut kept = facts.voter_pods().filter(|(pod, _)| facts.is_wanted(*pod) && facts.kept.contains(pod));
    let (pod, node) = kept.find_map(|(ordinal, pod)| Some((ordinal, pod.lost_node.as_ref()?)))?;
    let (pod, fault) = (facts.name.pod(pod), format!("needs {node}, which is gone or not ready"));
    Some(Decision::Wait(Wait::RepairByHand { pod, fault, why: ByHand::Kept }))
}

/// The record that starts over with new pods. A cluster that was permitted is retired too; it has never served.
fn restarted(record: &Record) -> Record {
    let mut retired = others_retired(record);
    retired.push(record.cluster);
    let message = String::new();
    Record { stage: Stage::Stopping, permit: None, retired, resumed: None, message, ..record.clone() }
}

fn canceled(record: &Record, why: &str) -> Record {
    let (retired, resumed) = (others_retired(record), Some(record.cluster));
    Record {
        stage: Stage::Canceling,
        permit: None,
        retired,
        resumed,
        message: why.to_owned(),
        ..record.clone()
    }
}

fn others_retired(record: &Record) -> Vec<ClusterId> {
    let earlier = record.retired.iter().copied().filter(|cluster| *cluster != record.cluster);
    earlier.chain(record.permit.as_ref().map(|permit| permit.cluster)).collect()
}

/// Whether these members can elect a leader. A joint configuration needs a majority of both halves.
fn is_quorum(configuration: &Configuration, members: &BTreeSet<MemberId>) -> bool {
    let is_majority =
        |voters: &BTreeSet<MemberId>| voters.intersection(members).count() >= quorum(voters.len());
    let Configuration { voters, voters_outgoing, .. } = configuration;
    is_majority(voters) && (voters_outgoing.is_empty() || is_majority(voters_outgoing))
}

/// Why stopping the pods would destroy data that the recovery needs, if it would.
fn deleted_volumes(facts: &Facts, record: &Record) -> Option<String> {
    let pods = facts.terminating_volumes().into_iter();
    let pods: Vec<String> = pods.filter(|pod| !record.lost.contains(pod)).collect();
    (record.backup.is_none() && !pods.is_empty()).then(|| {
        format!(
            "the PVCs of {} are terminating, so stopping the pods would delete their data: with spec.backup.to set, run \
             `kubectl outrigger backup {} --stale --wait`, then recover with --from-backup",
            pods.join(", "),
            facts.name
        )
    })
}

/// Whether the recovery excludes keys, and this sidecar is not known to be new enough for that. An old one would ignore the exclusions.
fn may_ignore_exclusions(record: &Record, report: &Report) -> bool {
    record.exclude.as_ref().is_some_and(|exclude| !exclude.is_empty()) && !unsupported::is_supported(report)
}

/// Why a sidecar whose version cannot be read is not trusted with exclusions.
fn unreadable_version(pod: &str, report: &Report) -> String {
    let (version, (major, minor)) = (&report.version, unsupported::OLDEST_SIDECAR);
    format!(
        "{pod} reports the version {version:?}, which cannot be read, and only {major}.{minor} or later can exclude keys: remove or \
         update spec.sidecar.image"
    )
}

/// The next step towards having no pods; `None` when there are none.
fn stop(facts: &Facts, record: &Record) -> Option<Decision> {
    if let Some(stop) = sizes::stop(facts, RosterRole::Voter) {
        return Some(deleted_volumes(facts, record).map_or(stop, blocked));
    }
    if let Some(stop) = sizes::stop(facts, RosterRole::Learner) {
        return Some(stop);
    }
    let (mut stopping, mut unreachable) = (Vec::new(), Vec::new());
    for (id, pod) in &facts.pods {
        let name = facts.name.pod(*id);
        match pod.lost_node {
            None => stopping.push(name),
            // The old cluster stays, so its members need not be fenced.
            Some(_) if record.stage == Stage::Canceling => {}
            // A terminating pod stays in EndpointSlices until its object is gone.
            Some(_) if record.lost.contains(&name) => {
                return Some(Decision::Act(Step::Recover(RecoveryStep::ForceDelete { pod: *id })));
            }
            Some(_) => unreachable.push(name),
        }
    }
    if !unreachable.is_empty() {
        let problem = format!("{} cannot be stopped, because the node is not ready", unreachable.join(", "));
        return Some(needs_consent(facts, &problem, &unreachable));
    }
    (!stopping.is_empty()).then(|| waiting(format!("waiting for {} to stop", stopping.join(", "))))
}

/// Has the permitted pod bootstrap a cluster with itself as the only voter. The others join it like new members.
fn found(facts: &Facts, record: &Record, permit: &Permit) -> Decision {
    let founder = facts.name.pod_id(&permit.founder).and_then(|pod| Some((pod, facts.report(pod)?)));
    let Some((pod, report)) = founder else {
        if facts.recovery.elapsed < PATIENCE {
            return waiting(format!("waiting for {} to respond", permit.founder));
        }
        let problem = format!("{} does not respond", permit.founder);
        return needs_consent(facts, &problem, std::slice::from_ref(&permit.founder));
    };
    if report.phase == MemberPhase::Faulted {
        let problem = format!("{} halted: {}", permit.founder, report.fault);
        return needs_consent(facts, &problem, std::slice::from_ref(&permit.founder));
    }
    if report.member == permit.founder_member && report.cluster == Some(permit.cluster) {
        if report.configuration.voters.is_empty() {
            return waiting(format!("{} is loading the new cluster's data", permit.founder));
        }
        let excluded = report.excluded_keys.map(|keys| format!("; excluded keys: {keys}"));
        let message = format!("{}{}", record.message, excluded.unwrap_or_default());
        return write(Record { stage: Stage::Complete, message, ..record.clone() });
    }
    let staged = report.staged.as_ref().filter(|staged| Some(staged.sha256) == permit.staged);
    let is_usable = report.member == permit.founder_member && !may_ignore_exclusions(record, report);
    let Some(staged) = staged.filter(|_| is_usable) else {
        // The volume was replaced or has lost the file, or the pod has an older image now.
        return write(restarted(record));
    };
    let (name, address) = (permit.founder.clone(), report.address.clone());
    Decision::Act(Step::Found {
        pod,
        permit: permit.clone(),
        roster: [(name.clone(), RosterRole::Voter)].into(),
        seeds: vec![Peer { id: report.member, name, address, progress: None }],
        revision_bump: record.revision - staged.revision,
        exclude: record.exclude.clone().unwrap_or_default(),
    })
}

fn write(record: Record) -> Decision {
    Decision::Act(Step::Recover(RecoveryStep::Record(Box::new(record))))
}

fn waiting(step: String) -> Decision {
    Decision::Wait(Wait::Recovering { step })
}

fn blocked(why: String) -> Decision {
    Decision::Wait(Wait::RecoveryBlocked { why })
}

fn needs_consent(facts: &Facts, problem: &str, pods: &[String]) -> Decision {
    blocked(format!(
        "{problem}. Fix this and the recovery continues, or go on without that data: `kubectl outrigger recover {} --lost {}`",
        facts.name,
        pods.join(",")
    ))
}

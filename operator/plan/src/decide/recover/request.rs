//! Accepts or refuses a request. Everything that can be checked while the old cluster runs is checked here, before any pod stops.

use super::{
    RecoveryStep, canceled, deleted_volumes, is_quorum, may_ignore_exclusions, restarted, unreadable_version,
    waiting, write,
};
use crate::decide::plan;
use crate::decide::step::{Decision, Step};
use crate::decide::unsupported::is_too_old;
use crate::decide::wait::Wait;
use crate::facts::Facts;
use crate::founding::Founding;
use crate::ids::{ClusterId, PerPool, PodId, Pool};
use crate::recovery::{Record, Request, Stage, Verification};

/// The decision on a request that is new and names the current cluster.
pub(super) fn decide(facts: &Facts) -> Option<Decision> {
    let Request { attempt, cluster, backup, lost, exclude, cancel } = facts.recovery.request.clone()?;
    let (last, active) = (facts.recovery.record.as_ref(), facts.recovery.active());
    let is_current =
        active.map_or(facts.founding == Founding::Latched(cluster), |now| now.cluster == cluster);
    if !is_current || attempt != last.map_or(0, |last| last.attempt).saturating_add(1) {
        return None;
    }
    if let Some(active) = active.filter(|_| cancel) {
        return Some(write(Record { attempt, ..canceled(active, "canceled on request") }));
    }
    // The spec may no longer have the arbiter that these members know.
    let newest = facts.members_of(cluster).max_by_key(|(_, report)| report.configuration_index);
    let has_arbiter = newest.is_some_and(|(_, report)| facts.voters_in(report).any(PodId::is_arbiter));
    let record = Record {
        attempt,
        stage: Stage::Refused,
        cluster,
        backup,
        lost,
        exclude,
        pods: PerPool::voters(
            checked_pods(facts, Pool::Main),
            checked_pods(facts, Pool::Arbiter).max(has_arbiter.into()),
        ),
        permit: active.and_then(|now| now.permit.clone()),
        revision: last.map_or(0, |last| last.revision),
        retired: last.map(|last| last.retired.clone()).unwrap_or_default(),
        resumed: last.and_then(|last| last.resumed),
        message: String::new(),
    };
    if active.is_some() {
        // The old cluster is already stopped, and a refusal would end the recovery in progress.
        let is_valid = !matches!(facts.recovery.verification, Verification::Failed(_));
        return is_valid.then(|| write(restarted(&record)));
    }
    Some(if cancel { put_back(facts, record) } else { start(facts, record) })
}

/// How many pods of a pool may have the cluster's data.
fn checked_pods(facts: &Facts, pool: Pool) -> u8 {
    let set = facts.pools[pool];
    set.replicas
        .max(set.pods_wanted)
        .max(facts.recovery.active().map_or(set.hibernated_pods, |now| now.pods[pool]))
}

fn start(facts: &Facts, record: Record) -> Decision {
    if let Some(message) = refusal(facts, &record) {
        return write(Record { message, ..record });
    }
    match (&facts.recovery.verification, &record.backup) {
        (Verification::Failed(message), _) => write(Record { message: message.clone(), ..record }),
        (Verification::Idle, Some(backup)) => Decision::Act(Step::Recover(RecoveryStep::Verify {
            backup: backup.clone(),
            refusal: Box::new(record),
        })),
        (Verification::Running, Some(backup)) => while_verifying(facts, backup),
        (Verification::Passed, _) | (_, None) => write(restarted(&with_retired_volumes(facts, record))),
    }
}

fn refusal(facts: &Facts, record: &Record) -> Option<String> {
    let has_quorum = responds_with_quorum(facts, record.cluster);
    if has_quorum && record.backup.is_none() {
        return Some("a quorum of the voters responds, so nothing is lost".to_owned());
    }
    // Without a quorum no rolling update runs, so an outdated pod gets the spec's image only in the recovery.
    let mut current = facts.voter_pods().filter(|(_, pod)| has_quorum || !pod.outdated);
    let too_old = current.find_map(|(id, pod)| {
        let report = pod.report().filter(|report| may_ignore_exclusions(record, report))?;
        let name = facts.name.pod(id);
        Some(if is_too_old(report) {
            Wait::ColdUpgradeNeeded { pods: vec![name], version: report.version.clone() }.to_string()
        } else {
            unreadable_version(&name, report)
        })
    });
    too_old.or_else(|| deleted_volumes(facts, record))
}

/// A large file takes minutes to read, and may turn out to be unusable. The old cluster is repaired as usual meanwhile.
fn while_verifying(facts: &Facts, backup: &str) -> Decision {
    let mut unrequested = facts.clone();
    unrequested.recovery.request = None;
    match plan(&unrequested) {
        step @ Decision::Act(_) => step,
        Decision::Wait(_) | Decision::Settled => {
            waiting(format!("verifying the backup {backup} before any pod stops"))
        }
    }
}

/// Cancels a recovery whose record was lost with the status: restarts the pods so that they move the old data back.
fn put_back(facts: &Facts, record: Record) -> Decision {
    let lacks_data = facts.reports().any(|(_, report)| report.cluster != Some(record.cluster));
    let is_stopped = facts.hibernated && facts.reports().next().is_none();
    if responds_with_quorum(facts, record.cluster) || !(lacks_data || is_stopped) {
        return write(Record { message: "no recovery is in progress".to_owned(), ..record });
    }
    let mut record = with_retired_volumes(facts, record);
    // A sidecar moves the old data back only after it has moved away the cluster that the recovery began.
    let begun = facts.reports().filter(|(_, report)| !report.formed).filter_map(|(_, report)| report.cluster);
    retire(&mut record, begun);
    write(canceled(&record, "canceled on request, after its record was lost"))
}

/// The pod template takes the retired clusters from the PVCs only while the record names none, so the record has to inherit them.
fn with_retired_volumes(facts: &Facts, mut record: Record) -> Record {
    retire(&mut record, facts.recovery.retired.iter().copied());
    record
}

fn retire(record: &mut Record, clusters: impl Iterator<Item = ClusterId>) {
    for cluster in clusters {
        if !record.retired.contains(&cluster) {
            record.retired.push(cluster);
        }
    }
}

fn responds_with_quorum(facts: &Facts, cluster: ClusterId) -> bool {
    let reports = || facts.members_of(cluster).map(|(_, report)| report);
    let newest = reports().max_by_key(|report| report.configuration_index);
    newest.is_some_and(|newest| {
        is_quorum(&newest.configuration, &reports().map(|report| report.member).collect())
    })
}

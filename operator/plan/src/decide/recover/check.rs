//! The stage `Checking`: compares what the remounted volumes hold, and chooses the new cluster's data.
//!
//! What the members reported before they stopped is not used. A volume that was silent or looked empty may have data now.

use std::cmp::Reverse;
use std::time::Duration;

use super::{
    PATIENCE, blocked, canceled, is_quorum, may_ignore_exclusions, needs_consent, unreadable_version,
    waiting, write,
};
use crate::decide::step::{Decision, RecoveryStep, Step};
use crate::decide::unsupported::is_too_old;
use crate::facts::{Answer, Facts, MemberPhase, Report, Staged, Staging, Survivor, backup_founder};
use crate::founding::Permit;
use crate::ids::{PerPool, PodId};
use crate::recovery::{Record, Stage};

/// How long a pod that was given up may take to start. If it does, its data counts.
const GRACE: Duration = Duration::from_secs(30);
/// How far the new cluster starts beyond every known revision if the clock is behind them. Lost members may be ahead, but not by 18 months
/// of 20,000 writes per second.
pub(super) const REVISION_STEP: i64 = 1_000_000_000_000;

/// What is known of a pod's volume.
enum Finding<'a> {
    Pending,
    Missing(String),
    Found(&'a Survivor),
}

/// The pod whose staged file the new cluster starts from.
struct Source<'a> {
    pod: PodId,
    report: &'a Report,
    staged: &'a Staged,
    name: String,
}

pub(super) fn check(facts: &Facts, record: &Record) -> Decision {
    if let Some(decision) = prepare(facts, record) {
        return decision;
    }
    let (mut pending, mut missing, mut problems, mut survivors) = (vec![], vec![], vec![], vec![]);
    for pod in record.pods.pods() {
        let name = facts.name.pod(pod);
        let is_expendable = record.backup.is_some() || record.lost.contains(&name);
        match finding(facts, record, pod, is_expendable) {
            Finding::Pending => pending.push(name),
            Finding::Missing(_) if is_expendable => {}
            Finding::Missing(why) => {
                problems.push(format!("{name} may have the newest data, but {why}"));
                missing.push(name);
            }
            Finding::Found(survivor) => survivors.push((pod, survivor)),
        }
    }
    if !pending.is_empty() && facts.recovery.elapsed >= PATIENCE {
        let pods = pending.join(", ");
        return blocked(format!(
            "{pods} has not reported the volume's data. Unless it is still reading, set spec.sidecar.image to a version that supports recovery"
        ));
    }
    if !pending.is_empty() {
        return waiting(format!("waiting for {} to start and read the volume", pending.join(", ")));
    }
    if record.backup.is_none() && can_elect(&survivors) {
        return write(canceled(
            record,
            "the volumes of a quorum were found after the restart, so nothing is lost",
        ));
    }
    if !missing.is_empty() {
        return needs_consent(facts, &problems.join("; "), &missing);
    }
    let source = match &record.backup {
        Some(backup) => stage_backup(facts, backup),
        None => stage_survivor(facts, record, &survivors),
    };
    match source {
        Ok(source) => permit(facts, record, &survivors, source),
        Err(decision) => *decision,
    }
}

/// Makes sure that every pod has the template that retires the old cluster, and runs no cluster.
fn prepare(facts: &Facts, record: &Record) -> Option<Decision> {
    for (pod, found) in facts.voter_pods().filter(|(_, found)| found.outdated) {
        if found.lost_node.is_none() && !facts.terminating.contains(&pod) {
            return Some(Decision::Act(Step::RestartPod { pod }));
        }
    }
    if let Some((pod, _)) = facts.members_of(record.cluster).next() {
        return Some(blocked(format!(
            "{} still runs the old cluster. Set spec.sidecar.image to a version that supports recovery, or fix the error in the condition SpecInvalid",
            facts.name.pod(pod)
        )));
    }
    // A delayed call from an earlier attempt may have bootstrapped a cluster.
    let mut unformed =
        facts.reports().filter(|(_, report)| report.phase == MemberPhase::Member && !report.formed);
    unformed.find_map(|(pod, report)| Some(Decision::Act(Step::Abandon { pod, cluster: report.cluster? })))
}

fn finding<'a>(facts: &'a Facts, record: &Record, pod: PodId, is_expendable: bool) -> Finding<'a> {
    let is_late = facts.recovery.elapsed >= if is_expendable { GRACE } else { PATIENCE };
    let Some(found) = facts.pods.get(&pod) else {
        return if is_late { Finding::Missing("it has no pod".to_owned()) } else { Finding::Pending };
    };
    let report = match (&found.answer, &found.lost_node) {
        (Answer::Report(report), _) => report,
        (Answer::Silent(_), Some(node)) => return Finding::Missing(format!("{node} is gone or not ready")),
        (Answer::Silent(why), None) if is_late => {
            return Finding::Missing(format!("it does not respond: {why}"));
        }
        (Answer::Silent(_), None) => return Finding::Pending,
    };
    match (report.phase, report.previous.as_ref().filter(|previous| previous.cluster == record.cluster)) {
        (MemberPhase::Faulted, _) => Finding::Missing(format!("it halted: {}", report.fault)),
        (MemberPhase::Member, _) => Finding::Missing("its volume belongs to another cluster".to_owned()),
        (MemberPhase::Empty | MemberPhase::Joining | MemberPhase::Removed, None) => Finding::Pending,
        (MemberPhase::Empty | MemberPhase::Joining | MemberPhase::Removed, Some(previous)) => {
            previous.data.as_ref().map_or_else(|problem| Finding::Missing(problem.clone()), Finding::Found)
        }
    }
}

/// Whether the old cluster would have a quorum if these members ran again.
fn can_elect(survivors: &[(PodId, &Survivor)]) -> bool {
    let voting = || survivors.iter().map(|(_, survivor)| survivor).filter(|survivor| !survivor.has_halted);
    let newest = voting().max_by_key(|survivor| survivor.commit);
    newest.is_some_and(|newest| {
        is_quorum(&newest.configuration, &voting().map(|survivor| survivor.member).collect())
    })
}

/// The most up-to-date survivor's export, or what has to happen first.
fn stage_survivor<'a>(
    facts: &'a Facts,
    record: &Record,
    survivors: &[(PodId, &Survivor)],
) -> Result<Source<'a>, Box<Decision>> {
    let best = survivors.iter().max_by_key(|(pod, survivor)| (survivor.last, Reverse(*pod)));
    let Some((pod, survivor, report)) =
        best.and_then(|(pod, survivor)| Some((*pod, survivor, facts.report(*pod)?)))
    else {
        let name = &facts.name;
        let why = format!(
            "no volume has the cluster's data. Run `kubectl outrigger recover {name} --from-backup BACKUP`"
        );
        return Err(Box::new(blocked(why)));
    };
    let (term, index) = survivor.last;
    let name = format!("the data of {} up to entry {}/{}", facts.name.pod(pod), term.0, index.0);
    let source = format!("{name} of cluster {}", record.cluster);
    match report.staged.as_ref().filter(|staged| staged.source == source) {
        Some(staged) => Ok(Source { pod, report, staged, name }),
        None => {
            let step = RecoveryStep::StagePrevious { pod, member: report.member, source };
            Err(Box::new(Decision::Act(Step::Recover(step))))
        }
    }
}

/// The staged backup, or what has to happen first.
fn stage_backup<'a>(facts: &'a Facts, backup: &str) -> Result<Source<'a>, Box<Decision>> {
    let (Some((pod, report)), Some(restore)) = (backup_founder(&facts.pods), &facts.restore) else {
        return Err(Box::new(if facts.recovery.elapsed < PATIENCE {
            waiting("waiting for a pod that can receive the backup".to_owned())
        } else {
            blocked("no pod can receive the backup: see status.members".to_owned())
        }));
    };
    let is_running = restore.staging == Staging::Running(report.member);
    if let Some(staged) = report.staged.as_ref().filter(|staged| restore.wants(staged) && !is_running) {
        return Ok(Source { pod, report, staged, name: format!("the backup {backup}") });
    }
    Err(Box::new(match &restore.staging {
        Staging::Failed(problem) => blocked(format!("the backup {backup} cannot be restored: {problem}")),
        Staging::NoBackup | Staging::ByHand => blocked(format!("the backup {backup} has no file")),
        Staging::Running(_) if is_running => {
            waiting(format!("copying the backup {backup} to {}", facts.name.pod(pod)))
        }
        Staging::Idle | Staging::Running(_) => Decision::Act(Step::Stage { pod, member: report.member }),
    }))
}

fn permit(facts: &Facts, record: &Record, survivors: &[(PodId, &Survivor)], source: Source<'_>) -> Decision {
    let Source { pod, report, staged, name } = source;
    let founder = facts.name.pod(pod);
    if !facts.is_wanted(pod) && !pod.is_arbiter() {
        // The only voter could not hand over to anybody.
        return blocked(format!(
            "{founder} has the newest data, but spec.replicas excludes it: raise spec.replicas"
        ));
    }
    if may_ignore_exclusions(record, report) {
        if !is_too_old(report) {
            return blocked(unreadable_version(&founder, report));
        }
        return blocked(format!(
            "{founder} runs version {}, which is too old for this recovery: remove or update spec.sidecar.image",
            report.version
        ));
    }
    let revisions = survivors.iter().map(|(_, survivor)| survivor.revision);
    let known = revisions.fold(staged.revision.max(record.revision), i64::max);
    write(Record {
        stage: Stage::Founding,
        permit: Some(Permit {
            cluster: facts.fresh_cluster,
            founder,
            founder_member: report.member,
            size: PerPool::voters(1, 0),
            staged: Some(staged.sha256),
        }),
        // Adding the step to a revision near the floor would put this cluster above the floor of a later restore.
        revision: if facts.revision_floor > known {
            facts.revision_floor
        } else {
            known.saturating_add(REVISION_STEP)
        },
        message: format!(
            "the new cluster starts from {name}: {} keys at revision {}",
            staged.keys, staged.revision
        ),
        ..record.clone()
    })
}

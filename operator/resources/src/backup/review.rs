//! What a cluster's backups say together: the newest, the one that is due, the records that may go.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use super::slot::{Admission, admission, is_scheduled, name_for};
use crate::cluster::ids::ClusterName;
use crate::cluster::schedule::Schedule;
use crate::crd::backup::{BackupPhase, BackupSpec, BackupSummary, KeepSpec, RaftBackup};
use crate::crd::conditions::{Reason, Verdict};

/// How many records of the schedule's complete backups are kept, whatever becomes of their files.
const COMPLETE_RECORDS: usize = 14;
/// The same for failed ones.
const FAILED_RECORDS: usize = 3;

/// What follows from a cluster's backups.
#[derive(Clone, Debug, PartialEq)]
pub struct Review {
    /// For the cluster's status.
    pub summary: BackupSummary,
    /// The RaftBackup to create now.
    pub create: Option<String>,
    /// Old records to delete.
    pub delete: Vec<String>,
    /// What the condition `BackedUp` says; without a schedule, only a failure.
    pub verdict: Option<Verdict>,
}

/// Looks through the backups of a namespace for those of one cluster, whose identity is `cluster`.
#[must_use]
pub fn review(
    (name, cluster, spec): (&ClusterName, Option<&str>, &BackupSpec),
    backups: &[RaftBackup],
    previous: &BackupSummary,
    now: Timestamp,
) -> Review {
    let ours: Vec<&RaftBackup> = backups.iter().filter(|backup| backup.spec.cluster == name.0).collect();
    let mut summary = newest(&ours, cluster, &without_the_future(previous, now), now);
    let old = old(&ours, cluster, spec.keep);
    let failed = (summary.last_failure > summary.last_success).then(|| {
        let why = summary.failure.as_deref().unwrap_or_default();
        Verdict::no(Reason::BackupFailed, format!("the newest backup failed: {why}"))
    });
    let schedule = match Schedule::of(spec).filter(|_| !spec.suspend) {
        Some(Ok(schedule)) => schedule,
        unread => {
            // Times that pass while there is no schedule are not made up for.
            summary.last_scheduled = None;
            let verdict = unread.and_then(Result::err).map(|error| {
                Verdict::no(Reason::BackupOverdue, format!("no scheduled backup runs: {error}"))
            });
            let verdict = verdict.or(failed.filter(|_| !spec.suspend || spec.continuous.is_some()));
            return Review { summary, create: None, delete: old, verdict };
        }
    };
    let since = summary.last_scheduled.as_ref().map_or(now, |time| time.0);
    summary.last_scheduled = Some(Time(since));
    let unfinished = ours.iter().find(|backup| {
        is_scheduled(backup) && phase(backup).is_none() && admission(backup, Some(&summary)) == Admission::Run
    });
    let mut create = None;
    if unfinished.is_none()
        && let Some(due) = schedule.due(since, now)
    {
        summary.last_scheduled = Some(Time(due));
        create = Some(name_for(name, due));
    }
    let begun = unfinished.and_then(|backup| backup.metadata.creation_timestamp.as_ref());
    // Without either, `since` stays as it is while no backup can be created.
    let waited_since = begun.map_or(since, |time| time.0);
    let verdict = if let Some(failed) = failed {
        failed
    } else if schedule.missed_two(waited_since, now) {
        let said = "two scheduled times have passed without a complete backup: check the RaftBackups (kubectl get rbk)";
        Verdict::no(Reason::BackupOverdue, said)
    } else if let Some(problem) = summary.restore_problem.as_ref().filter(|_| spec.continuous.is_none()) {
        // With continuous backup, the archiver's check is more recent.
        Verdict::no(Reason::NotRestorable, format!("{problem}; the next backup checks this again"))
    } else if let (Some(backup), Some(revision)) = (&summary.name, summary.revision) {
        let warning =
            summary.warning.as_ref().map(|warning| format!("; warning: {warning}")).unwrap_or_default();
        Verdict::yes(
            Reason::BackupComplete,
            format!("{backup} has every key up to revision {revision}{warning}"),
        )
    } else {
        Verdict::no(Reason::NoBackupYet, "the first scheduled backup is not due yet, or is in progress")
    };
    Review { summary, create, delete: old, verdict: Some(verdict) }
}

/// The phase of a backup that is complete or has failed.
fn phase(backup: &RaftBackup) -> Option<BackupPhase> {
    backup.status.as_ref()?.phase.filter(|phase| phase.is_final())
}

/// Forgets times that have not come yet: a clock was wrong, and they would stop the schedule until they come.
fn without_the_future(previous: &BackupSummary, now: Timestamp) -> BackupSummary {
    let mut summary = previous.clone();
    for time in [&mut summary.last_scheduled, &mut summary.last_success, &mut summary.last_failure] {
        if time.as_ref().is_some_and(|time| time.0 > now) {
            *time = None;
        }
    }
    summary
}

/// The newest complete and the newest failed backup; one whose record was deleted still counts. One of a former cluster of this name does not, and
/// none whose time has not come yet: a clock was wrong, and it would hide all later ones.
fn newest(
    ours: &[&RaftBackup],
    cluster: Option<&str>,
    previous: &BackupSummary,
    now: Timestamp,
) -> BackupSummary {
    let mut summary = previous.clone();
    for backup in ours {
        let Some(status) = &backup.status else { continue };
        let is_ahead = status.completed_at.as_ref().is_some_and(|time| time.0 > now);
        if is_ahead || status.cluster_id.as_deref() != cluster {
            continue;
        }
        match phase(backup) {
            Some(BackupPhase::Complete) if status.completed_at > summary.last_success => {
                summary.last_success.clone_from(&status.completed_at);
                summary.name = Some(backup.name_any());
                summary.key.clone_from(&status.key);
                summary.restore_problem.clone_from(&status.restore_problem);
                summary.warning.clone_from(&status.message);
                (summary.revision, summary.bytes) = (status.revision, status.bytes);
            }
            Some(BackupPhase::Failed) if status.completed_at > summary.last_failure => {
                summary.last_failure.clone_from(&status.completed_at);
                let why = status.message.as_deref().unwrap_or("no reason was given");
                summary.failure = Some(format!("{}: {why}", backup.name_any()));
            }
            Some(_) | None => {}
        }
    }
    summary
}

/// The schedule's records beyond those that are kept. Their files stay: the Job that makes a backup deletes old files. Complete ones of a former
/// cluster of this name stay, too: nothing else says where its data is. With `pruneReplacedClusters` they go, as their files do.
fn old(ours: &[&RaftBackup], cluster: Option<&str>, keep: KeepSpec) -> Vec<String> {
    let is_of_cluster = |backup: &RaftBackup| {
        backup.status.as_ref().is_some_and(|status| status.cluster_id.as_deref() == cluster)
    };
    let beyond = |wanted: BackupPhase, kept: usize| {
        let counts = |backup: &&&RaftBackup| {
            is_scheduled(backup)
                && phase(backup) == Some(wanted)
                && (wanted == BackupPhase::Failed || keep.prune_replaced_clusters || is_of_cluster(backup))
        };
        let mut found: Vec<&&RaftBackup> = ours.iter().filter(counts).collect();
        found.sort_by_key(|backup| {
            std::cmp::Reverse(backup.status.as_ref().map(|status| status.completed_at.clone()))
        });
        found.into_iter().skip(kept).map(|backup| backup.name_any()).collect::<Vec<_>>()
    };
    // Where the files go by number alone, a record goes with its file.
    let files = usize::try_from(keep.last).ok().filter(|_| keep.days == 0).unwrap_or(COMPLETE_RECORDS);
    let mut old = beyond(BackupPhase::Complete, COMPLETE_RECORDS.min(files));
    old.extend(beyond(BackupPhase::Failed, FAILED_RECORDS));
    old
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::backup::SCHEDULED_LABEL;

    fn at(text: &str) -> Timestamp {
        text.parse().unwrap()
    }

    fn backup(name: &str, status: &serde_json::Value) -> RaftBackup {
        serde_json::from_value(json!({
            "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup",
            "metadata": {"name": name, "labels": {SCHEDULED_LABEL: "orders"}, "creationTimestamp": "2026-11-29T00:00:00Z"},
            "spec": {"cluster": "orders"}, "status": status,
        }))
        .unwrap()
    }

    fn complete(name: &str, at: &str) -> RaftBackup {
        let status = json!({"phase": "Complete", "clusterID": "c1", "completedAt": at, "key": format!("k/{name}"), "revision": 9, "bytes": 3});
        backup(name, &status)
    }

    fn failed(name: &str, at: &str) -> RaftBackup {
        backup(
            name,
            &json!({"phase": "Failed", "clusterID": "c1", "completedAt": at, "message": "no such bucket"}),
        )
    }

    fn spec(schedule: Option<&str>) -> BackupSpec {
        let to = json!({"to": {"persistentVolumeClaim": {"claimName": "a"}}, "schedule": schedule});
        serde_json::from_value(to).unwrap()
    }

    fn look(backups: &[RaftBackup], previous: &BackupSummary, now: &str) -> Review {
        let name = ClusterName("orders".to_owned());
        review((&name, Some("c1"), &spec(Some("0 * * * *"))), backups, previous, at(now))
    }

    fn reason(review: &Review) -> &str {
        review.verdict.as_ref().unwrap().reason.as_str()
    }

    #[test]
    fn a_backup_that_latest_would_not_restore_does_not_count_until_the_next_one() {
        let mut ambiguous = complete("a", "2026-11-29T10:10:00Z");
        ambiguous.status.as_mut().unwrap().restore_problem = Some("a drill".to_owned());
        let first = look(&[ambiguous], &BackupSummary::default(), "2026-11-29T10:30:00Z");
        let next = look(&[complete("b", "2026-11-29T10:40:00Z")], &first.summary, "2026-11-29T10:50:00Z");
        assert_eq!([reason(&first), reason(&next)], ["NotRestorable", "BackupComplete"]);
    }

    #[test]
    fn the_schedule_begins_when_it_is_seen_and_makes_one_backup_at_a_time() {
        let first = look(&[], &BackupSummary::default(), "2026-11-29T10:30:00Z");
        assert_eq!((first.create.as_deref(), reason(&first)), (None, "NoBackupYet"));
        let due = look(&[], &first.summary, "2026-11-29T11:00:03Z");
        assert_eq!(due.create.as_deref(), Some("orders-20261129-1100"));
        // Created, and its status not yet written.
        let running = [backup("orders-20261129-1100", &json!({"phase": "Running"}))];
        assert_eq!(look(&running, &due.summary, "2026-11-29T11:00:04Z").create, None);
        assert_eq!(look(&running, &due.summary, "2026-11-29T12:00:04Z").create, None, "one at a time");
        let done = [complete("orders-20261129-1100", "2026-11-29T12:10:00Z")];
        let late = look(&done, &due.summary, "2026-11-29T12:11:00Z");
        assert_eq!(late.create.as_deref(), Some("orders-20261129-1200"), "it is made up for");
        assert_eq!(
            (late.summary.key.as_deref(), reason(&late)),
            (Some("k/orders-20261129-1100"), "BackupComplete")
        );
    }

    #[test]
    fn a_failed_backup_counts_without_a_schedule_until_one_succeeds() {
        let (name, spec) = (ClusterName("orders".to_owned()), spec(None));
        let look = |backup, previous| {
            review((&name, Some("c1"), &spec), &[backup], &previous, at("2026-11-29T13:00:00Z"))
        };
        let first = look(failed("a", "2026-11-29T10:00:00Z"), BackupSummary::default());
        assert_eq!(reason(&first), "BackupFailed");
        assert_eq!(look(complete("b", "2026-11-29T11:00:00Z"), first.summary).verdict, None);
    }

    #[test]
    fn without_a_schedule_there_is_no_verdict_and_what_was_missed_is_not_made_up_for() {
        let before = look(&[], &BackupSummary::default(), "2026-11-29T10:30:00Z").summary;
        let name = ClusterName("orders".to_owned());
        let mut suspended = spec(Some("0 * * * *"));
        suspended.suspend = true;
        for without in [spec(None), suspended] {
            let none = review((&name, Some("c1"), &without), &[], &before, at("2026-11-29T13:00:00Z"));
            assert_eq!((none.create, none.verdict), (None, None));
            assert_eq!(look(&[], &none.summary, "2026-11-29T13:30:00Z").create, None);
        }
    }

    #[test]
    fn a_schedule_that_cannot_be_read_makes_no_backup_and_says_so() {
        let name = ClusterName("orders".to_owned());
        let wrong = spec(Some("at noon"));
        let found =
            review((&name, Some("c1"), &wrong), &[], &BackupSummary::default(), at("2026-11-29T13:00:00Z"));
        assert_eq!((found.create.as_deref(), reason(&found)), (None, "BackupOverdue"));
    }

    #[test]
    fn a_clock_that_was_ahead_once_does_not_stop_the_schedule() {
        let ahead = look(&[], &BackupSummary::default(), "2030-01-01T00:30:00Z").summary;
        let again = look(&[], &ahead, "2026-11-29T10:30:00Z");
        assert_eq!(
            look(&[], &again.summary, "2026-11-29T11:00:00Z").create.as_deref(),
            Some("orders-20261129-1100")
        );
    }

    #[test]
    fn a_backup_of_a_former_cluster_or_of_the_future_is_not_the_newest() {
        let now = "2026-11-29T10:30:00Z";
        let mut former = complete("former", "2026-11-29T10:00:00Z");
        former.status.as_mut().unwrap().cluster_id = Some("c0".to_owned());
        let found =
            look(&[former, complete("ahead", "2030-01-01T00:00:00Z")], &BackupSummary::default(), now);
        assert_eq!((found.summary.name.as_deref(), reason(&found)), (None, "NoBackupYet"));
    }

    #[test]
    fn an_old_backup_is_not_overdue_because_a_schedule_is_new() {
        let old = [complete("by-hand", "2026-10-01T00:00:00Z")];
        assert_eq!(reason(&look(&old, &BackupSummary::default(), "2026-11-29T10:30:00Z")), "BackupComplete");
    }

    #[test]
    fn backups_that_cannot_be_created_are_overdue() {
        let first = look(&[], &BackupSummary::default(), "2026-11-29T10:30:00Z").summary;
        assert_eq!(reason(&look(&[], &first, "2026-11-29T12:00:00Z")), "BackupOverdue");
    }

    #[test]
    fn a_failure_is_said_until_a_later_backup_is_complete() {
        let known =
            look(&[complete("a", "2026-11-29T10:00:00Z")], &BackupSummary::default(), "2026-11-29T10:01:00Z");
        let backups = [complete("a", "2026-11-29T10:00:00Z"), failed("b", "2026-11-29T11:00:00Z")];
        let bad = look(&backups, &known.summary, "2026-11-29T11:00:10Z");
        assert_eq!(reason(&bad), "BackupFailed");
        assert!(bad.verdict.as_ref().unwrap().message.contains("b: no such bucket"));
        assert_eq!(bad.summary.name.as_deref(), Some("a"));
        // Their records are gone, and what they said is not.
        let good = look(&[complete("c", "2026-11-29T12:00:00Z")], &bad.summary, "2026-11-29T12:00:10Z");
        assert_eq!((reason(&good), good.summary.name.as_deref()), ("BackupComplete", Some("c")));
        assert_eq!(reason(&look(&[], &good.summary, "2026-11-29T14:00:10Z")), "BackupOverdue");
    }

    #[test]
    fn old_records_of_the_schedule_go_and_no_other() {
        let hour = |hour: usize| format!("2026-11-{:02}T{:02}:00:00Z", 10 + hour / 24, hour % 24);
        let mut backups: Vec<RaftBackup> = (0..20).map(|n| complete(&format!("s{n}"), &hour(n))).collect();
        let mut asked_for = complete("by-hand", &hour(0));
        asked_for.metadata.labels = None;
        let mut of_another = complete("other", &hour(0));
        of_another.spec.cluster = "carts".to_owned();
        let mut of_the_former = complete("former", &hour(0));
        of_the_former.status.as_mut().unwrap().cluster_id = Some("c0".to_owned());
        backups.extend([asked_for, of_another, of_the_former]);
        backups.extend((0..5).map(|n| failed(&format!("f{n}"), &hour(n))));
        let review = look(&backups, &BackupSummary::default(), "2026-11-29T12:00:00Z");
        assert_eq!(review.delete, ["s5", "s4", "s3", "s2", "s1", "s0", "f1", "f0"]);
    }

    #[test]
    fn a_recreated_backup_does_not_block_the_schedule() {
        let seen = look(&[], &BackupSummary::default(), "2026-11-29T10:30:00Z").summary;
        let recreated = [backup("orders-20261129-1000", &json!(null))];
        assert_eq!(
            look(&recreated, &seen, "2026-11-29T11:00:00Z").create.as_deref(),
            Some("orders-20261129-1100")
        );
    }

    #[test]
    fn the_warning_of_the_newest_backup_is_in_the_condition() {
        let mut warned = complete("a", "2026-11-29T10:00:00Z");
        warned.status.as_mut().unwrap().message = Some("another cluster".to_owned());
        let first = look(&[warned], &BackupSummary::default(), "2026-11-29T10:01:00Z");
        assert!(first.verdict.unwrap().message.ends_with("warning: another cluster"));
        let next = look(&[complete("b", "2026-11-29T10:02:00Z")], &first.summary, "2026-11-29T10:03:00Z");
        assert_eq!(next.summary.warning, None);
    }
}

//! What an archiver's report means: the recovery window in the status, the condition `BackedUp`, and whether a base backup starts.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use crate::cluster::facts::Archive;
use crate::crd::archive::ArchiveSummary;
use crate::crd::backup::{BackupPhase, RaftBackup};
use crate::crd::conditions::{Reason, Verdict};

/// On a RaftBackup that also stores a base of the archive; the value is the cluster ID.
pub const BASE_LABEL: &str = "outrigger.dev/base-of";

/// Keeps a busy cluster's status from being written with every segment.
const REFRESH_MILLIS: i64 = 30_000;
/// The archiver sees a new base within a minute.
const AFTER_SUCCESS_SECONDS: i64 = 75;
const AFTER_FAILURE_SECONDS: i64 = 300;

/// The most recent of the reports that the members hold.
pub fn newest<'a>(reports: impl Iterator<Item = &'a Archive>) -> Option<&'a Archive> {
    reports.max_by_key(|report| (report.gap_after, report.window_end, !report.needs_base))
}

/// A time in the status as a Unix time in milliseconds.
#[must_use]
pub fn millis(time: Option<&String>) -> Option<i64> {
    time?.parse().ok().map(Timestamp::as_millisecond)
}

fn text(millis: i64) -> Option<String> {
    Timestamp::from_millisecond(millis).ok().filter(|_| millis > 0).map(|time| format!("{time:.3}"))
}

/// The next status. The window stays as it was while no archiver knows it.
#[must_use]
pub fn summarize(previous: &ArchiveSummary, report: Option<&Archive>, now: Timestamp) -> ArchiveSummary {
    let since = |lag: Duration| {
        Timestamp::from_second(now.as_second().saturating_sub_unsigned(lag.as_secs())).ok().map(Time)
    };
    let mut next = previous.clone();
    let Some(report) = report else {
        next.unarchived_since = next.unarchived_since.or(since(Archive::MAX_LAG));
        return next;
    };
    let advanced = report.window_end - millis(previous.to.as_ref()).unwrap_or(0);
    next.unarchived_since = match &previous.unarchived_since {
        // A restarted archiver counts from its start.
        Some(earlier) if advanced <= 0 && !report.lag.is_zero() && !report.needs_base => {
            Some(earlier.clone())
        }
        _ if report.lag <= Archive::MAX_LAG => None,
        Some(earlier) if advanced <= 0 => Some(earlier.clone()),
        Some(_) | None => since(report.lag),
    };
    next.last_gap_after = text(report.gap_after).or(next.last_gap_after);
    let is_known = report.window_start > 0 || report.needs_base || report.gap_after > 0;
    if is_known {
        next.restore_problem =
            Some(report.restore_problem.clone()).filter(|it| !it.is_empty() && report.window_start > 0);
    }
    let is_routine = !report.lag.is_zero()
        && previous.unarchived_since.is_none()
        && next.unarchived_since.is_none()
        && text(report.window_start) == previous.from;
    if is_known && !(is_routine && advanced < REFRESH_MILLIS) {
        (next.from, next.to) = (text(report.window_start), text(report.window_end));
        next.revision = next.to.as_ref().map(|_| report.revision);
    }
    next
}

/// What a running archiver means for `BackedUp`. `base` is the newest base backup.
#[must_use]
pub fn verdict(summary: &ArchiveSummary, report: &Archive, base: Option<&RaftBackup>) -> Verdict {
    if let Some(Time(since)) = &summary.unarchived_since {
        let why = if report.problem.is_empty() { "the archiver is catching up" } else { &report.problem };
        return Verdict::no(
            Reason::ArchiveBehind,
            format!("commits since {since} may be missing from the archive: {why}"),
        );
    }
    let status = base.and_then(|base| base.status.as_ref()).filter(|_| report.needs_base);
    if let Some(failed) = status.filter(|status| status.phase == Some(BackupPhase::Failed)) {
        let why = failed.message.as_deref().unwrap_or_default();
        return Verdict::no(
            Reason::BackupFailed,
            format!("the archive's base backup failed, and is retried after five minutes: {why}"),
        );
    }
    let Some(from) = &summary.from else {
        let gap = summary
            .last_gap_after
            .as_ref()
            .map(|after| format!("has a gap after {after}, and "))
            .unwrap_or_default();
        return Verdict::no(
            Reason::NoBaseBackup,
            format!("the archive {gap}waits for a base backup: see kubectl get rbk -o wide"),
        );
    };
    if let Some(problem) = &summary.restore_problem {
        return Verdict::no(Reason::NotRestorable, problem);
    }
    Verdict::yes(Reason::Archiving, format!("every commit since {from} is archived"))
}

/// What `BackedUp` says during hibernation, from the archiver's last report.
#[must_use]
pub fn hibernated_verdict(summary: &ArchiveSummary) -> Verdict {
    match (&summary.unarchived_since, &summary.from, &summary.restore_problem) {
        (Some(Time(since)), ..) => Verdict::no(
            Reason::ArchiveBehind,
            format!("commits since {since} may be only on the PVCs: end the hibernation to archive them"),
        ),
        (None, None, _) => Verdict::no(
            Reason::NoBaseBackup,
            "the archive has no base backup: end the hibernation to take one",
        ),
        (None, Some(_), Some(problem)) => Verdict::no(Reason::NotRestorable, problem),
        (None, Some(from), None) => Verdict::yes(
            Reason::Archiving,
            format!("the archiver kept up from {from} until the cluster was hibernated"),
        ),
    }
}

/// The newest base backup of a cluster ID.
#[must_use]
pub fn newest_base<'a>(backups: &'a [RaftBackup], cluster: &str) -> Option<&'a RaftBackup> {
    let bases =
        backups.iter().filter(|backup| backup.labels().get(BASE_LABEL).is_some_and(|id| id == cluster));
    bases.max_by_key(|backup| backup.creation_timestamp())
}

/// Whether to start a base backup, given the newest one.
#[must_use]
pub fn is_base_due(report: &Archive, base: Option<&RaftBackup>, now: Timestamp) -> bool {
    let has_rested = |base: &RaftBackup| {
        let status = base.status.as_ref()?;
        let pause = if status.phase == Some(BackupPhase::Failed) {
            AFTER_FAILURE_SECONDS
        } else {
            AFTER_SUCCESS_SECONDS
        };
        Some((now.as_second() - status.completed_at.as_ref()?.0.as_second()).abs() >= pause)
    };
    report.needs_base && base.is_none_or(|base| has_rested(base) == Some(true))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn report(end: i64, lag: u64) -> Archive {
        Archive {
            window_start: 1_000,
            window_end: end * 1000,
            revision: end,
            lag: Duration::from_secs(lag),
            ..Archive::default()
        }
    }

    fn healthy() -> ArchiveSummary {
        summarize(&ArchiveSummary::default(), Some(&report(100, 3)), at(103))
    }

    #[test]
    fn a_busy_window_is_written_twice_a_minute_and_a_quiet_one_exactly() {
        let revision = |report| summarize(&healthy(), Some(&report), at(140)).revision.unwrap();
        assert_eq!([report(105, 3), report(130, 3), report(105, 0)].map(revision), [100, 130, 105]);
        assert_eq!(verdict(&healthy(), &report(100, 3), None).reason, Reason::Archiving);
    }

    #[test]
    fn an_outage_is_counted_across_restarts_until_something_is_uploaded() {
        let down = summarize(&healthy(), None, at(120));
        assert_eq!(down, ArchiveSummary { unarchived_since: Some(Time(at(105))), ..healthy() });
        let restarted =
            Archive { lag: Duration::from_secs(2), problem: "no bucket".to_owned(), ..Archive::default() };
        assert_eq!(summarize(&down, Some(&restarted), at(500)), down);
        let behind = verdict(&down, &restarted, None);
        assert!(
            behind.reason == Reason::ArchiveBehind && behind.message.ends_with("no bucket"),
            "{behind:?}"
        );
        for recovered in [report(100, 0), report(499, 3)] {
            assert_eq!(summarize(&down, Some(&recovered), at(500)).unarchived_since, None);
        }
    }

    #[test]
    fn hibernation_does_not_hide_unarchived_commits() {
        let summaries =
            [healthy(), summarize(&healthy(), Some(&report(100, 60)), at(160)), ArchiveSummary::default()];
        assert_eq!(
            summaries.map(|summary| hibernated_verdict(&summary).reason),
            [Reason::Archiving, Reason::ArchiveBehind, Reason::NoBaseBackup]
        );
    }

    #[test]
    fn a_restore_that_would_be_refused_is_reported_also_during_hibernation() {
        let ambiguous = Archive { restore_problem: "a drill".to_owned(), ..report(100, 3) };
        let summary = summarize(&healthy(), Some(&ambiguous), at(103));
        let verdicts = [verdict(&summary, &ambiguous, None), hibernated_verdict(&summary)];
        assert_eq!(verdicts.map(|it| it.reason), [Reason::NotRestorable; 2]);
        assert_eq!(summarize(&summary, Some(&report(100, 3)), at(103)), healthy());
    }

    #[test]
    fn a_recreated_base_backup_does_not_run() {
        use crate::backup::{Admission, SCHEDULED_LABEL, admission, base_name};
        let name = base_name(&crate::cluster::ids::ClusterName("a".to_owned()), at(100));
        let created = |second| {
            let metadata = json!({"name": name, "labels": {SCHEDULED_LABEL: "a"}, "creationTimestamp": Time(at(second))});
            admission(
                &serde_json::from_value(json!({"metadata": metadata, "spec": {"cluster": "a"}})).unwrap(),
                None,
            )
        };
        assert_eq!([101, 90_000].map(created), [Admission::Run, Admission::Past]);
    }

    #[test]
    fn a_gap_closes_the_window_and_starts_one_base_backup() {
        let gap = Archive { needs_base: true, gap_after: 100_000, ..Archive::default() };
        let summary = summarize(&healthy(), newest([&gap, &report(100, 3)].into_iter()), at(200));
        assert_eq!(summary, ArchiveSummary { last_gap_after: text(100_000), ..ArchiveSummary::default() });
        let base = |status| -> RaftBackup {
            serde_json::from_value(json!({"metadata": {}, "spec": {"cluster": "a"}, "status": status}))
                .unwrap()
        };
        let ended = |phase| base(json!({"phase": phase, "completedAt": Time(at(200))}));
        let due = |base: Option<&RaftBackup>| [210, 280, 500].map(|now| is_base_due(&gap, base, at(now)));
        assert_eq!(due(None), [true; 3]);
        assert_eq!(due(Some(&base(json!({"phase": "Running"})))), [false; 3]);
        assert_eq!(due(Some(&ended("Complete"))), [false, true, true]);
        assert_eq!(due(Some(&ended("Failed"))), [false, false, true]);
        assert_eq!(
            [None, Some(&ended("Failed"))].map(|base| verdict(&summary, &gap, base).reason),
            [Reason::NoBaseBackup, Reason::BackupFailed]
        );
    }
}

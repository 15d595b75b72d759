//! Runs `outrigger backup verify` in a Job at the times of `spec.backup.verifySchedule`, one at a time.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use outrigger_resources::backup::home;
use outrigger_resources::cluster::schedule::Schedule;
use outrigger_resources::crd::archive::VerificationSummary;
use outrigger_resources::crd::backup::{BackupSpec, BackupSummary};
use outrigger_settings::job::{Command, Flag, Report, Verb};

use super::jobs::{Driver, JobState, Task};
use super::subject::Subject;
use super::verification;
use crate::controller::objects::errors::PassError;

/// A verification that has run for less than this is never taken for hung.
const MIN_HUNG_SECONDS: i64 = 3600;

/// The next `status.backup.verification`.
pub(super) async fn follow(
    subject: Subject<'_>,
    spec: &BackupSpec,
    backups: &BackupSummary,
    now: &Time,
) -> Result<Option<VerificationSummary>, PassError> {
    let schedule = match Schedule::of_verification(spec) {
        None => return Ok(None),
        Some(Err(error)) => {
            return Ok(Some(VerificationSummary {
                passed: Some(false),
                message: Some(error.to_string()),
                ..<_>::default()
            }));
        }
        Some(Ok(schedule)) => schedule,
    };
    // Without a time, it holds the error of a schedule that has been corrected.
    let mut summary =
        backups.verification.clone().filter(|summary| summary.last_scheduled.is_some()).unwrap_or_default();
    let since = summary.last_scheduled.as_ref().map_or(now.0, |time| time.0.min(now.0));
    summary.last_scheduled = Some(Time(since));
    if summary.job.is_none()
        && !spec.suspend
        && backups.key.is_some()
        && let Some(due) = schedule.due(since, now.0)
    {
        summary.last_scheduled = Some(Time(due));
        summary.job = Some(format!("{}-verify-{}", subject.wanted.name, due.as_second()));
    }
    let Some(name) = &summary.job else { return Ok(Some(summary)) };
    let seconds = now.0.as_second() - summary.started_at.get_or_insert_with(|| now.clone()).0.as_second();
    let is_hung = is_overdue(seconds, summary.duration_seconds) && schedule.due(since, now.0).is_some();
    let driver = Driver::of_cluster(subject.client, subject.live, name.clone());
    let result = match driver.state().await? {
        JobState::Missing => start(subject, spec, backups, &driver).await?.map(Err),
        JobState::Pending { why: None } | JobState::Running if is_hung => {
            driver.delete().await?;
            Some(Err(format!(
                "the Job {name} was stopped after {seconds} s, and the next one gets twice as long"
            )))
        }
        JobState::Outdated => driver.delete().await.map(|()| None)?,
        JobState::Pending { why: Some(why) } => {
            (summary.passed, summary.message) = (Some(false), Some(why));
            None
        }
        JobState::Pending { why: None } | JobState::Running => None,
        JobState::Foreign => Some(Err(format!("the Job {name} has another owner"))),
        JobState::Lost { .. } => Some(Ok("the Job succeeded, but its report was deleted".to_owned())),
        JobState::Ended { report: Report::Verified(done), .. } => Some(Ok(done.verified)),
        JobState::Ended { report, .. } => Some(Err(report.problem().unwrap_or_default().to_owned())),
    };
    if let Some(result) = result {
        (summary.job, summary.completed_at, summary.passed) = (None, Some(now.clone()), Some(result.is_ok()));
        (summary.started_at, summary.duration_seconds) = (None, Some(seconds));
        summary.message = Some(result.unwrap_or_else(|error| error));
    }
    Ok(Some(summary))
}

fn is_overdue(seconds: i64, last_seconds: Option<i64>) -> bool {
    seconds > MIN_HUNG_SECONDS.max(last_seconds.unwrap_or(0).saturating_mul(2))
}

/// Returns why the Job is refused, if it is.
async fn start(
    subject: Subject<'_>,
    spec: &BackupSpec,
    backups: &BackupSummary,
    driver: &Driver<'_>,
) -> Result<Option<String>, PassError> {
    let Subject { settings, live, wanted, .. } = subject;
    // The folder of the last backup's cluster ID, so that a drill's files are not verified instead.
    let home = home(live, &spec.to);
    let folder = backups
        .key
        .as_deref()
        .and_then(|key| key.rsplitn(3, '/').last())
        .filter(|folder| folder.starts_with(&home));
    let mut command = Command::new(Verb::Verify);
    command.flag(Flag::LATEST, folder.unwrap_or(&home));
    verification::retry_connections(live, &mut command);
    driver.create(settings, live, wanted, Task::in_store(command, spec)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_gets_an_hour_or_twice_the_time_of_the_last_one() {
        let runs = [(3600, None), (3601, Some(10)), (7200, Some(3601)), (7300, Some(3601))];
        assert_eq!(runs.map(|(seconds, last)| is_overdue(seconds, last)), [false, true, false, true]);
    }
}

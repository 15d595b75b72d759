//! Runs `outrigger backup verify` in a Job at the times of `spec.backup.verifySchedule`, one at a time.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource as _;
use outrigger_resources::backup::{Report, home};
use outrigger_resources::cluster::build::job::JobBlueprint;
use outrigger_resources::cluster::schedule::Schedule;
use outrigger_resources::crd::archive::VerificationSummary;
use outrigger_resources::crd::backup::{BackupSpec, BackupSummary};
use outrigger_tls::Who;

use super::jobs::{self, JobState};
use super::subject::Subject;
use super::{restores, verification};
use crate::controller::objects::errors::PassError;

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
    let result = match restores::job_state(subject.client, subject.live, name).await? {
        JobState::Missing => start(subject, spec, backups, name).await?.map(Err),
        JobState::Pending { generation, .. } if generation != subject.live.metadata.generation => {
            jobs::delete(subject.client, (&subject.wanted.namespace, name)).await.map(|()| None)?
        }
        JobState::Pending { why: Some(why), .. } => {
            (summary.passed, summary.message) = (Some(false), Some(why));
            None
        }
        JobState::Pending { why: None, .. } | JobState::Running => None,
        JobState::Foreign => Some(Err(format!("the Job {name} has another owner"))),
        JobState::Lost => Some(Ok("the Job succeeded, but its report was deleted".to_owned())),
        JobState::Ended { report: Report::Verified { verified }, .. } => Some(Ok(verified)),
        JobState::Ended { report, .. } => Some(Err(report.problem().unwrap_or_default().to_owned())),
    };
    if let Some(result) = result {
        (summary.job, summary.completed_at, summary.passed) = (None, Some(now.clone()), Some(result.is_ok()));
        summary.message = Some(result.unwrap_or_else(|error| error));
    }
    Ok(Some(summary))
}

/// Returns why the Job is refused, if it is.
async fn start(
    subject: Subject<'_>,
    spec: &BackupSpec,
    backups: &BackupSummary,
    name: &str,
) -> Result<Option<String>, PassError> {
    let Subject { client, settings, live, wanted, .. } = subject;
    // The folder of the last backup's cluster ID, so that a drill's files are not verified instead.
    let home = home(live, &spec.to);
    let folder = backups
        .key
        .as_deref()
        .and_then(|key| key.rsplitn(3, '/').last())
        .filter(|folder| folder.starts_with(&home));
    let blueprint = JobBlueprint {
        name,
        owner: &live.controller_owner_ref(&()).unwrap_or_default(),
        wanted,
        spec: &live.spec,
        generation: live.metadata.generation,
        settings,
        store: &spec.to,
        account: spec.service_account_name.as_deref(),
        arguments: &[
            "backup".to_owned(),
            "verify".to_owned(),
            format!("--latest={}", folder.unwrap_or(&home)),
        ],
        options: &Vec::from_iter(verification::connect_retry(live)),
        is_read_only: true,
        identity: None,
    };
    jobs::create(client, blueprint, Who::RestoreJob).await
}

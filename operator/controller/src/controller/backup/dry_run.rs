//! `kubectl outrigger recover --dry-run`: runs the Job that verifies a recovery's source, and reports its result.
//!
//! The request has its own annotation, which the plan never sees. So no version of the operator can take it for a recovery.

use kube::ResourceExt as _;
use outrigger_resources::crd::recovery::{DRY_RUN_ANNOTATION, DryRunStatus};
use outrigger_resources::crd::restore::RestoreUsers;
use outrigger_settings::job::Report;

use super::jobs::JobState;
use super::subject::Subject;
use super::{restores, verification};
use crate::controller::objects::errors::PassError;

/// Updates `status.backup.dryRun`. The Job and the result stay for as long as the annotation does.
pub(super) async fn follow(subject: Subject<'_>, status: &mut Option<DryRunStatus>) -> Result<(), PassError> {
    let request = subject.live.annotations().get(DRY_RUN_ANNOTATION);
    if let Some(old) = status.take_if(|old| Some(&old.request) != request) {
        verification::driver(subject.client, subject.live, &old.request).delete().await?;
    }
    let Some(request) = request else { return Ok(()) };
    let status =
        status.get_or_insert(DryRunStatus { request: request.clone(), passed: None, message: String::new() });
    if status.passed.is_none()
        && let Some(result) = run(subject, request).await?
    {
        status.passed = Some(result.is_ok());
        status.message = result.unwrap_or_else(|problem| problem);
    }
    Ok(())
}

/// `None` while the Job runs.
async fn run(subject: Subject<'_>, request: &str) -> Result<Option<Result<String, String>>, PassError> {
    let Subject { client, settings, live, .. } = subject;
    let Some((word, backup)) = request.split_once(' ') else {
        return Ok(Some(Err(format!(
            "{DRY_RUN_ANNOTATION} is {request:?}: use `kubectl outrigger recover --dry-run`"
        ))));
    };
    let choice = word.rsplit_once(',').map(|(_, choice)| choice);
    let users =
        [RestoreUsers::Latest, RestoreUsers::Restored].into_iter().find(|it| Some(it.word()) == choice);
    let driver = verification::driver(client, live, request);
    Ok(match driver.state().await? {
        JobState::Missing => match restores::find_backup(client, live, backup, users).await? {
            Ok(stored) => verification::create(&driver, settings, live, &stored).await?.map(Err),
            Err(problem) => Some(Err(problem)),
        },
        JobState::Outdated => driver.delete().await.map(|()| None)?,
        JobState::Running => None,
        JobState::Pending { why } => why.map(Err),
        JobState::Foreign => Some(Err(format!("the Job {} has another owner", driver.name))),
        JobState::Lost { .. } => {
            Some(Ok("the source can be restored, but the Job has left no report".to_owned()))
        }
        JobState::Ended { report: Report::Saved(saved), .. } => Some(Ok(saved.restore_text())),
        JobState::Ended { report, .. } => Some(Err(report.problem().unwrap_or_default().to_owned())),
    })
}

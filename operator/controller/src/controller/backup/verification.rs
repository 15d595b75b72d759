//! Verifies the backup of a requested recovery, by a Job that downloads and decodes the whole file while the old cluster runs.
//!
//! The Job runs `backup fetch` in the cluster's own sidecar image, which is what will restore the file.

use std::time::Duration;

use kube::{Client, ResourceExt as _};
use outrigger_resources::backup::Stored;
use outrigger_resources::cluster::build::Settings;
use outrigger_resources::cluster::build::job::{REPORT_PATH, TLS_PATH, WORK_PATH, addresses};
use outrigger_resources::cluster::recovery::{self, Verification};
use outrigger_resources::cluster::validate::{self, Wanted};
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::restore::RestoreUsers;
use outrigger_settings::job::{Command, Flag, Report, Variable, Verb};
use ring::digest;

use super::jobs::{Driver, JobState, Task};
use super::restores;
use crate::controller::objects::errors::PassError;

/// How long a result counts. An older one belongs to a request that was withdrawn, and the file may have changed since.
const VALID_FOR: Duration = Duration::from_secs(60);
/// A new pod may have to wait for its NetworkPolicy. `backup fetch` does not retry by default.
const CONNECT_RETRY: &str = "45s";

/// How far the verification of `backup` is. Changes nothing.
pub(crate) async fn state(
    client: &Client,
    live: &RaftCluster,
    backup: &str,
) -> Result<Verification, PassError> {
    let verification = match restores::find_backup(client, live, backup, requested_users(live)).await? {
        Err(problem) => Verification::Failed(problem),
        Ok(_) => of_job(driver(client, live, backup).state().await?),
    };
    Ok(match verification {
        Verification::Failed(problem) => Verification::Failed(format!(
            "the backup {backup} cannot be restored, so no pod was stopped: {problem}"
        )),
        Verification::Idle | Verification::Running | Verification::Passed => verification,
    })
}

/// `Idle` makes the plan replace the Job.
fn of_job(job: JobState) -> Verification {
    match job {
        JobState::Missing | JobState::Outdated | JobState::Ended { is_current: false, .. } => {
            Verification::Idle
        }
        JobState::Foreign => Verification::Failed("another owner's Job has the name of its Job".to_owned()),
        // A request that waited for the cause to go away could roll the cluster back hours later.
        JobState::Pending { why: Some(why) } => Verification::Failed(why),
        JobState::Pending { why: None } | JobState::Running => Verification::Running,
        JobState::Lost { age } | JobState::Ended { age, .. } if age > VALID_FOR => Verification::Idle,
        JobState::Lost { .. } | JobState::Ended { report: Report::Saved(_) | Report::Verified(_), .. } => {
            Verification::Passed
        }
        JobState::Ended {
            report: Report::Failed { error, .. } | Report::NoBackup { folder: error }, ..
        } => Verification::Failed(error),
    }
}

/// Creates the Job, or deletes an outdated one first; returns why the API server refuses it, if it does.
pub(crate) async fn start(
    client: &Client,
    settings: &Settings,
    live: &RaftCluster,
    backup: &str,
) -> Result<Option<String>, PassError> {
    let Ok(stored) = restores::find_backup(client, live, backup, requested_users(live)).await? else {
        return Ok(None);
    };
    let driver = driver(client, live, backup);
    if driver.state().await? != JobState::Missing {
        return driver.delete().await.map(|()| None);
    }
    create(&driver, settings, live, &stored).await
}

/// What the Job of the pending request has restored, if it has reported that.
pub(crate) async fn result(
    client: &Client,
    live: &RaftCluster,
    backup: &str,
) -> Result<Option<String>, PassError> {
    let job = driver(client, live, backup).state().await?;
    let JobState::Ended { report: Report::Saved(saved), .. } = job else { return Ok(None) };
    Ok(Some(saved.restore_text()))
}

/// Creates a Job that restores the source into its own work directory.
pub(super) async fn create(
    driver: &Driver<'_>,
    settings: &Settings,
    live: &RaftCluster,
    stored: &Stored,
) -> Result<Option<String>, PassError> {
    let (wanted, _) = validate::read(live);
    let mut command = stored.command(Verb::Fetch);
    command.arguments.push(format!("{WORK_PATH}/verified.db"));
    command.variable(Variable::REPORT, Some(REPORT_PATH));
    command.variable(Variable::QUOTA_BYTES, Some(wanted.quota_bytes));
    command.variable(Variable::SHA256, stored.sha256.as_ref());
    retry_connections(live, &mut command);
    restores::add_lineage(live, stored, &mut command);
    add_running_cluster(live, &wanted, settings, &mut command);
    driver.create(settings, live, &wanted, Task::at_source(command, stored)).await
}

/// A cluster with a leader may have revoked a password since its last backup, so the Job asks it. Without one, only the store can tell.
fn add_running_cluster(live: &RaftCluster, wanted: &Wanted, settings: &Settings, command: &mut Command) {
    let Some(status) = live.status.as_ref().filter(|status| status.leader.is_some()) else { return };
    let pods = Vec::from_iter(status.members.iter().map(|member| member.name.clone()));
    command.variable(Variable::RUNNING_MEMBERS, Some(addresses(wanted, settings, &pods)));
    command.flag(Flag::TLS_DIR, TLS_PATH);
}

fn requested_users(live: &RaftCluster) -> Option<RestoreUsers> {
    recovery::pending(live)?.users
}

/// Makes a Job retry connections, unless `spec.jobs.env` says for how long.
pub(super) fn retry_connections(live: &RaftCluster, command: &mut Command) {
    let mut own = live.spec.jobs.iter().flat_map(|jobs| &jobs.env);
    let is_unset = own.all(|variable| variable.name != Variable::CONNECT_RETRY.name);
    command.variable(Variable::CONNECT_RETRY, is_unset.then_some(CONNECT_RETRY));
}

/// One Job for each request, so that no result counts for another request.
pub(crate) fn driver<'a>(client: &'a Client, live: &RaftCluster, backup: &str) -> Driver<'a> {
    let users = requested_users(live).map(RestoreUsers::word).unwrap_or_default();
    let request =
        format!("{} {}{users} {backup}", live.uid().unwrap_or_default(), recovery::next_attempt(live));
    let digest = digest::digest(&digest::SHA256, request.as_bytes());
    let short = data_encoding::HEXLOWER.encode(digest.as_ref().split_at(4).0);
    Driver::of_cluster(client, live, format!("{}-verify-{short}", live.name_any()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_result_for_the_current_spec_counts() {
        let saved = r#"{"key": "a/b.db", "revision": 7, "keys": 2, "bytes": 65568, "sha256": "00"}"#;
        let ended = |message, age, is_current| JobState::Ended {
            report: Report::read(Some(message)),
            age: Duration::from_secs(age),
            is_current,
        };
        let pending = |why: Option<&str>| JobState::Pending { why: why.map(str::to_owned) };
        let failed = |problem: &str| Verification::Failed(problem.to_owned());
        for (job, expected) in [
            (JobState::Missing, Verification::Idle),
            (pending(None), Verification::Running),
            (pending(Some("no such Secret")), failed("no such Secret")),
            (ended(saved, 10, true), Verification::Passed),
            (ended(saved, 10, false), Verification::Idle),
            (ended(saved, 100, true), Verification::Idle),
            (ended(r#"{"error": "no such file"}"#, 10, true), failed("no such file")),
            (ended("outrigger: damaged", 10, true), failed("its pod exited early with: outrigger: damaged")),
        ] {
            assert_eq!(of_job(job.clone()), expected, "{job:?}");
        }
        assert_eq!(of_job(JobState::Lost { age: VALID_FOR }), Verification::Passed);
        assert_eq!(of_job(JobState::Lost { age: 2 * VALID_FOR }), Verification::Idle);
    }
}

//! Verifies the backup of a requested recovery, by a Job that downloads and decodes the whole file while the old cluster runs.
//!
//! The Job runs `backup fetch` in the cluster's own sidecar image, which is what will restore the file. An older image ignores the
//! expected SHA-256 and the quota, and reports only its exit code.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use outrigger_resources::backup::{Report, Stored};
use outrigger_resources::cluster::build::Settings;
use outrigger_resources::cluster::build::job::{JobBlueprint, WORK_PATH};
use outrigger_resources::cluster::recovery::{self, Verification};
use outrigger_resources::cluster::validate;
use outrigger_resources::crd::RaftCluster;
use outrigger_tls::Who;
use ring::digest;

use super::jobs::{self, JobState};
use super::restores;
use crate::controller::objects::errors::{Doing as _, PassError};

/// How long a result counts. An older one belongs to a request that was withdrawn, and the file may have changed since.
const VALID_FOR_SECONDS: i64 = 60;
/// A new pod may have to wait for its NetworkPolicy. `backup fetch` does not retry by default.
const CONNECT_RETRY: (&str, &str) = ("OUTRIGGER_CONNECT_RETRY", "45s");

/// How far the verification of `backup` is. Changes nothing.
pub(crate) async fn state(
    client: &Client,
    live: &RaftCluster,
    backup: &str,
    now: &Time,
) -> Result<Verification, PassError> {
    let verification = match restores::find_backup(client, live, backup).await? {
        Err(problem) => Verification::Failed(problem),
        Ok(_) => {
            let name = job_name(live, backup);
            let job = restores::job_state(client, live, &name).await?;
            if matches!(job, JobState::Lost) {
                passed_unless_expired(completion_time(client, live, &name).await?, now)
            } else {
                of_job(job, live.metadata.generation, now)
            }
        }
    };
    Ok(match verification {
        Verification::Failed(problem) => Verification::Failed(format!(
            "the backup {backup} cannot be restored, so no pod was stopped: {problem}"
        )),
        Verification::Idle | Verification::Running | Verification::Passed => verification,
    })
}

/// `Idle` makes the plan replace the Job.
fn of_job(job: JobState, current: Option<i64>, now: &Time) -> Verification {
    match job {
        JobState::Missing | JobState::Lost => Verification::Idle,
        JobState::Foreign => Verification::Failed("another owner's Job has the name of its Job".to_owned()),
        JobState::Pending { generation, .. } | JobState::Ended { generation, .. }
            if generation != current =>
        {
            Verification::Idle
        }
        // A request that waited for the cause to go away could roll the cluster back hours later.
        JobState::Pending { why: Some(why), .. } => Verification::Failed(why),
        JobState::Pending { why: None, .. } | JobState::Running => Verification::Running,
        JobState::Ended { at, .. } if is_expired(at.as_ref(), now) => Verification::Idle,
        JobState::Ended { report: Report::Saved(_) | Report::Verified { .. }, .. } => Verification::Passed,
        JobState::Ended { report: Report::Failed { error } | Report::NoBackup { folder: error }, .. } => {
            Verification::Failed(error)
        }
    }
}

/// The Job has succeeded without a report, as it does with an older sidecar image.
fn passed_unless_expired(completed: Option<Time>, now: &Time) -> Verification {
    if is_expired(completed.as_ref(), now) { Verification::Idle } else { Verification::Passed }
}

fn is_expired(ended: Option<&Time>, now: &Time) -> bool {
    ended.is_some_and(|ended| now.0.as_second() - ended.0.as_second() > VALID_FOR_SECONDS)
}

async fn completion_time(client: &Client, live: &RaftCluster, name: &str) -> Result<Option<Time>, PassError> {
    let namespace = live.namespace().unwrap_or_default();
    let api: Api<Job> = Api::namespaced(client.clone(), &namespace);
    let job = api.get_opt(name).await.doing(|| format!("reading Job {namespace}/{name}"))?;
    Ok(job.and_then(|job| job.status?.completion_time))
}

/// Creates the Job, or deletes an outdated one first; returns why the API server refuses it, if it does.
pub(crate) async fn start(
    client: &Client,
    settings: &Settings,
    live: &RaftCluster,
    backup: &str,
) -> Result<Option<String>, PassError> {
    let Ok(stored) = restores::find_backup(client, live, backup).await? else { return Ok(None) };

    let name = job_name(live, backup);
    if restores::job_state(client, live, &name).await? != JobState::Missing {
        return delete(client, live, backup).await.map(|()| None);
    }
    create(client, settings, live, &name, &stored).await
}

/// What the Job of the pending request has restored, if it has reported that.
pub(crate) async fn result(
    client: &Client,
    live: &RaftCluster,
    backup: &str,
) -> Result<Option<String>, PassError> {
    let job = restores::job_state(client, live, &job_name(live, backup)).await?;
    let JobState::Ended { report: Report::Saved(saved), .. } = job else { return Ok(None) };
    Ok(Some(saved.restore_text()))
}

/// Creates a Job that restores the source into its own work directory.
pub(super) async fn create(
    client: &Client,
    settings: &Settings,
    live: &RaftCluster,
    name: &str,
    stored: &Stored,
) -> Result<Option<String>, PassError> {
    let (wanted, _) = validate::read(live);
    let mut arguments = vec!["backup".to_owned(), "fetch".to_owned()];
    arguments.extend(stored.flags());
    arguments.push(format!("{WORK_PATH}/verified.db"));
    let blueprint = JobBlueprint {
        name,
        owner: &live.controller_owner_ref(&()).unwrap_or_default(),
        wanted: &wanted,
        spec: &live.spec,
        generation: live.metadata.generation,
        settings,
        store: &stored.at,
        account: stored.account.as_deref(),
        arguments: &arguments,
        options: &options(live, stored, wanted.quota_bytes),
        is_read_only: true,
        identity: None,
    };
    jobs::create(client, blueprint, Who::RestoreJob).await
}

/// Deletes the Job of the pending request, with its copy of the file.
pub(crate) async fn delete(client: &Client, live: &RaftCluster, backup: &str) -> Result<(), PassError> {
    jobs::delete(client, (&live.namespace().unwrap_or_default(), &job_name(live, backup))).await
}

fn options(live: &RaftCluster, stored: &Stored, quota_bytes: u64) -> Vec<(&'static str, String)> {
    let mut options = vec![
        ("OUTRIGGER_REPORT", "/dev/termination-log".to_owned()),
        ("OUTRIGGER_QUOTA_BYTES", quota_bytes.to_string()),
    ];
    options.extend(stored.sha256.clone().map(|sha256| ("OUTRIGGER_SHA256", sha256)));
    options.extend(connect_retry(live));
    options.extend(restores::lineage(live, stored));
    options
}

/// The variable that makes a Job retry connections, unless `spec.jobs.env` has it.
pub(super) fn connect_retry(live: &RaftCluster) -> Option<(&'static str, String)> {
    let (retry, default) = CONNECT_RETRY;
    live.spec
        .jobs
        .iter()
        .flat_map(|jobs| &jobs.env)
        .all(|variable| variable.name != retry)
        .then(|| (retry, default.to_owned()))
}

/// One Job for each request, so that no result counts for another request.
pub(super) fn job_name(live: &RaftCluster, backup: &str) -> String {
    let request = format!("{} {} {backup}", live.uid().unwrap_or_default(), recovery::next_attempt(live));
    let digest = digest::digest(&digest::SHA256, request.as_bytes());
    let short: String = digest.as_ref().iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    format!("{}-verify-{short}", live.name_any())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;

    use super::*;

    fn at(second: i64) -> Time {
        Time(Timestamp::from_second(second).unwrap())
    }

    #[test]
    fn only_a_recent_result_for_the_current_spec_counts() {
        let saved = r#"{"key": "a/b.db", "revision": 7, "keys": 2, "bytes": 65568, "sha256": "00"}"#;
        let ended = |message, second, generation| JobState::Ended {
            at: Some(at(second)),
            report: Report::read(Some(message)),
            generation: Some(generation),
        };
        let pending =
            |why: Option<&str>| JobState::Pending { why: why.map(str::to_owned), generation: Some(2) };
        let failed = |problem: &str| Verification::Failed(problem.to_owned());
        for (job, expected) in [
            (JobState::Missing, Verification::Idle),
            (pending(None), Verification::Running),
            (pending(Some("no such Secret")), failed("no such Secret")),
            (ended(saved, 990, 2), Verification::Passed),
            (ended(saved, 990, 1), Verification::Idle),
            (ended(saved, 900, 2), Verification::Idle),
            (ended(r#"{"error": "no such file"}"#, 990, 2), failed("no such file")),
            (ended("outrigger: damaged", 990, 2), failed("its pod exited early with: outrigger: damaged")),
        ] {
            assert_eq!(of_job(job.clone(), Some(2), &at(1000)), expected, "{job:?}");
        }
        assert_eq!(passed_unless_expired(Some(at(990)), &at(1000)), Verification::Passed);
        assert_eq!(passed_unless_expired(Some(at(900)), &at(1000)), Verification::Idle);
    }
}

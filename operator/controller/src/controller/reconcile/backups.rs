//! Looks after RaftBackups: each becomes a Job, and the Job's report its status.
//!
//! All names are fixed by the backup's, so an operator that takes over goes on where its predecessor stopped.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::runtime::controller::{Action, Config, Controller};
use kube::runtime::watcher;
use kube::{Api, ResourceExt as _};
use outrigger_resources::backup::archive::BASE_LABEL;
use outrigger_resources::backup::{Admission, admission, is_scheduled, slot};
use outrigger_resources::cluster::build::JOB_LABEL;
use outrigger_resources::cluster::build::job::{add_site, addresses, recipients};
use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::schedule::Schedule;
use outrigger_resources::cluster::validate;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::backup::{
    BackupPhase, BackupQuorum, BackupSpec, RaftBackup, RaftBackupStatus, TAKE_OVER_ANNOTATION,
};
use outrigger_resources::crd::conditions::{self, Reason, Verdict};
use outrigger_resources::crd::events::EventReason;
use outrigger_resources::velero;
use outrigger_settings::job::{Command, Flag, Report, Variable, Verb, Verified};
use outrigger_text::error_chain;

use super::pass::Tools;
use super::requeue::LONGEST_BACKOFF;
use crate::controller::backup::jobs::{Driver, JobState, Task};
use crate::controller::backup::placement::kubernetes_id;
use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::objects::events::Note;
use crate::controller::objects::watched::{Seen, api};

/// How soon a backup that waits for its cluster, or whose Job is under way, is looked at again; the Job's end is seen at once.
const LOOK_AGAIN: Duration = Duration::from_secs(10);
/// The wait for a write that is already under way.
const SOON: Duration = Duration::from_secs(1);
const RESTORED_BY_VELERO: &str = "not run, because Velero restored this object; the file of the original is unaffected: \
                                  restore with --status-include-resources raftbackups to keep the file's name";
const OLD_IMAGE: &str = "spec.backup.keep.pruneReplacedClusters had no effect on this backup: set spec.sidecar.image to a version that supports it";

/// Looks after the RaftBackups of one namespace, or of all, until `stop`.
pub(crate) async fn watch_backups(
    tools: Arc<Tools>,
    namespace: Option<&str>,
    stop: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let client = &tools.client;
    let backups: Api<Seen<RaftBackup>> = api(client, namespace);
    let jobs: Api<Job> = api(client, namespace);
    Controller::new(backups, watcher::Config::default())
        .owns(jobs, watcher::Config::default().labels(JOB_LABEL))
        .with_config(Config::default().concurrency(4).debounce(Duration::from_millis(100)))
        .graceful_shutdown_on(stop)
        .run(reconcile, |_, _, _| Action::requeue(LONGEST_BACKOFF), Arc::clone(&tools))
        .for_each(|_| std::future::ready(()))
        .await;
}

async fn reconcile(seen: Arc<Seen<RaftBackup>>, tools: Arc<Tools>) -> Result<Action, PassError> {
    let (namespace, name) = (seen.namespace().unwrap_or_default(), seen.name_any());
    match tend(&tools, &namespace, &name).await {
        Ok(action) => Ok(action),
        Err(error) if error.is_conflict() => Ok(Action::requeue(SOON)),
        Err(error) if error.is_namespace_going() => Ok(Action::await_change()),
        Err(error) => {
            tracing::warn!(
                namespace,
                backup = name,
                error = error_chain(&error),
                "cannot reconcile this backup"
            );
            Ok(Action::requeue(LOOK_AGAIN))
        }
    }
}

/// What becomes of a backup now.
enum Next {
    /// It is not this operator's.
    Leave,
    /// It cannot begin yet.
    Wait(String),
    /// It cannot be made.
    Fail(String),
    /// Its Job is to be created.
    Begin(Box<RaftCluster>, Box<BackupSpec>),
}

async fn tend(tools: &Tools, namespace: &str, name: &str) -> Result<Action, PassError> {
    let api: Api<RaftBackup> = Api::namespaced(tools.client.clone(), namespace);
    let live = match api.get_opt(name).await {
        // A newer operator's: its fields are not known here.
        Err(kube::Error::SerdeError(error)) => return Err(PassError::Unreadable(error)),
        read => read.doing(|| format!("reading RaftBackup {namespace}/{name}"))?,
    };
    let Some(live) = live.filter(|live| live.metadata.deletion_timestamp.is_none()) else {
        return Ok(Action::await_change());
    };
    let status = live.status.clone().unwrap_or_default();
    if status.phase.is_some_and(BackupPhase::is_final) {
        return Ok(Action::await_change());
    }
    let cluster = cluster_of(tools, &live).await?;
    let job = Driver::of_backup(&tools.client, &live, cluster.as_ref());
    let next = match job.state().await? {
        JobState::Pending { why } => {
            let pending = RaftBackupStatus { phase: Some(BackupPhase::Pending), message: why, ..status };
            write(tools, live, pending).await?;
            return Ok(Action::requeue(LOOK_AGAIN));
        }
        JobState::Running => {
            let running = RaftBackupStatus { phase: Some(BackupPhase::Running), message: None, ..status };
            write(tools, live, running).await?;
            return Ok(Action::requeue(LOOK_AGAIN));
        }
        // Without a report the file's name is unknown, so another backup is taken.
        JobState::Lost { .. } | JobState::Outdated => {
            job.delete().await?;
            return Ok(Action::requeue(SOON));
        }
        JobState::Ended { mut report, is_current, .. } => {
            if let Report::Saved(saved) = &mut report
                && is_scheduled(&live)
                && !saved.prunes_replaced_clusters
                && is_current
                && cluster.as_ref().is_some_and(prunes_replaced)
            {
                saved.warnings.get_or_insert_default().push(OLD_IMAGE.to_owned());
            }
            end(tools, live, report).await?;
            return Ok(Action::await_change());
        }
        JobState::Foreign => {
            Next::Fail(format!("the Job {} has another owner: create a RaftBackup of another name", job.name))
        }
        JobState::Missing => next(tools, &live, cluster),
    };
    carry_out(tools, live, next).await
}

async fn carry_out(tools: &Tools, live: RaftBackup, next: Next) -> Result<Action, PassError> {
    let status = live.status.clone().unwrap_or_default();
    match next {
        Next::Leave => Ok(Action::requeue(LOOK_AGAIN)),
        Next::Wait(why) => {
            // The cluster's status names a scheduled backup right after its creation.
            let age =
                live.creation_timestamp().map(|time| Timestamp::now().duration_since(time.0).unsigned_abs());
            let again = if age.is_some_and(|age| age < LOOK_AGAIN) { SOON } else { LOOK_AGAIN };
            let pending =
                RaftBackupStatus { phase: Some(BackupPhase::Pending), message: Some(why), ..status };
            write(tools, live, pending).await?;
            Ok(Action::requeue(again))
        }
        Next::Fail(error) => {
            end(tools, live, Report::failed(error)).await?;
            Ok(Action::await_change())
        }
        Next::Begin(cluster, spec) => {
            let started = RaftBackupStatus {
                phase: Some(BackupPhase::Pending),
                message: None,
                cluster_id: cluster.status.as_ref().and_then(|status| status.cluster_id.clone()),
                to: Some(spec.to.clone()),
                service_account_name: spec.service_account_name.clone(),
                started_at: Some(Time(Timestamp::now())),
                ..status
            };
            // Written first, so that of two operators one is refused.
            let live = write(tools, live, started).await?;
            if let Some(refused) = begin(tools, &live, &cluster, &spec).await? {
                end(tools, live, Report::failed(refused)).await?;
                return Ok(Action::await_change());
            }
            Ok(Action::requeue(LOOK_AGAIN))
        }
    }
}

/// A backup's RaftCluster; `None` if there is none.
async fn cluster_of(tools: &Tools, live: &RaftBackup) -> Result<Option<RaftCluster>, PassError> {
    let (namespace, name) = (live.namespace().unwrap_or_default(), &live.spec.cluster);
    let clusters: Api<RaftCluster> = Api::namespaced(tools.client.clone(), &namespace);
    clusters.get_opt(name).await.doing(|| format!("reading RaftCluster {namespace}/{name}"))
}

fn prunes_replaced(cluster: &RaftCluster) -> bool {
    cluster.spec.backup.as_ref().is_some_and(|backup| backup.keep.prune_replaced_clusters)
}

/// Whether a backup without a Job can begin.
fn next(tools: &Tools, live: &RaftBackup, cluster: Option<RaftCluster>) -> Next {
    // It would store today's data under the name of an old backup. If Velero restores the status, that replaces this failure.
    if live.labels().contains_key(velero::RESTORE_LABEL) {
        return Next::Fail(RESTORED_BY_VELERO.to_owned());
    }
    let namespace = live.namespace().unwrap_or_default();
    let name = &live.spec.cluster;
    let Some(cluster) = cluster else {
        return Next::Fail(format!("there is no RaftCluster {name} in the namespace {namespace}"));
    };
    let status = cluster.status.as_ref();
    if !tools.owners.is_ours(status.and_then(|status| status.operator.as_deref())) {
        return Next::Leave;
    }
    let Some(spec) = cluster.spec.backup.clone() else {
        let said = "has no backup destination: set its spec.backup.to, and create another RaftBackup";
        return Next::Fail(format!("the RaftCluster {name} {said}"));
    };
    if cluster.spec.hibernated {
        return Next::Fail(format!("the RaftCluster {name} is hibernated: none of its members runs"));
    }
    if status.is_none_or(|status| status.cluster_id.is_none()) {
        return Next::Wait(format!("waiting for {name} to be bootstrapped"));
    }
    match admission(live, status.and_then(|status| status.backup.as_ref())) {
        Admission::Run => Next::Begin(Box::new(cluster), Box::new(spec)),
        Admission::Wait => Next::Wait(format!("waiting for the scheduled time of {name}")),
        Admission::Past => Next::Fail(
            "not run, because its scheduled time has passed; if this object was recreated, the file of the original is unaffected".to_owned(),
        ),
    }
}

/// Creates the Job; returns why it is refused, if it is.
async fn begin(
    tools: &Tools,
    live: &RaftBackup,
    cluster: &RaftCluster,
    spec: &BackupSpec,
) -> Result<Option<String>, PassError> {
    let (wanted, _) = validate::read(cluster);
    let members = cluster.status.iter().flat_map(|status| &status.members).map(|member| member.name.clone());
    // Only voters are asked: learners have another DNS domain.
    let pods: Vec<String> = members.filter(|pod| wanted.name.pod_id(pod).is_some_and(PodId::votes)).collect();
    let mut command = Command::new(Verb::Save);
    command.flag(Flag::MEMBERS, addresses(&wanted, &tools.settings, &pods));
    command.flag(Flag::NAME, format!("{}/{}", wanted.namespace, wanted.name));
    command.flag(Flag::LABEL, live.name_any());
    command.switch(Flag::STALE, live.spec.quorum == BackupQuorum::NotRequired);
    add_retention(live, cluster, spec, &mut command);
    command.flags(Flag::ENCRYPT_TO, recipients(spec));
    add_variables(live, cluster, spec, &mut command);
    add_site(&mut command, &cluster.spec, kubernetes_id(&tools.client, cluster).await?.as_deref());
    let job = Driver::of_backup(&tools.client, live, Some(cluster));
    job.create(&tools.settings, cluster, &wanted, Task::in_store(command, spec)).await
}

/// The kind of the backup, and what its Job deletes. While verification fails, the old files may be the only ones that restore.
fn add_retention(live: &RaftBackup, cluster: &RaftCluster, spec: &BackupSpec, command: &mut Command) {
    let verified =
        cluster.status.as_ref().and_then(|status| status.backup.as_ref()?.verification.as_ref()?.passed);
    let continuous = spec.continuous.as_ref().filter(|_| live.labels().contains_key(BASE_LABEL));
    command.switch(Flag::SCHEDULED, is_scheduled(live));
    command.switch(Flag::BASE, continuous.is_some());
    if verified != Some(false) {
        command.flags(Flag::KEEP_LAST, is_scheduled(live).then_some(spec.keep.last));
        command.flags(Flag::KEEP_DAYS, is_scheduled(live).then_some(spec.keep.days));
        command.flags(Flag::WINDOW_DAYS, continuous.map(|continuous| continuous.window_days));
    }
}

fn add_variables(live: &RaftBackup, cluster: &RaftCluster, spec: &BackupSpec, command: &mut Command) {
    // `keep.last` promises that many times of the schedule, however many files were written for them.
    if let Some(Ok(schedule)) = Schedule::of(spec).filter(|_| is_scheduled(live)) {
        let count = usize::try_from(spec.keep.last).unwrap_or(1);
        let since = schedule.oldest_of_last(count, slot(live).unwrap_or_else(Timestamp::now));
        command.variable(Variable::KEEP_SINCE, Some(since));
    }
    let status = cluster.status.as_ref();
    let recovery = status.and_then(|status| status.recovery.as_ref());
    let is_recovered = recovery.is_some_and(|recovery| !recovery.retired_clusters.is_empty());
    let is_restored = is_recovered || status.is_some_and(|status| status.restored.is_some());
    let cluster_id = status.and_then(|status| status.cluster_id.as_ref());
    let takes_over = cluster_id.is_some() && cluster.annotations().get(TAKE_OVER_ANNOTATION) == cluster_id;
    command.variable(Variable::RESTORED, is_restored.then_some(true));
    command.variable(Variable::TAKE_OVER, takes_over.then_some(true));
    command.variable(Variable::PRUNE_REPLACED_CLUSTERS, prunes_replaced(cluster).then_some(true));
}

/// Writes a backup's end, and tells of it.
async fn end(tools: &Tools, live: RaftBackup, report: Report) -> Result<(), PassError> {
    let now = Time(Timestamp::now());
    let mut status = live.status.clone().unwrap_or_default();
    status.completed_at = Some(now.clone());
    let (is_complete, note) = match report {
        Report::Saved(saved) => {
            let said =
                format!("{} keys up to revision {} are stored as {}", saved.keys, saved.revision, saved.key);
            status.phase = Some(BackupPhase::Complete);
            status.message = saved.warnings.filter(|all| !all.is_empty()).map(|all| all.join("; "));
            status.restore_problem = saved.restore_problem;
            (status.key, status.sha256, status.member) = (Some(saved.key), Some(saved.sha256), saved.member);
            (status.revision, status.keys, status.bytes) =
                (Some(saved.revision), saved.keys.try_into().ok(), saved.bytes.try_into().ok());
            (true, Note::normal(EventReason::BackupComplete, said))
        }
        // Only other Jobs send the other two reports.
        Report::Failed { error, .. }
        | Report::NoBackup { folder: error }
        | Report::Verified(Verified { verified: error, .. }) => {
            // What it waited for is most likely why.
            let error = status
                .message
                .take()
                .map_or(error.clone(), |waited| format!("{error}; before that: {waited}"));
            status.phase = Some(BackupPhase::Failed);
            status.message = Some(error.clone());
            (false, Note::warning(EventReason::BackupFailed, error))
        }
    };
    let generation = live.metadata.generation;
    let said = status.message.clone().unwrap_or_default();
    for (kind, holds) in [("Complete", is_complete), ("Failed", !is_complete)] {
        let reason = if is_complete { Reason::BackupComplete } else { Reason::BackupFailed };
        let verdict = Verdict { holds, reason, message: said.clone() };
        conditions::upsert(&mut status.conditions, kind, verdict, generation, &now);
    }
    let live = write(tools, live, status).await?;
    tools.teller.tell(&live, vec![note]).await;
    Ok(())
}

/// Writes the status if it has changed, under the version that was read.
async fn write(tools: &Tools, live: RaftBackup, status: RaftBackupStatus) -> Result<RaftBackup, PassError> {
    if live.status.as_ref() == Some(&status) {
        return Ok(live);
    }
    let (namespace, name) = (live.namespace().unwrap_or_default(), live.name_any());
    let api: Api<RaftBackup> = Api::namespaced(tools.client.clone(), &namespace);
    let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    let new = RaftBackup { status: Some(status), ..live };
    let written = api.replace_status(&name, &how, &new).await;
    written.doing(|| format!("writing the status of RaftBackup {namespace}/{name}"))
}

#[cfg(test)]
mod tests;

//! Drives the Jobs of backups, restores and verifications: creates them, reads their reports, and decides when one is outdated.
//!
//! A Job's Secret belongs to the Job, and goes with it. So the Job is created first; its pod waits for the Secret.

use std::time::Duration;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, Client, Resource as _, ResourceExt as _};
use outrigger_resources::backup::Stored;
use outrigger_resources::certificates::for_job;
use outrigger_resources::cluster::build::job::{
    GENERATION_ANNOTATION, JobBlueprint, TLS_VOLUME, WORKER, backup_job_name, job, job_pods, secret,
};
use outrigger_resources::cluster::build::{JOB_LABEL, Settings, authority_name};
use outrigger_resources::cluster::ids::ClusterName;
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::backup::{BackupSpec, BackupTarget, RaftBackup};
use outrigger_settings::job::{Command, Report};
use outrigger_tls::{Cluster, Identity, Who};

use super::{job_start, placement};
use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::certificates;
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::objects::fail_point;

/// How far a Job is.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum JobState {
    /// There is none.
    Missing,
    /// An object of that name belongs to somebody else.
    Foreign,
    /// It has not started, and the RaftCluster has changed since it was created. A Job is immutable, so it must be recreated.
    Outdated,
    /// No pod is running; `why` is set if one cannot start.
    Pending { why: Option<String> },
    /// Its pod is running.
    Running,
    /// It has succeeded without a report: its pod is gone, or its image is older.
    Lost { age: Duration },
    /// It has completed or failed. It is current unless the RaftCluster has changed since it was created.
    Ended { report: Report, age: Duration, is_current: bool },
}

/// What a Job runs, and against which store.
pub(crate) struct Task<'a> {
    command: Command,
    store: &'a BackupTarget,
    account: Option<&'a str>,
    identity: Option<&'a str>,
}

impl<'a> Task<'a> {
    /// In the cluster's own store.
    pub(crate) fn in_store(command: Command, spec: &'a BackupSpec) -> Self {
        Self { command, store: &spec.to, account: spec.service_account_name.as_deref(), identity: None }
    }

    /// In the store of a restore's source.
    pub(super) fn at_source(command: Command, stored: &'a Stored) -> Self {
        Self {
            command,
            store: &stored.at,
            account: stored.account.as_deref(),
            identity: stored.identity.as_deref(),
        }
    }
}

/// One Job, which need not exist.
pub(crate) struct Driver<'a> {
    pub(crate) name: String,
    client: &'a Client,
    namespace: String,
    owner: OwnerReference,
    who: Who,
    /// The current generation of the RaftCluster, if there is one.
    generation: Option<i64>,
}

impl<'a> Driver<'a> {
    /// A Job that restores or verifies.
    pub(super) fn of_cluster(client: &'a Client, cluster: &RaftCluster, name: String) -> Self {
        Self {
            name,
            client,
            namespace: cluster.namespace().unwrap_or_default(),
            owner: cluster.controller_owner_ref(&()).unwrap_or_default(),
            who: Who::RestoreJob,
            generation: cluster.metadata.generation,
        }
    }

    pub(crate) fn of_backup(client: &'a Client, backup: &RaftBackup, cluster: Option<&RaftCluster>) -> Self {
        Self {
            name: backup_job_name(&backup.name_any()),
            client,
            namespace: backup.namespace().unwrap_or_default(),
            owner: backup.controller_owner_ref(&()).unwrap_or_default(),
            who: Who::BackupJob,
            generation: cluster.and_then(|cluster| cluster.metadata.generation),
        }
    }

    fn api(&self) -> Api<Job> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Reads the Job. One that runs gets its certificate, if an operator died before it wrote that.
    pub(crate) async fn state(&self) -> Result<JobState, PassError> {
        let Self { name, client, namespace, owner, .. } = self;
        let live = self.api().get_opt(name).await.doing(|| format!("reading Job {namespace}/{name}"))?;
        let Some(live) = live else { return Ok(JobState::Missing) };
        if live.owner_references().iter().all(|found| found.uid != owner.uid) {
            let is_of_a_former =
                |found: &OwnerReference| found.kind == owner.kind && found.name == owner.name;
            let is_left_over = live.owner_references().iter().any(is_of_a_former);
            return Ok(if is_left_over { JobState::Outdated } else { JobState::Foreign });
        }
        let made_from = live.annotations().get(GENERATION_ANNOTATION).and_then(|text| text.parse().ok());
        let is_current = self.generation.is_none() || self.generation == made_from;
        let (pods, now) = (pods(client, &live).await?, Timestamp::now());
        let mut conditions = live.status.iter().flat_map(|status| status.conditions.iter().flatten());
        let Some(ended) =
            conditions.find(|found| has_ended(&found.type_).is_some() && found.status == "True")
        else {
            certify(client, &live, self.who.clone()).await?;
            return Ok(match pods.iter().any(job_start::has_started) {
                true => JobState::Running,
                false if is_current => {
                    JobState::Pending { why: job_start::obstacle(client, &live, &pods, now).await? }
                }
                false => JobState::Outdated,
            });
        };
        let age = ended
            .last_transition_time
            .as_ref()
            .map_or(Duration::MAX, |at| now.duration_since(at.0).try_into().unwrap_or_default());
        let report = match (Report::read(last_message(&pods).as_deref()), ended.reason.as_deref()) {
            (Report::Failed { .. }, _) if has_ended(&ended.type_) == Some(true) => {
                return Ok(JobState::Lost { age });
            }
            // Its pods are gone by then.
            (Report::Failed { .. }, Some("DeadlineExceeded")) => Report::failed(
                "its Job did not finish in time: check the backup storage and the network path to it",
            ),
            (report, _) => report,
        };
        Ok(JobState::Ended { report, age, is_current })
    }

    /// Creates the Job with its certificate; returns why the API server refuses it, if it does.
    pub(crate) async fn create(
        &self,
        settings: &Settings,
        cluster: &RaftCluster,
        wanted: &Wanted,
        task: Task<'_>,
    ) -> Result<Option<String>, PassError> {
        let Self { name, client, namespace, owner, .. } = self;
        let Task { ref command, store, account, identity } = task;
        let (spec, generation) = (&cluster.spec, cluster.metadata.generation);
        let mut job = job(JobBlueprint {
            name,
            owner,
            wanted,
            spec,
            generation,
            settings,
            store,
            account,
            command,
            identity,
        });
        placement::unpin(client, namespace, store, &mut job).await?;
        // A part of the user's template is in it, whose mistakes are told like the API server's refusals.
        let job: Job = match serde_json::from_value(job) {
            Ok(job) => job,
            Err(problem) => return Ok(Some(format!("spec.template does not fit a Job: {problem}"))),
        };
        let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        let created = match self.api().create(&how, &job).await {
            Ok(created) => created,
            // The next reconcile finds out whose it is.
            Err(kube::Error::Api(status)) if status.is_already_exists() => return Ok(None),
            Err(error) => {
                let refused: Result<Job, _> = Err(error).doing(|| format!("creating Job {namespace}/{name}"));
                return refused.map(|_| None).or_else(|error| error.refusal().map(Some));
            }
        };
        tracing::info!(job = name, namespace, "created");
        fail_point::reached("job-created");
        certify(client, &created, self.who.clone()).await?;
        Ok(None)
    }

    /// Deletes the Job with its pods and its Secret, so that another one of its name can be created.
    pub(crate) async fn delete(&self) -> Result<(), PassError> {
        match self.api().delete(&self.name, &DeleteParams::background()).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
            Err(error) => Err(error).doing(|| format!("deleting Job {}/{}", self.namespace, self.name)),
        }
    }
}

/// Whether a Job with this condition has done its work; `None` if it goes on. `Complete` and `Failed` come only once all of its pods are gone, which those on a
/// dead node never are.
fn has_ended(condition: &str) -> Option<bool> {
    match condition {
        "Complete" | "SuccessCriteriaMet" => Some(true),
        "Failed" | "FailureTarget" => Some(false),
        _ => None,
    }
}

/// The pods of a Job, without those that a deleted Job of the same name has left.
async fn pods(client: &Client, job: &Job) -> Result<Vec<Pod>, PassError> {
    let (namespace, name) = (job.namespace().unwrap_or_default(), job.name_any());
    let api: Api<Pod> = Api::namespaced(client.clone(), &namespace);
    let selected = ListParams::default().labels(&job_pods(&name));
    let pods = api.list(&selected).await.doing(|| format!("listing the pods of Job {namespace}/{name}"))?;
    let is_own =
        |pod: &Pod| pod.owner_references().iter().any(|owner| Some(&owner.uid) == job.metadata.uid.as_ref());
    Ok(pods.into_iter().filter(is_own).collect())
}

/// What the newest of a Job's ended pods says.
fn last_message(pods: &[Pod]) -> Option<String> {
    let ended = pods.iter().filter_map(|pod| {
        let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
        let worker = statuses.iter().find(|status| status.name == WORKER)?;
        let ended = worker.state.as_ref()?.terminated.as_ref()?;
        Some((ended.finished_at.clone(), ended.message.clone()))
    });
    ended.max_by(|(one, _), (other, _)| one.cmp(other)).and_then(|(_, message)| message)
}

/// Writes the Secret of a Job, unless it is there.
async fn certify(client: &Client, job: &Job, who: Who) -> Result<(), PassError> {
    let (namespace, name) = (job.namespace().unwrap_or_default(), job.name_any());
    let pod = job.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    if pod
        .and_then(|pod| pod.volumes.as_ref())
        .is_some_and(|volumes| volumes.iter().all(|volume| volume.name != TLS_VOLUME))
    {
        return Ok(());
    }
    let api: Api<Secret> = Api::namespaced(client.clone(), &namespace);
    let cluster = ClusterName(job.labels().get(JOB_LABEL).cloned().unwrap_or_default());
    if let Some(live) = api.get_opt(&name).await.doing(|| format!("reading Secret {namespace}/{name}"))? {
        // The Secret of an earlier Job of this name is garbage collected, and then written again. If a backup tool has restored it
        // without its owner, it would stay, with an expired certificate.
        let is_orphan =
            live.owner_references().is_empty() && live.labels().get(JOB_LABEL) == Some(&cluster.0);
        if !is_orphan {
            return Ok(());
        }
        api.delete(&name, &DeleteParams::default())
            .await
            .doing(|| format!("deleting Secret {namespace}/{name}"))?;
    }
    let authority = authority_name(&cluster);
    let authority =
        api.get_opt(&authority).await.doing(|| format!("reading Secret {namespace}/{authority}"))?;
    let Some(authority) = authority else { return Ok(()) };
    let identity =
        Identity { cluster: Cluster { namespace: namespace.clone(), name: cluster.0.clone() }, who };
    let files = for_job(certificates::files(&authority), identity, Timestamp::now().as_second())?;
    let Some(files) = files else { return Ok(()) };
    let owner = job.controller_owner_ref(&()).unwrap_or_default();
    let secret = secret((&namespace, &name), &cluster, &owner, &files);
    let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    api.create(&how, &secret).await.map(drop).doing(|| format!("creating Secret {namespace}/{name}"))
}

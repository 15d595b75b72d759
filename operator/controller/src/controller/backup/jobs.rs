//! Creates the Jobs that move snapshot files, and reads what they report.
//!
//! A Job's Secret belongs to the Job, and goes with it. So the Job is created first; its pod waits for the Secret.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{OwnerReference, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, Client, Resource as _, ResourceExt as _};
use outrigger_resources::backup::Report;
use outrigger_resources::certificates::for_job;
use outrigger_resources::cluster::build::job::{
    GENERATION_ANNOTATION, JobBlueprint, TLS_VOLUME, WORKER, job, job_pods, secret,
};
use outrigger_resources::cluster::build::{JOB_LABEL, authority_name};
use outrigger_resources::cluster::ids::ClusterName;
use outrigger_tls::{Cluster, Identity, Who};

use super::{job_start, placement};
use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::certificates;
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::objects::fail_point;

/// How far a Job is.
///
/// `generation` is that of the RaftCluster when the Job was created. A Job is immutable, so it is recreated to pick up a changed spec.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum JobState {
    /// There is none.
    Missing,
    /// An object of that name belongs to somebody else.
    Foreign,
    /// No pod is running; `why` is set if one cannot start.
    Pending { why: Option<String>, generation: Option<i64> },
    /// Its pod is running.
    Running,
    /// It has done its work, and its report is lost with its pod.
    Lost,
    /// It has completed or failed.
    Ended { at: Option<Time>, report: Report, generation: Option<i64> },
}

/// Reads a Job of this owner. One that runs gets its certificate, if an operator died before it wrote that.
pub(crate) async fn state(
    client: &Client,
    (namespace, name): (&str, &str),
    owner: &OwnerReference,
    who: Who,
) -> Result<JobState, PassError> {
    let api: Api<Job> = Api::namespaced(client.clone(), namespace);
    let live = api.get_opt(name).await.doing(|| format!("reading Job {namespace}/{name}"))?;
    let Some(live) = live else { return Ok(JobState::Missing) };
    if live.owner_references().iter().all(|found| found.uid != owner.uid) {
        let is_of_a_former = |found: &OwnerReference| found.kind == owner.kind && found.name == owner.name;
        // That of a deleted owner of this name goes soon.
        let is_going = live.owner_references().iter().any(is_of_a_former);
        return Ok(if is_going {
            JobState::Pending { why: None, generation: None }
        } else {
            JobState::Foreign
        });
    }
    let generation = live.annotations().get(GENERATION_ANNOTATION).and_then(|text| text.parse().ok());
    let pods = pods(client, &live).await?;
    let conditions = live.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let mut ended = conditions.filter(|found| has_ended(&found.type_).is_some() && found.status == "True");
    let Some(ended) = ended.next() else {
        certify(client, &live, who).await?;
        if pods.iter().any(job_start::has_started) {
            return Ok(JobState::Running);
        }
        let why = job_start::obstacle(client, &live, &pods, Timestamp::now()).await?;
        return Ok(JobState::Pending { why, generation });
    };
    let report = Report::read(last_message(&pods).as_deref());
    if has_ended(&ended.type_) == Some(true) && report.problem().is_some() {
        return Ok(JobState::Lost);
    }
    let report = match (report, ended.reason.as_deref()) {
        // Its pods are gone by then.
        (Report::Failed { .. }, Some("DeadlineExceeded")) => Report::Failed {
            error: "its Job did not finish in time: check the backup storage and the network path to it"
                .to_owned(),
        },
        (report, _) => report,
    };
    Ok(JobState::Ended { at: ended.last_transition_time.clone(), report, generation })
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

/// Creates a Job with its certificate; returns why the API server refuses it, if it does.
pub(crate) async fn create(
    client: &Client,
    blueprint: JobBlueprint<'_>,
    who: Who,
) -> Result<Option<String>, PassError> {
    let (name, namespace) = (blueprint.name, &blueprint.wanted.namespace);
    let jobs: Api<Job> = Api::namespaced(client.clone(), namespace);
    let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    let mut wanted = job(blueprint);
    placement::unpin(client, namespace, blueprint.store, &mut wanted).await?;
    // A part of the user's template is in it, whose mistakes are told like the API server's refusals.
    let wanted: Job = match serde_json::from_value(wanted) {
        Ok(wanted) => wanted,
        Err(problem) => return Ok(Some(format!("spec.template does not fit a Job: {problem}"))),
    };
    let created = match jobs.create(&how, &wanted).await {
        Ok(created) => created,
        // Somebody was faster: whose it is, is seen next.
        Err(kube::Error::Api(status)) if status.is_already_exists() => return Ok(None),
        Err(error) => {
            let refused: Result<Job, _> = Err(error).doing(|| format!("creating Job {namespace}/{name}"));
            return refused.map(|_| None).or_else(|error| error.refusal().map(Some));
        }
    };
    tracing::info!(job = name, namespace, "created");
    fail_point::reached("job-created");
    certify(client, &created, who).await?;
    Ok(None)
}

/// Deletes a Job with its pods and its Secret, so that another one of its name can be created.
pub(crate) async fn delete(client: &Client, (namespace, name): (&str, &str)) -> Result<(), PassError> {
    let api: Api<Job> = Api::namespaced(client.clone(), namespace);
    match api.delete(name, &DeleteParams::background()).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        Err(error) => Err(error).doing(|| format!("deleting Job {namespace}/{name}")),
    }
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

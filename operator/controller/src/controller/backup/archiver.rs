//! Maintains the archiver's Deployment and certificate, and finds out why it does not run.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, PostParams};
use kube::{Api, Resource as _, ResourceExt as _};
use outrigger_resources::certificates::for_worker;
use outrigger_resources::cluster::build::archiver::{ARCHIVER_LABEL, deployment, name};
use outrigger_resources::cluster::build::{JOB_LABEL, authority_name, job};
use outrigger_resources::crd::backup::BackupSpec;
use outrigger_tls::{Cluster, Identity, Who, Window};

use super::subject::Subject;
use super::{job_start, placement};
use crate::controller::objects::apply::{Applier, MANAGER, Obstacle, Written};
use crate::controller::objects::certificates;
use crate::controller::objects::errors::{Doing as _, PassError};

/// On the Secret: the Deployment, the version of the CA's Secret, and the day. A change renews the certificate.
const ISSUED_ANNOTATION: &str = "outrigger.dev/issued-for";
const DAY_SECONDS: i64 = 86_400;
/// How long archiving goes on without the operator.
const LIFETIME_SECONDS: i64 = 30 * DAY_SECONDS;

/// Applies the archiver. Returns why it does not run as the spec says, if it does not.
pub(super) async fn apply(
    subject: Subject<'_>,
    backup: &BackupSpec,
    written: &mut Written,
) -> Result<Option<String>, PassError> {
    let Subject { client, settings, live, wanted, report } = subject;
    let (uid, name, namespace) = (live.uid().unwrap_or_default(), name(&wanted.name), &wanted.namespace);
    let kubernetes_id = placement::kubernetes_id(client, live).await?;
    let mut archiver = deployment(live, wanted, backup, settings, kubernetes_id.as_deref());
    placement::unpin(client, namespace, &backup.to, &mut archiver).await?;
    // Like the backup Jobs, it follows the spec during a pause.
    let mut applier = Applier::new(client, wanted, &uid, written, true);
    applier.one::<Deployment>(&archiver).await?;
    let refusal = match applier.finish().obstacles.pop() {
        Some(Obstacle::NameConflict(object)) => {
            return Ok(Some(format!("{object} has another owner: rename it")));
        }
        Some(Obstacle::Refused(why) | Obstacle::Headless(why)) => Some(why),
        None => None,
    };
    let api: Api<Deployment> = Api::namespaced(client.clone(), namespace);
    let Some(deployment) =
        api.get_opt(&name).await.doing(|| format!("reading Deployment {namespace}/{name}"))?
    else {
        return Ok(refusal);
    };
    if let Some(problem) = certify(subject, &deployment).await?.or(refusal) {
        return Ok(Some(problem));
    }
    // During an update, the report may be that of the old pod, with the old store and keys.
    let is_updating = deployment.status.as_ref().is_some_and(|status| status.unavailable_replicas > Some(0));
    if report.is_some() && !is_updating {
        return Ok(None);
    }
    let silent = report
        .is_none()
        .then(|| format!("no member has heard from it: see kubectl logs deploy/{name} -n {namespace}"));
    Ok(obstacle(subject, &deployment).await?.or(silent))
}

/// Deletes the Deployment, which owns the Secret.
pub(super) async fn delete(subject: Subject<'_>, written: &mut Written) -> Result<(), PassError> {
    let uid = subject.live.uid().unwrap_or_default();
    Applier::new(subject.client, subject.wanted, &uid, written, true)
        .gone::<Deployment>(&name(&subject.wanted.name))
        .await
}

async fn obstacle(
    Subject { client, wanted, .. }: Subject<'_>,
    deployment: &Deployment,
) -> Result<Option<String>, PassError> {
    let mut conditions = deployment.status.iter().flat_map(|status| status.conditions.iter().flatten());
    if let Some(failure) = conditions.find(|found| found.type_ == "ReplicaFailure" && found.status == "True")
    {
        return Ok(failure.message.clone());
    }
    let api: Api<Pod> = Api::namespaced(client.clone(), &wanted.namespace);
    let pods = api.list(&ListParams::default().labels(&format!("{ARCHIVER_LABEL}={}", wanted.name))).await;
    let pods = pods.doing(|| format!("listing the archiver's pods in {}", wanted.namespace))?;
    let Some(pod) = pods.into_iter().max_by_key(kube::ResourceExt::creation_timestamp) else {
        return Ok(None);
    };
    if let Some(error) = exit_message(&pod) {
        return Ok(Some(format!("the pod {} exited with: {error}", pod.name_any())));
    }
    job_start::obstacle(client, deployment, &[pod], Timestamp::now()).await
}

fn exit_message(pod: &Pod) -> Option<&str> {
    let container = pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|found| !found.ready)?;
    let log = container.last_state.as_ref()?.terminated.as_ref()?.message.as_ref()?;
    log.lines().find_map(|line| line.strip_prefix("error: "))
}

/// Writes or renews the certificate. Returns why it cannot, if it cannot.
async fn certify(
    Subject { client, wanted, .. }: Subject<'_>,
    deployment: &Deployment,
) -> Result<Option<String>, PassError> {
    let (namespace, name, now) = (&wanted.namespace, deployment.name_any(), Timestamp::now().as_second());
    let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let read =
        async |name: &str| api.get_opt(name).await.doing(|| format!("reading Secret {namespace}/{name}"));
    let (Some(authority), live) = (read(&authority_name(&wanted.name)).await?, read(&name).await?) else {
        return Ok(None);
    };
    let owner = deployment.controller_owner_ref(&()).unwrap_or_default();
    let issued =
        format!("{}/{}/{}", owner.uid, authority.resource_version().unwrap_or_default(), now / DAY_SECONDS);
    if let Some(live) = &live {
        if live.labels().get(JOB_LABEL) != Some(&wanted.name.0) {
            return Ok(Some(format!("Secret {namespace}/{name} has another owner: rename it")));
        }
        if live.annotations().get(ISSUED_ANNOTATION) == Some(&issued) {
            return Ok(None);
        }
    }
    let identity = Identity {
        cluster: Cluster { namespace: namespace.clone(), name: wanted.name.0.clone() },
        who: Who::BackupJob,
    };
    let Some(files) =
        for_worker(certificates::files(&authority), identity, Window { now, lifetime: LIFETIME_SECONDS })?
    else {
        return Ok(None);
    };
    let mut secret = job::secret((namespace, &name), &wanted.name, &owner, &files);
    secret.annotations_mut().insert(ISSUED_ANNOTATION.to_owned(), issued);
    secret.metadata.resource_version = live.as_ref().and_then(kube::ResourceExt::resource_version);
    let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    let written = if live.is_some() {
        api.replace(&name, &how, &secret).await
    } else {
        api.create(&how, &secret).await
    };
    written.map(|_| None).doing(|| format!("writing Secret {namespace}/{name}"))
}

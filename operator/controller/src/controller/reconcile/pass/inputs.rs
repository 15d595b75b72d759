//! Reads the Secrets and ConfigMaps of a singleton's pods, and tells each wrapper whether its pod is outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret};
use kube::{Api, ResourceExt as _};
use outrigger_proto::v1::direct_singleton_request::Directive;
use outrigger_resources::admin_client::{AdminClients, AdminError, Callee};
use outrigger_resources::cluster::ids::{PodId, Pool};
use outrigger_resources::cluster::singleton::inputs::{self, Assessment, Digests, Object, Observed};
use tokio::time::timeout;

use super::Request;
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::observed::observe::Objects;

/// A pod on a lost node delays each reconcile by this much until it is told.
const DIRECTIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// What is remembered between reconciles.
#[derive(Debug, Default)]
pub(crate) struct Inputs {
    /// The objects to watch, as in `Secret/wiki`.
    pub(crate) names: BTreeSet<String>,
    digests: Digests,
}

/// What each pod's wrapper was last told, by the pod's UID.
pub(super) type Told = BTreeMap<String, bool>;

/// Reads the objects that the status records. This comes before the pods are listed.
pub(super) async fn read_recorded(request: &Request<'_>) -> Result<inputs::Objects, PassError> {
    let recorded = request.previous.singleton.iter().flat_map(|singleton| &singleton.inputs);
    read(request, recorded.flat_map(|inputs| inputs.resource_versions.keys().cloned()).collect()).await
}

/// Finds the outdated pods. `found` is from [`read_recorded`].
pub(super) async fn assess(
    request: &Request<'_>,
    objects: &Objects,
    mut found: inputs::Objects,
    memory: &mut Inputs,
) -> Result<Option<Assessment>, PassError> {
    let Request { live, wanted, .. } = request;
    let Some(singleton) = &wanted.singleton else {
        memory.names.clear();
        return Ok(None);
    };
    let pods = BTreeMap::from_iter(with_wrappers(objects));
    memory.names = inputs::names(&live.spec.template, pods.values().copied());
    found.retain(|name, _| memory.names.contains(name));
    let others = memory.names.iter().filter(|name| !found.contains_key(*name)).cloned().collect();
    found.extend(read(request, others).await?);
    let by_hand = objects
        .iter()
        .filter(|_| !wanted.restart_outdated)
        .flat_map(|set| set.pods.iter().filter(|(_, pod)| set.is_outdated(pod)).map(|(id, _)| *id));
    let observed = Observed {
        name: &wanted.name,
        wanted: singleton,
        template: &live.spec.template,
        pods,
        wanted_pods: usize::from(wanted.sizes[Pool::Main]) + usize::from(wanted.sizes[Pool::Learners]),
        updated_by_hand: by_hand.collect(),
        objects: &found,
        previous: &request.previous.singleton.clone().unwrap_or_default(),
        now: request.now.0,
    };
    Ok(Some(inputs::assess(&observed, &mut memory.digests)))
}

/// Tells the wrappers that do not know yet. A new operator tells each of them once, because a wrapper remembers what it was told.
pub(super) async fn tell_wrappers(
    request: &Request<'_>,
    objects: &Objects,
    assessment: &Assessment,
    clients: &AdminClients,
    told: &mut Told,
) {
    told.retain(|uid, _| objects.pods().any(|pod| pod.metadata.uid.as_ref() == Some(uid)));
    let mut calls = Vec::new();
    for (id, pod) in with_wrappers(objects).filter(|(_, pod)| pod.metadata.deletion_timestamp.is_none()) {
        let is_barred = assessment.is_barred(id);
        let Some((uid, address)) = pod.uid().zip(objects.address(id)) else { continue };
        // A current pod that is still starting has nothing to forget.
        let has_started = pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Running");
        if told.get(&uid) == Some(&is_barred) || !(is_barred || has_started) {
            continue;
        }
        // The outcome of a call that fails is unknown.
        told.remove(&uid);
        let at = Callee { pod: request.wanted.name.pod(id), address };
        calls.push(async move {
            let call = clients.direct_singleton(&at, Directive::Outdated(is_barred));
            match timeout(DIRECTIVE_TIMEOUT, call).await.ok()? {
                // A wrapper of 0.5.0 refuses for good. Its pod is recreated or its run handed over all the same.
                Ok(()) | Err(AdminError::Refused { .. }) => Some((uid, is_barred)),
                Err(error) => {
                    tracing::debug!(%error, "cannot tell a wrapper whether its pod is outdated");
                    None
                }
            }
        });
    }
    told.extend(join_all(calls).await.into_iter().flatten());
}

fn with_wrappers(objects: &Objects) -> impl Iterator<Item = (PodId, &Pod)> {
    objects.iter().flat_map(|set| &set.pods).filter(|(id, _)| !id.is_arbiter()).map(|(id, pod)| (*id, pod))
}

async fn read(request: &Request<'_>, names: Vec<String>) -> Result<inputs::Objects, PassError> {
    let objects = try_join_all(Vec::from_iter(names.iter().map(|name| read_one(request, name)))).await?;
    Ok(names.into_iter().zip(objects).collect())
}

async fn read_one(request: &Request<'_>, object: &str) -> Result<Option<Object>, PassError> {
    let (client, namespace) = (request.tools.client.clone(), &request.wanted.namespace);
    let (kind, name) = object.split_once('/').unwrap_or_default();
    // No object has such a name, and a request for it would fail the whole reconcile.
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '.');
    if !name.starts_with(|first: char| first.is_ascii_alphanumeric()) || !name.chars().all(is_plain) {
        return Ok(None);
    }
    let found = if kind == "Secret" {
        Api::<Secret>::namespaced(client, namespace).get_opt(name).await.map(|found| found.map(Object::from))
    } else {
        Api::<ConfigMap>::namespaced(client, namespace)
            .get_opt(name)
            .await
            .map(|found| found.map(Object::from))
    };
    found.doing(|| format!("reading {kind} {namespace}/{name}"))
}

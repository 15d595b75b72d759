//! Finds the pods that have started with an older Secret, ConfigMap or image than a new pod would get. These are a pod's *inputs*. Pure.
//!
//! Kubernetes does not say which version a container has read. So when an object changes, every pod that exists by then and uses it is
//! outdated for good. For that, the objects must be read before the pods are listed.

mod images;
mod objects;
mod references;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use outrigger_plan::singleton::Stale;
use serde_json::{Value, json};

use self::images::Images;
use self::objects::Versions;
pub use self::objects::{Digests, Object, Objects};
use self::references::Reference;
use crate::cluster::build::PROGRAM_VERSION_ANNOTATION;
use crate::cluster::facts::Facts;
use crate::cluster::ids::{ClusterName, PodId};
use crate::cluster::plan::{Decision, Step};
use crate::cluster::status::{Findings, text};
use crate::cluster::validate;
use crate::crd::conditions::{Reason, Verdict};
use crate::crd::singleton::SingletonStatus;
use crate::crd::singleton_inputs::{InputsStatus, OutdatedPod};

/// What one reconcile has read from the API server.
#[derive(Debug)]
pub struct Observed<'a> {
    /// The cluster.
    pub name: &'a ClusterName,
    /// `spec.singleton`.
    pub wanted: &'a validate::Singleton,
    /// `spec.template`.
    pub template: &'a Value,
    /// The pods that have a wrapper.
    pub pods: BTreeMap<PodId, &'a Pod>,
    /// How many of them the spec asks for.
    pub wanted_pods: usize,
    /// The pods that only a person may update to the current template.
    pub updated_by_hand: BTreeSet<PodId>,
    /// The objects that [`names`] has listed.
    pub objects: &'a Objects,
    /// The status before.
    pub previous: &'a SingletonStatus,
    /// The time of the reconcile.
    pub now: Timestamp,
}

/// What is known before the members are asked, so that the wrappers can be told without delay.
#[derive(Clone, Debug, Default)]
pub struct Assessment {
    /// It has no outdated pods yet.
    status: InputsStatus,
    outdated: BTreeMap<PodId, Outdated>,
}

#[derive(Clone, Debug)]
struct Outdated {
    status: OutdatedPod,
    /// Why it cannot be recreated now.
    kept: Option<String>,
    /// It must start no run.
    is_barred: bool,
}

/// The Secrets and ConfigMaps that the template or a pod uses, as in `Secret/wiki`.
pub fn names<'a>(template: &Value, pods: impl Iterator<Item = &'a Pod>) -> BTreeSet<String> {
    let references = of_template(template).into_iter().chain(pods.flat_map(of_pod));
    references.map(|reference| reference.object).collect()
}

/// Compares the inputs with what the status records.
pub fn assess(observed: &Observed<'_>, digests: &mut Digests) -> Assessment {
    let Observed { name, pods, previous, .. } = observed;
    let recorded = previous.inputs.clone().unwrap_or_default();
    let versions = Versions { objects: observed.objects, recorded: &recorded.resource_versions };
    let images = Images::of(pods, observed.wanted_pods);
    let mut outdated = BTreeMap::new();
    for (id, pod) in pods.iter().filter(|(_, pod)| pod.metadata.deletion_timestamp.is_none()) {
        let uid = pod.uid().unwrap_or_default();
        let known = recorded.outdated_pods.iter().find(|known| known.uid == uid);
        let objects =
            of_pod(pod).into_iter().filter(|reference| versions.has_changed(reference, pod, digests));
        let mut changed = BTreeSet::from_iter(objects.map(|reference| reference.object));
        changed.extend(images.moved(*id, &recorded.image_digests));
        changed.extend(known.into_iter().flat_map(|known| known.changed.clone()));
        if changed.is_empty() {
            continue;
        }
        let first = || OutdatedPod {
            name: name.pod(*id),
            uid: uid.clone(),
            changed: Vec::new(),
            // The status has whole seconds.
            since: Time(Timestamp::from_second(observed.now.as_second()).unwrap_or(observed.now)),
            token: previous.token.filter(|_| previous.pod == Some(name.pod(*id))),
            superseded: false,
            message: String::new(),
        };
        outdated.insert(
            *id,
            OutdatedPod { changed: Vec::from_iter(changed), ..known.cloned().unwrap_or_else(first) },
        );
    }
    let missing = of_template(observed.template).iter().find_map(|reference| versions.lacks(reference));
    let is_current = |pod: PodId| {
        !outdated.contains_key(&pod)
            && pods.get(&pod).is_some_and(|pod| pod.metadata.deletion_timestamp.is_none())
    };
    let status = InputsStatus {
        outdated_pods: Vec::new(),
        resource_versions: versions.record(digests),
        image_digests: images.record(&recorded.image_digests),
        image_conflict: images.conflict(is_current).map(|(tag, pods)| {
            format!("{tag} in {}", Vec::from_iter(pods.into_iter().map(|pod| name.pod(pod))).join(", "))
        }),
    };
    let decide = |(pod, own): (&PodId, &OutdatedPod)| {
        let kept = why_kept(observed, *pod, missing.as_deref());
        let newer = newer_pods(observed, own, &outdated);
        let superseded = own.superseded || previous.pod.as_ref().is_some_and(|active| newer.contains(active));
        let is_barred = kept.is_none() || superseded || !newer.is_empty();
        (*pod, Outdated { status: OutdatedPod { superseded, ..own.clone() }, kept, is_barred })
    };
    Assessment { status, outdated: outdated.iter().map(decide).collect() }
}

fn why_kept(observed: &Observed<'_>, pod: PodId, missing: Option<&str>) -> Option<String> {
    let needs_trial = observed.previous.proven_version.as_ref() != Some(&observed.wanted.version);
    if let Some(missing) = missing {
        Some(format!("a new pod could not start without {missing}"))
    } else if observed.updated_by_hand.contains(&pod) {
        Some("spec.updateStrategy.type is OnDelete, and a new pod would get the new template".to_owned())
    } else if needs_trial && observed.pods.get(&pod).is_some_and(|pod| is_proven(observed, pod)) {
        Some("a new pod would get a version that has not worked yet".to_owned())
    } else {
        None
    }
}

/// The names of the pods that have newer inputs than `own`, and can run the proven version.
fn newer_pods(
    observed: &Observed<'_>,
    own: &OutdatedPod,
    outdated: &BTreeMap<PodId, OutdatedPod>,
) -> Vec<String> {
    let is_newer = |(id, pod): &(&PodId, &&Pod)| {
        outdated.get(*id).is_none_or(|other| other.since.0 > own.since.0 && !other.superseded)
            && pod.metadata.deletion_timestamp.is_none()
            && is_proven(observed, pod)
            // The startup probe passes once the wrapper has joined the election.
            && containers(pod).any(|status| status.name == observed.wanted.name && status.started == Some(true))
    };
    observed.pods.iter().filter(is_newer).map(|(id, _)| observed.name.pod(*id)).collect()
}

fn is_proven(observed: &Observed<'_>, pod: &Pod) -> bool {
    let version = pod.annotations().get(PROGRAM_VERSION_ANNOTATION);
    version.is_some() && version == observed.previous.proven_version.as_ref()
}

impl Assessment {
    /// Whether a pod must start no run.
    #[must_use]
    pub fn is_barred(&self, pod: PodId) -> bool {
        self.outdated.get(&pod).is_some_and(|outdated| outdated.is_barred)
    }

    /// Adds the outdated pods to the status and the facts. `has_response`: the members have said who runs the program.
    pub fn apply(self, status: &mut SingletonStatus, facts: &mut Facts, has_response: bool) {
        let Self { status: mut inputs, outdated } = self;
        for (pod, Outdated { status: mut own, kept, is_barred }) in outdated {
            let is_active = status.pod.as_ref() == Some(&own.name);
            if is_active && !is_barred {
                own.token = status.token;
            }
            let stale = match (is_active, is_barred, &kept) {
                (true, ..) if own.token == status.token => Stale::Running,
                (true, ..) => Stale::Late,
                (false, false, _) => Stale::Fallback,
                (false, true, Some(_)) => Stale::Excluded,
                (false, true, None) => Stale::Due,
            };
            own.message = message(stale, kept.as_deref().unwrap_or_default());
            status.standbys.retain(|standby| *standby != own.name || !is_barred);
            inputs.outdated_pods.push(own);
            if let Some(singleton) = &mut facts.rollout.singleton {
                // Without a response, a wrapper that has not been told may have begun a run.
                let is_doubtful = !has_response && stale == Stale::Due;
                singleton.stale.insert(pod, if is_doubtful { Stale::Excluded } else { stale });
            }
        }
        status.inputs = Some(inputs).filter(|inputs| *inputs != InputsStatus::default());
    }
}

fn message(stale: Stale, why_kept: &str) -> String {
    match stale {
        Stale::Running => "its program keeps running until you delete the pod or it fails over".to_owned(),
        Stale::Late => {
            "its program may have started after that, and is handed over once a current pod is ready"
                .to_owned()
        }
        Stale::Due => "it is recreated once the other voters are in sync, and does not take over".to_owned(),
        Stale::Excluded => format!("it does not take over, and is not recreated because {why_kept}"),
        Stale::Fallback => format!("it can still take over, and is not recreated because {why_kept}"),
    }
}

/// One sentence for each outdated pod.
#[must_use]
pub fn in_words(status: &SingletonStatus) -> Vec<String> {
    status.inputs.iter().flat_map(|inputs| &inputs.outdated_pods).map(sentence).collect()
}

fn sentence(pod: &OutdatedPod) -> String {
    format!("{} started before a change of {}: {}", pod.name, pod.changed.join(", "), pod.message)
}

/// Why this pod is recreated; `None` if it is not outdated.
#[must_use]
pub fn why_recreated(status: &SingletonStatus, pod: &str) -> Option<String> {
    let found = status.inputs.as_ref()?.outdated_pods.iter().find(|found| found.name == pod)?;
    Some(format!(
        "pod {pod} is recreated, because it started before a change of {}",
        found.changed.join(", ")
    ))
}

/// Names the outdated pods that do not run the program, as the cause of another problem.
pub(super) fn cause(status: &SingletonStatus) -> Option<String> {
    let all = status.inputs.iter().flat_map(|inputs| &inputs.outdated_pods);
    let idle = all.filter(|pod| status.pod.as_ref() != Some(&pod.name));
    Some(Vec::from_iter(idle.map(sentence)).join("; ")).filter(|words| !words.is_empty())
}

/// Gives a recreation its true reason, and makes the cluster `Degraded` while a failover would change the image.
pub(super) fn find(findings: &mut Findings, status: &SingletonStatus, facts: &Facts) {
    let stale = facts.rollout.singleton.iter().flat_map(|singleton| &singleton.stale);
    for (pod, _) in stale.filter(|(_, stale)| **stale == Stale::Due) {
        if let Some(reason) = why_recreated(status, &facts.name.pod(*pod)) {
            findings.reword(text(&Decision::Act(Step::RestartPod { pod: *pod })), reason);
        }
    }
    findings.degrade(status.inputs.as_ref().and_then(|inputs| inputs.image_conflict.as_ref()).map(|conflict| {
        let message = format!(
            "the nodes have different images for {conflict}, so a failover may change the image: name it by its digest, or set \
             imagePullPolicy: Always"
        );
        Verdict::yes(Reason::ImagesDiffer, message)
    }));
}

fn of_template(template: &Value) -> Vec<Reference> {
    template.get("spec").map(references::of_spec).unwrap_or_default()
}

fn of_pod(pod: &Pod) -> Vec<Reference> {
    references::of_spec(&json!(pod.spec))
}

/// The statuses of a pod's init containers and containers.
fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let lists =
        pod.status.iter().flat_map(|status| [&status.init_container_statuses, &status.container_statuses]);
    lists.flatten().flatten()
}

/// When a container last started.
fn started_at(status: &ContainerStatus) -> Option<Timestamp> {
    [&status.state, &status.last_state].into_iter().flatten().find_map(|state| {
        let running = state.running.as_ref().and_then(|running| running.started_at.as_ref());
        Some(running.or_else(|| state.terminated.as_ref()?.started_at.as_ref())?.0)
    })
}

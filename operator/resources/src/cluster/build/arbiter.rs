//! The arbiter's StatefulSet.
//!
//! Its pod has the cluster label, so the voters' Services, budget, policy and spread constraints cover it, and adding it restarts no pod.
//! It has none of the labels of `spec.template`, by which the application's Services select.

use serde_json::{Value, json};

use super::labels::ARBITER_LABEL;
use super::pod::{default, object, prefer_apart, set};
use super::{Blueprint, stateful_set};
use crate::cluster::ids::Pool;
use crate::crd::RaftClusterSpec;

/// What a pod needs to be admitted, to pull the sidecar's image and to find its peers.
const INHERITED: [&str; 6] = [
    "serviceAccountName",
    "imagePullSecrets",
    "securityContext",
    "priorityClassName",
    "dnsPolicy",
    "dnsConfig",
];

/// Renders the StatefulSet. The blueprint's `pods` and claim templates are the arbiter's.
#[must_use]
pub fn arbiter_set(blueprint: Blueprint<'_>) -> Value {
    let (name, arbiter) = (blueprint.name(), blueprint.spec.arbiter.clone().unwrap_or_default());
    let mut spec =
        RaftClusterSpec { template: template(blueprint, arbiter.template), ..blueprint.spec.clone() };
    spec.sidecar.resources = arbiter.resources.or(spec.sidecar.resources);
    let wanted = blueprint.wanted.of_pool(Pool::Arbiter);
    let mut made = stateful_set::stateful_set(Blueprint { wanted: &wanted, spec: &spec, ..blueprint });
    set(object(&mut made, "metadata"), "name", json!(name.set(Pool::Arbiter)));
    set(object(&mut made, "spec"), "selector", json!({"matchLabels": {ARBITER_LABEL: name.0}}));
    made
}

fn template(blueprint: Blueprint<'_>, mut template: Value) -> Value {
    set(object(object(&mut template, "metadata"), "labels"), ARBITER_LABEL, json!(blueprint.name().0));
    let spec = object(&mut template, "spec");
    for field in INHERITED {
        if let Some(value) = blueprint.spec.template.get("spec").and_then(|spec| spec.get(field)) {
            default(spec, field, value.clone());
        }
    }
    if spec.get("topologySpreadConstraints").is_none() {
        default(object(spec, "affinity"), "podAntiAffinity", prefer_apart(&companions(blueprint)));
    }
    template
}

/// Selects the pods that vote together with the arbiter.
///
/// The odd pod that it replaces, or that replaces it, runs at the same time for a while. Leaving that pod out makes the scheduler prefer
/// the same node for both, which is the only good one if there are no more nodes than voters.
fn companions(blueprint: Blueprint<'_>) -> Value {
    let even = (blueprint.wanted.replicas / 2 * 2).max(2);
    let pods = Vec::from_iter(Pool::Main.pods(even).map(|pod| blueprint.name().pod(pod)));
    json!({"matchExpressions": [{"key": "statefulset.kubernetes.io/pod-name", "operator": "In", "values": pods}]})
}

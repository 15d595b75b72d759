//! The other objects of the input that refer to the workload or its pods.

use outrigger_resources::cluster::build::CLUSTER_LABEL;
use outrigger_settings::PEER_PORT;
use serde_json::Value;

use super::workload::{is_scaled_by, is_selected};
use super::{Draft, items, title};
use crate::check::input::Object;

/// Names the objects that stay, but no longer do what they did.
pub(super) fn check(draft: &mut Draft, source: &Object, objects: &[Object]) {
    let selecting = |kind: &'static str, pointer: &'static str| {
        objects
            .iter()
            .filter(move |it| it.kind() == Some(kind) && is_selected(it.value.pointer(pointer), source))
    };
    let has_budget =
        draft.spec.get("podDisruptionBudget").is_none_or(|it| it.get("enabled") != Some(&Value::Bool(false)));
    for budget in selecting("PodDisruptionBudget", "/spec/selector").filter(|_| has_budget) {
        draft.tasks.push(format!(
            "the {} selects the same pods as the cluster's own, which blocks every eviction: remove it",
            title(budget)
        ));
    }
    for scaler in objects.iter().filter(|object| is_scaled_by(source, object)) {
        draft.tasks.push(format!("the {} scales the old workload: remove it", title(scaler)));
    }
    // The operator repeats ingress rules for the gate, but adds no egress rule.
    let policies =
        Vec::from_iter(selecting("NetworkPolicy", "/spec/podSelector").filter(|it| limits_egress(it)));
    let mut rules = policies.iter().flat_map(|policy| items(&policy.value, "/spec/egress"));
    if let Some(policy) = policies.first().filter(|_| !rules.any(reaches_peers)) {
        draft.problems.push(format!(
            "the {} restricts the egress of the new pods: allow DNS, and port {PEER_PORT} and the ports whose names begin with gate to the pods \
             with the label {CLUSTER_LABEL}",
            title(policy)
        ));
    }
}

/// What to do with a singleton that was printed alone.
pub(super) fn next_steps(source: &Object, service: Option<&Object>) -> String {
    let (old, rest) = (title(source), "Keep the other objects, such as ServiceAccounts and Secrets");
    match service.map(title) {
        Some(service) => format!(
            "apply the result, and then delete the {old} and the {service}, also from your manifests. The new pods wait until that Service is \
             gone, and the operator creates it again, with a new IP address. {rest}"
        ),
        None => format!(
            "delete the {old}, also from your manifests, before you apply the result, or the program can run twice. {rest}"
        ),
    }
}

fn limits_egress(policy: &Object) -> bool {
    match items(&policy.value, "/spec/policyTypes") {
        [] => !items(&policy.value, "/spec/egress").is_empty(),
        types => types.iter().any(|kind| kind == "Egress"),
    }
}

/// Whether a rule allows everything, or names the peer port.
fn reaches_peers(rule: &Value) -> bool {
    let ports = items(rule, "/ports");
    (ports.is_empty() && items(rule, "/to").is_empty())
        || ports.iter().any(|port| port.get("port").is_some_and(|port| *port == PEER_PORT))
}

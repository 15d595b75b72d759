//! Whether one node or zone runs a majority of the voters, and which other nodes could take one of them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, NodeSelectorTerm, PodSpec, Taint, Toleration,
};
use kube::ResourceExt as _;

use super::ids::quorum;

/// The label with a node's zone.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// What can fail as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topology {
    /// One node.
    Node,
    /// The nodes with the same [`ZONE_LABEL`].
    Zone,
}

/// A placement in which the loss of one node or zone loses the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Majority {
    /// Whether a node or a zone runs the majority.
    pub topology: Topology,
    /// Its name.
    pub domain: String,
    voters_by_domain: BTreeMap<String, usize>,
    quorum: usize,
}

impl Majority {
    /// Finds it from the node or zone of each scheduled voter. A single voter cannot be spread, so it is never a majority.
    #[must_use]
    pub fn of<'a>(
        topology: Topology,
        domains: impl IntoIterator<Item = &'a str>,
        replicas: u8,
    ) -> Option<Self> {
        let mut voters_by_domain = BTreeMap::<String, usize>::new();
        for domain in domains {
            *voters_by_domain.entry(domain.to_owned()).or_default() += 1;
        }
        let quorum = quorum(usize::from(replicas));
        let domain =
            voters_by_domain.iter().find(|(_, voters)| replicas > 1 && **voters >= quorum)?.0.clone();
        Some(Self { topology, domain, voters_by_domain, quorum })
    }

    /// The nodes or zones that would have a majority with one more voter.
    pub fn full_domains(&self) -> impl Iterator<Item = &str> {
        let full = self.voters_by_domain.iter().filter(|(_, voters)| **voters + 1 >= self.quorum);
        full.map(|(domain, _)| domain.as_str())
    }

    /// Whether the scheduler may put `pod` on `node` without moving the majority there. Free capacity is not considered.
    #[must_use]
    pub fn can_move_to(&self, pod: &PodSpec, node: &Node) -> bool {
        let domain = match self.topology {
            Topology::Node => node.metadata.name.as_ref(),
            Topology::Zone => node.labels().get(ZONE_LABEL),
        };
        let has_room = domain.is_some_and(|domain| self.full_domains().all(|full| full != domain));
        has_room && is_ready(node) && is_tolerated(pod, node) && is_selected(pod, node)
    }
}

/// Whether a node's `Ready` condition is true.
#[must_use]
pub fn is_ready(node: &Node) -> bool {
    let conditions = node.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
    conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

fn is_tolerated(pod: &PodSpec, node: &Node) -> bool {
    let Some(spec) = &node.spec else { return true };
    let mut taints = spec.taints.iter().flatten().filter(|taint| taint.effect != "PreferNoSchedule");
    spec.unschedulable != Some(true)
        && taints.all(|taint| pod.tolerations.iter().flatten().any(|toleration| tolerates(toleration, taint)))
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let covers =
        |field: Option<&str>, value: &str| field.is_none_or(|field| field.is_empty() || field == value);
    let is_same_value = toleration.value.as_deref().unwrap_or("") == taint.value.as_deref().unwrap_or("");
    covers(toleration.key.as_deref(), &taint.key)
        && covers(toleration.effect.as_deref(), &taint.effect)
        && (toleration.operator.as_deref() == Some("Exists") || is_same_value)
}

fn is_selected(pod: &PodSpec, node: &Node) -> bool {
    let affinity = pod.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
    let required =
        affinity.and_then(|found| found.required_during_scheduling_ignored_during_execution.as_ref());
    pod.node_selector.iter().flatten().all(|(key, value)| node.labels().get(key) == Some(value))
        && required.is_none_or(|required| required.node_selector_terms.iter().any(|term| matches(term, node)))
}

fn matches(term: &NodeSelectorTerm, node: &Node) -> bool {
    // `metadata.name` is the only field that a term can name.
    term.match_expressions.iter().flatten().all(|label| holds(label, node.labels().get(&label.key)))
        && term.match_fields.iter().flatten().all(|field| holds(field, node.metadata.name.as_ref()))
}

fn holds(requirement: &NodeSelectorRequirement, value: Option<&String>) -> bool {
    let values = requirement.values.as_deref().unwrap_or_default();
    let is_listed = value.is_some_and(|value| values.contains(value));
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first()));
    match requirement.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, bound)| value > bound),
        "Lt" => numbers.is_some_and(|(value, bound)| value < bound),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn can_move(voters: &[&str], mut pod: Value, node: Value) -> bool {
        pod["containers"] = json!([]);
        let node = json!({
            "metadata": {"name": "b", "labels": {"pool": "db", "cores": "8"}}, "spec": node,
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        let (pod, node) = (serde_json::from_value(pod).unwrap(), serde_json::from_value(node).unwrap());
        let majority =
            Majority::of(Topology::Node, voters.iter().copied(), u8::try_from(voters.len()).unwrap());
        majority.is_some_and(|majority| majority.can_move_to(&pod, &node))
    }

    #[test]
    fn a_node_counts_only_if_it_would_not_get_the_majority_itself() {
        let rows: [(&[&str], bool); 7] = [
            (&["a", "a", "a"], true),
            (&["a", "a", "c"], true),
            (&["a", "a", "b"], false),
            (&["a", "c", "d"], false),
            (&["a"], false),
            (&["a", "a", "a", "b", "c"], true),
            (&["a", "a", "c", "c", "d"], false),
        ];
        for (voters, expected) in rows {
            assert_eq!(can_move(voters, json!({}), json!({})), expected, "{voters:?}");
        }
    }

    #[test]
    fn a_node_counts_only_if_the_scheduler_may_use_it() {
        let taint = |effect: &str| json!({"taints": [{"key": "role", "value": "gpu", "effect": effect}]});
        let affinity = |key: &str, operator: &str, value: &str| {
            let terms =
                json!([{"matchExpressions": [{"key": key, "operator": operator, "values": [value]}]}]);
            json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}})
        };
        for (pod, node, expected) in [
            (json!({}), json!({"unschedulable": true}), false),
            (json!({}), taint("NoSchedule"), false),
            (json!({}), taint("PreferNoSchedule"), true),
            (json!({"tolerations": [{"key": "role", "value": "gpu"}]}), taint("NoSchedule"), true),
            (json!({"tolerations": [{"key": "role", "value": "web"}]}), taint("NoSchedule"), false),
            (json!({"tolerations": [{"operator": "Exists"}]}), taint("NoExecute"), true),
            (json!({"nodeSelector": {"pool": "db"}}), json!({}), true),
            (json!({"nodeSelector": {"pool": "web"}}), json!({}), false),
            (affinity("pool", "In", "db"), json!({}), true),
            (affinity("pool", "NotIn", "db"), json!({}), false),
            (affinity("cores", "Gt", "4"), json!({}), true),
            (affinity("cores", "Lt", "4"), json!({}), false),
        ] {
            assert_eq!(can_move(&["a", "a", "a"], pod.clone(), node.clone()), expected, "{pod} {node}");
        }
    }
}

//! The learners' objects, which are derived from the voters' so that both have the same pod template.
//!
//! A learner's pod lacks the cluster label. The voters' StatefulSet, budget, client Service and spread constraints select by that label, and
//! must not count a learner.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::{Value, json};

use super::labels::{self, CLUSTER_LABEL, LEARNER_LABEL};
use super::{
    Blueprint, SIDECAR, headless_name, learner_headless_name, network_policy, read_name, services,
    stateful_set,
};
use crate::cluster::ids::{ClusterName, Pool};

/// The learners' objects. The StatefulSet, the budget and the policy are named `NAME-learners`.
#[derive(Clone, Debug, PartialEq)]
pub struct LearnerChildren {
    /// The StatefulSet, as raw JSON.
    pub stateful_set: Value,
    /// The read Service and, without `spec.serviceName`, a headless one.
    pub services: Vec<Service>,
    /// `None`: there must not be one.
    pub budget: Option<PodDisruptionBudget>,
    /// `None`: there must not be one.
    pub policy: Option<NetworkPolicy>,
}

/// Renders the objects. The blueprint's `pods`, claim templates and `ready_voters` are those of the learners' StatefulSet.
#[must_use]
pub fn learner_children(blueprint: Blueprint<'_>) -> LearnerChildren {
    let name = blueprint.name().set(Pool::Learners);
    let mut read = service(blueprint, services::client(blueprint), read_name(blueprint.name()));
    // A second load balancer would cost money that nobody has asked to spend.
    read.spec.get_or_insert_default().type_ = Some("ClusterIP".to_owned());
    let needs_headless = blueprint.wanted.service_name.is_none();
    let headless = needs_headless.then(|| service(blueprint, services::headless(blueprint), name.clone()));
    let policy = blueprint.settings.network_policies.then(|| {
        let mut policy = network_policy::policy(blueprint);
        policy.metadata.name = Some(name);
        policy.spec.get_or_insert_default().pod_selector = Some(selector(blueprint.name()));
        policy
    });
    LearnerChildren {
        stateful_set: learner_set(blueprint),
        services: headless.into_iter().chain([read]).collect(),
        budget: budget(blueprint),
        policy,
    }
}

fn selector(name: &ClusterName) -> LabelSelector {
    LabelSelector { match_labels: Some(labels::of_learners(name)), ..LabelSelector::default() }
}

/// Copies one of the voters' Services. The user's annotations are left out, because they may claim an address or a host name.
fn service(blueprint: Blueprint<'_>, mut service: Service, name: String) -> Service {
    service.metadata = ObjectMeta { labels: service.metadata.labels, ..blueprint.meta(name) };
    let selector: &mut BTreeMap<_, _> = service.spec.get_or_insert_default().selector.get_or_insert_default();
    selector.remove(CLUSTER_LABEL);
    selector.extend(labels::of_learners(blueprint.name()));
    service
}

fn budget(blueprint: Blueprint<'_>) -> Option<PodDisruptionBudget> {
    let is_enabled = blueprint.spec.pod_disruption_budget.is_none_or(|budget| budget.enabled);
    (is_enabled && blueprint.wanted.sizes[Pool::Learners] > 1).then(|| PodDisruptionBudget {
        metadata: blueprint.meta(blueprint.name().set(Pool::Learners)),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(1)),
            selector: Some(selector(blueprint.name())),
            // No quorum depends on a learner, so one that is not ready never blocks a drain.
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    })
}

fn learner_set(blueprint: Blueprint<'_>) -> Value {
    let (name, headless) = (blueprint.name(), learner_headless_name(blueprint.wanted));
    let mut set = stateful_set::stateful_set(blueprint);
    let mut edit =
        |path: &str, change: &dyn Fn(&mut Value)| set.pointer_mut(path).into_iter().for_each(change);
    edit("/metadata/name", &|value| *value = json!(name.set(Pool::Learners)));
    edit("/spec/serviceName", &|value| *value = json!(headless));
    edit("/spec/template/metadata/labels", &|labels| relabel(labels, name));
    for path in [
        "/spec/selector",
        "/spec/template/spec/topologySpreadConstraints",
        "/spec/template/spec/affinity/podAntiAffinity",
    ] {
        edit(path, &|value| select_learners(value, name));
    }
    // Only the advertised addresses change. `--peers-dns` keeps naming the voters.
    let [from, to] =
        [&headless_name(blueprint.wanted), &headless].map(|service| format!("$(POD_NAME).{service}."));
    for path in ["/spec/template/spec/initContainers/0", "/spec/template/spec/containers/0"] {
        edit(path, &|container| replace_in_sidecar_args(container, &from, &to));
    }
    set
}

/// Replaces this cluster's label by the learners' label.
fn relabel(labels: &mut Value, name: &ClusterName) {
    if let Value::Object(labels) = labels
        && labels.get(CLUSTER_LABEL).and_then(Value::as_str) == Some(&name.0)
    {
        labels.remove(CLUSTER_LABEL);
        labels.insert(LEARNER_LABEL.to_owned(), json!(name.0));
    }
}

/// Relabels every `matchLabels` below a value, so that learners are spread among themselves.
fn select_learners(value: &mut Value, name: &ClusterName) {
    match value {
        Value::Object(fields) => {
            for (key, field) in fields {
                if key == "matchLabels" { relabel(field, name) } else { select_learners(field, name) }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| select_learners(item, name)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn replace_in_sidecar_args(container: &mut Value, from: &str, to: &str) {
    if container.get("name").and_then(Value::as_str) != Some(SIDECAR) {
        return;
    }
    for argument in container.get_mut("args").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Value::String(text) = argument {
            *text = text.replace(from, to);
        }
    }
}

//! The disruption budget: an eviction never takes a pod that a quorum needs, nor a primary together with its standby.
//!
//! `minAvailable` is a number, not a percentage: 50 % of two pods is one pod, but a quorum of two voters is two.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::{Blueprint, Budget, budget_name, labels};
use crate::cluster::budget::Needed;
use crate::cluster::ids::Pool;

pub(super) fn budget(blueprint: Blueprint<'_>) -> Budget {
    let Blueprint { wanted, spec, pods, needed, ready_voters, .. } = blueprint;
    if spec.pod_disruption_budget.is_some_and(|budget| !budget.enabled) {
        return Budget::Unwanted;
    }
    let pods = pods.saturating_add(wanted.sizes[Pool::Arbiter].max(blueprint.arbiters));
    let quorum = match needed {
        Needed::AtLeast(quorum) => quorum,
        Needed::None => return Budget::Unwanted,
        Needed::AsBefore => wanted.sizes.voter_count() / 2 + 1,
    };
    // A budget that selects ready sidecars does not protect the other pods. Without a quorum of ready sidecars, none of them may go either.
    let (minimum, by_label) = match ready_voters {
        Some(ready) if ready < quorum && quorum > 1 => (pods.max(quorum), false),
        Some(_) | None if needed == Needed::AsBefore => return Budget::AsItIs,
        ready if is_one_at_a_time(blueprint) => (quorum.max(pods.saturating_sub(1)), ready.is_some()),
        ready => (quorum, ready.is_some()),
    };
    let name = blueprint.name();
    Budget::Wanted(Box::new(PodDisruptionBudget {
        metadata: blueprint.meta(budget_name(name)),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(i32::from(minimum))),
            selector: Some(LabelSelector {
                match_labels: Some(labels::serving(name, by_label)),
                ..LabelSelector::default()
            }),
            // A pod that never becomes ready must not block the drain of its node while the others are well.
            unhealthy_pod_eviction_policy: Some("IfHealthyBudget".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    }))
}

/// Whether the application has state or a leader of its own, whose replicas may be fewer than a quorum.
fn is_one_at_a_time(blueprint: Blueprint<'_>) -> bool {
    !blueprint.wanted.volumes.templates.is_empty() || blueprint.wanted.leader_service.is_some()
}

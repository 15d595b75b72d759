//! The condition `EvictionsBlocked`: the API server refuses to evict a pod that more than one PodDisruptionBudget selects.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::core::{Selector, SelectorExt as _};
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::cluster::build::{budget_name, without_other_clusters};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::conditions::{Reason, Verdict};
use tokio::time::Instant;

/// Budgets rarely change, so they are not listed in every reconcile.
const RECHECK_AFTER: Duration = Duration::from_secs(15);

/// The latest check of the budgets that select a cluster's pods.
#[derive(Debug, Default)]
pub(crate) struct Budgets {
    checked: Option<Instant>,
    blocked: Option<Verdict>,
}

impl Budgets {
    /// Checks the budgets again. An error is only logged, because nothing else depends on the result.
    pub(crate) async fn refresh(&mut self, client: &Client, wanted: &Wanted, pods: &[&Pod]) {
        // The API server ignores budgets for pods that are not running.
        let runs =
            |pod: &&Pod| pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Running");
        let pods: Vec<&Pod> = pods.iter().copied().filter(runs).collect();
        if pods.is_empty() {
            *self = Self::default();
            return;
        }
        if self.blocked.is_none() && self.checked.is_some_and(|at| at.elapsed() < RECHECK_AFTER) {
            return;
        }
        self.checked = Some(Instant::now());
        match list(client, wanted).await {
            Ok(budgets) => self.blocked = blocked(&budgets, &pods, &budget_name(&wanted.name)),
            Err(error) => tracing::warn!(%error, "cannot list PodDisruptionBudgets"),
        }
    }

    /// The condition, if it is true.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        self.blocked.clone()
    }
}

async fn list(client: &Client, wanted: &Wanted) -> Result<Vec<PodDisruptionBudget>, kube::Error> {
    let api: Api<PodDisruptionBudget> = Api::namespaced(client.clone(), &wanted.namespace);
    let mut budgets = Vec::new();
    for selector in without_other_clusters(&wanted.name) {
        budgets.extend(api.list(&ListParams::default().labels(&selector)).await?.items);
    }
    Ok(budgets)
}

fn blocked(budgets: &[PodDisruptionBudget], pods: &[&Pod], generated: &str) -> Option<Verdict> {
    let selecting = |pod: &&Pod| -> Vec<String> {
        budgets.iter().filter(|budget| selects(budget, pod)).map(|budget| budget.name_any()).collect()
    };
    let names: BTreeSet<String> =
        pods.iter().map(selecting).filter(|names| names.len() > 1).flatten().collect();
    if names.is_empty() {
        return None;
    }
    let remedy = if names.contains(generated) {
        "delete yours, or set spec.podDisruptionBudget.enabled to false"
    } else {
        "keep only one, or narrow their selectors"
    };
    let names = Vec::from_iter(names).join(", ");
    let message = format!(
        "the PodDisruptionBudgets {names} select the same pods, so evictions and node drains fail: {remedy}"
    );
    Some(Verdict::yes(Reason::MultipleBudgets, message))
}

/// An absent selector matches no pod, and an empty one matches all.
fn selects(budget: &PodDisruptionBudget, pod: &Pod) -> bool {
    let selector = budget.spec.as_ref().and_then(|spec| Selector::try_from(spec.selector.clone()?).ok());
    selector.is_some_and(|selector| selector.matches(pod.labels()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn evictions_are_blocked_only_if_two_budgets_select_one_pod() {
        let pod: Pod = serde_json::from_value(json!({"metadata": {"labels": {"app": "nats"}}})).unwrap();
        let budget = |name: &str, selector: &Value| -> PodDisruptionBudget {
            serde_json::from_value(json!({"metadata": {"name": name}, "spec": {"selector": selector}}))
                .unwrap()
        };
        let nats = json!({"matchLabels": {"app": "nats"}});
        for (first, selector, expected) in [
            ("nats-voters", nats.clone(), Some("spec.podDisruptionBudget.enabled")),
            ("nats-voters", json!({}), Some("nats-voters, own select")),
            ("other", nats.clone(), Some("keep only one")),
            ("nats-voters", Value::Null, None),
            ("nats-voters", json!({"matchLabels": {"app": "web"}}), None),
        ] {
            let found = blocked(&[budget(first, &nats), budget("own", &selector)], &[&pod], "nats-voters");
            assert_eq!(found.is_some(), expected.is_some(), "{selector}");
            assert!(
                found.iter().zip(expected).all(|(found, text)| found.message.contains(text)),
                "{found:?}"
            );
        }
    }
}

//! Reports on volumes in the status: their sizes, those that pin a pod to a lost node, and a change of the storage class.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use outrigger_resources::cluster::claim_templates::Drift;
use outrigger_resources::cluster::facts::Facts;
use outrigger_resources::cluster::ids::{PodId, Pool};
use outrigger_resources::cluster::plan::is_available;
use outrigger_resources::cluster::status::{Findings, Severity};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::cluster::volumes::{is_unbound, provisioned};
use outrigger_resources::crd::conditions::{self, Reason, Verdict};
use outrigger_resources::crd::{RaftClusterStatus, quantity};

use super::{PoolView, Snapshot};
use crate::controller::observed::observe::Observed;

/// Finds the conditions `VolumePinned` and `StorageClassChanging`.
pub(super) fn find(findings: &mut Findings, snapshot: &Snapshot<'_>) {
    let advice = Vec::from_iter(snapshot.facts.volumes.pinned.values().map(String::as_str));
    let pinned = (!advice.is_empty()).then(|| Verdict::yes(Reason::NodeLost, advice.join(". ")));
    findings.set(conditions::VOLUME_PINNED, pinned);
    let change = snapshot.pools().find_map(|pool| change(pool, &snapshot.facts));
    findings.set(conditions::STORAGE_CLASS_CHANGING, change.clone().map(|(_, verdict)| verdict));
    match change {
        _ if snapshot.request.wanted.paused => {}
        Some((severity, verdict)) => findings.raise(severity, Some(verdict)),
        None if snapshot.pools().any(|pool| pool.observed.drift(pool.wanted) != Drift::None) => {
            let verdict =
                Verdict::yes(Reason::Changing, "the StatefulSet is recreated with new claim templates");
            findings.raise(Severity::Changing, Some(verdict));
        }
        None => {}
    }
}

/// Writes the sizes of the voters' volumes.
pub(super) fn write_sizes(status: &mut RaftClusterStatus, wanted: &Wanted, observed: &Observed) {
    if let Some(size) = provisioned(&Vec::from_iter(observed.claims.values()), &wanted.storage_size) {
        status.provisioned_storage = Some(size.to_owned());
    }
    let sizes = wanted.volumes.templates.iter().filter_map(|template| {
        let name = &template.metadata.name;
        let own = observed.storage.application.iter().filter(|found| found.template == *name);
        let claims: Vec<&PersistentVolumeClaim> = own.map(|found| &found.claim).collect();
        let size = provisioned(&claims, &template.spec.resources.requests.storage)?;
        Some((name.clone(), i64::try_from(quantity::bytes(size)?).ok()?))
    });
    status.provisioned_claim_bytes = sizes.collect();
}

/// Where a change of the storage class stands.
fn change(PoolView { wanted, observed, .. }: PoolView<'_>, facts: &Facts) -> Option<(Severity, Verdict)> {
    let field = if wanted.pool == Pool::Arbiter {
        "spec.arbiter.storageClassName"
    } else {
        "spec.storage.storageClassName"
    };
    if let Some(problem) = &observed.storage.class_problem {
        let message = format!("{field}: {problem}, so no volume is replaced; create it, or revert the field");
        return Some((Severity::Blocked, Verdict::yes(Reason::StorageClassMissing, message)));
    }
    // Volumes are replaced after the cluster wakes up.
    if wanted.hibernated || !observed.is_class_changing(wanted) {
        return None;
    }
    let names = |pods: &mut dyn Iterator<Item = PodId>| {
        pods.map(|pod| facts.name.pod(pod)).collect::<Vec<_>>().join(", ")
    };
    let class = wanted
        .volumes
        .sidecar_class
        .as_ref()
        .map_or("the default class".to_owned(), |class| format!("{class:?}"));
    let left = names(&mut observed.other_class(wanted));
    let is_sole_voter = wanted.replicas == 1 && wanted.pool == Pool::Main;
    let is_due = facts.volumes.other_class.iter().any(|pod| pod.pool == wanted.pool);
    if is_due && is_sole_voter {
        let message = format!(
            "the volume of {left} has the only copy of the data, so it is not replaced by one of {class}: set spec.replicas to 3, and \
             back to 1 when the cluster is Ready; or revert spec.storage.storageClassName"
        );
        return Some((Severity::Blocked, Verdict::yes(Reason::SoleVoter, message)));
    }
    if is_due && !wanted.restart_outdated {
        let message = format!(
            "spec.updateStrategy.type is OnDelete: to move {left} to {class}, delete the sidecar's PVC and then the pod, one member at a \
             time, and wait until all members are in sync after each"
        );
        return Some((Severity::Blocked, Verdict::yes(Reason::ReplaceByHand, message)));
    }
    let mut parts = vec![format!("the sidecars' volumes move to {class}, one at a time")];
    parts.extend((!left.is_empty()).then(|| format!("left: {left}")));
    let unavailable = names(&mut wanted.pool.pods(wanted.replicas).filter(|pod| !is_available(facts, *pod)));
    parts.extend((!unavailable.is_empty()).then(|| format!("waiting for {unavailable} to be ready")));
    let unbound = observed.claims.values().find(|claim| is_unbound(claim));
    parts.extend(unbound.map(|claim| {
        format!("the PVC {} is not bound: if that lasts, see its Events, or revert {field}", claim.name_any())
    }));
    Some((Severity::Changing, Verdict::yes(Reason::ReplacingVolumes, parts.join("; "))))
}

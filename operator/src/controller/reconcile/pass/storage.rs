//! Reports on volumes in the status: their sizes, those that pin a pod to a lost node, and a change of the storage class.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;

use crate::cluster::claim_templates::Drift;
use crate::cluster::facts::Facts;
use crate::cluster::ids::Ordinal;
use crate::cluster::plan::is_available;
use crate::cluster::status::Context;
use crate::cluster::validate::Wanted;
use crate::cluster::volumes::{is_unbound, provisioned};
use crate::controller::objects::status;
use crate::controller::observed::observe::Observed;
use crate::crd::conditions::{self, Verdict};
use crate::crd::{RaftClusterStatus, quantity};

/// One StatefulSet: the voters' or the learners'.
#[derive(Clone, Copy)]
pub(super) struct Pool<'a> {
    pub(super) wanted: &'a Wanted,
    pub(super) observed: &'a Observed,
    pub(super) facts: &'a Facts,
}

/// Where a change of the storage class stands.
enum Change {
    UnderWay(Verdict),
    Stalled(Verdict),
}

/// Writes the sizes and the conditions. The voters come first in `pools`.
pub(super) fn note(made: &mut RaftClusterStatus, pools: &[Pool<'_>], context: Context<'_>) {
    let Some(Pool { wanted, observed, .. }) = pools.first().copied() else { return };
    let claims: Vec<&PersistentVolumeClaim> = observed.claims.values().collect();
    if let Some(size) = provisioned(&claims, &wanted.storage_size) {
        made.provisioned_storage = Some(size.to_owned());
    }
    made.provisioned_claim_bytes = provisioned_bytes(wanted, observed);
    let advice: Vec<&str> =
        pools.iter().flat_map(|pool| pool.facts.volumes.pinned.values()).map(String::as_str).collect();
    let pinned = (!advice.is_empty()).then(|| Verdict::yes("NodeLost", advice.join(". ")));
    status::note(made, conditions::VOLUME_PINNED, pinned, context);

    let change = pools.iter().find_map(|pool| change(*pool));
    let verdict =
        change.as_ref().map(|(Change::UnderWay(verdict) | Change::Stalled(verdict))| verdict.clone());
    status::note(made, conditions::STORAGE_CLASS_CHANGING, verdict, context);
    match change {
        _ if wanted.paused => {}
        Some(Change::Stalled(verdict)) => status::note_stalled_too(made, verdict, context),
        Some(Change::UnderWay(verdict)) => status::note_under_way(made, verdict, context),
        None if pools.iter().any(|pool| pool.observed.drift(pool.wanted) != Drift::None) => {
            let verdict = Verdict::yes("Changing", "the StatefulSet is recreated with new claim templates");
            status::note_under_way(made, verdict, context);
        }
        None => {}
    }
}

/// The size of each application template that has volumes.
fn provisioned_bytes(wanted: &Wanted, observed: &Observed) -> BTreeMap<String, i64> {
    let sizes = wanted.volumes.templates.iter().filter_map(|template| {
        let name = &template.metadata.name;
        let own = observed.storage.application.iter().filter(|found| found.template == *name);
        let claims: Vec<&PersistentVolumeClaim> = own.map(|found| &found.claim).collect();
        let size = provisioned(&claims, &template.spec.resources.requests.storage)?;
        Some((name.clone(), i64::try_from(quantity::bytes(size)?).ok()?))
    });
    sizes.collect()
}

fn change(pool: Pool<'_>) -> Option<Change> {
    let Pool { wanted, observed, facts } = pool;
    if let Some(problem) = &observed.storage.class_problem {
        let message = format!(
            "spec.storage.storageClassName: {problem}, so no volume is replaced; create it, or revert the field"
        );
        return Some(Change::Stalled(Verdict::yes("StorageClassMissing", message)));
    }
    // Volumes are replaced after the cluster wakes up.
    if wanted.hibernated || !observed.is_class_changing(wanted) {
        return None;
    }
    let names = |pods: &mut dyn Iterator<Item = Ordinal>| {
        pods.map(|pod| facts.name.pod(pod)).collect::<Vec<_>>().join(", ")
    };
    let class = wanted
        .volumes
        .sidecar_class
        .as_ref()
        .map_or("the default class".to_owned(), |class| format!("{class:?}"));
    let left = names(&mut observed.other_class(wanted));
    let is_sole_voter = wanted.replicas == 1 && wanted.name.0 == wanted.volumes.cluster;
    if !facts.volumes.other_class.is_empty() && is_sole_voter {
        let message = format!(
            "the volume of {left} has the only copy of the data, so it is not replaced by one of {class}: set spec.replicas to 3, and \
             back to 1 when the cluster is Ready; or revert spec.storage.storageClassName"
        );
        return Some(Change::Stalled(Verdict::yes("SoleVoter", message)));
    }
    if !facts.volumes.other_class.is_empty() && !wanted.restart_outdated {
        let message = format!(
            "spec.updateStrategy.type is OnDelete: to move {left} to {class}, delete the sidecar's PVC and then the pod, one member at a \
             time, and wait until all members are in sync after each"
        );
        return Some(Change::Stalled(Verdict::yes("ReplaceByHand", message)));
    }
    let mut parts = vec![format!("the sidecars' volumes move to {class}, one at a time")];
    parts.extend((!left.is_empty()).then(|| format!("left: {left}")));
    let unavailable = names(&mut (0..wanted.replicas).map(Ordinal).filter(|pod| !is_available(facts, *pod)));
    parts.extend((!unavailable.is_empty()).then(|| format!("waiting for {unavailable} to be ready")));
    let unbound = observed.claims.values().find(|claim| is_unbound(claim));
    parts.extend(unbound.map(|claim| {
        format!(
            "the PVC {} is not bound: if that lasts, see its Events, or revert spec.storage.storageClassName",
            claim.name_any()
        )
    }));
    Some(Change::UnderWay(Verdict::yes("ReplacingVolumes", parts.join("; "))))
}

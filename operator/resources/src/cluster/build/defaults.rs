//! Which defaults a cluster has. It keeps those that it was created with, because a changed pod template restarts its pods.
//!
//! PVC labels record them, because only the PVCs remain when the RaftCluster is deleted and applied again.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;

/// The generations of defaults. Each includes the changes of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Defaults {
    /// The sidecar requests no resources, and the operator derives client limits from the spec's memory limit.
    Original,
    /// A sidecar without `spec.sidecar.resources` gets default requests.
    Requests,
    /// Only the sidecar derives client limits from its memory limit.
    SidecarSizing,
    /// Istio runs its proxy as a native sidecar, and the peer port is added to the exclusions of Istio and Linkerd.
    MeshAnnotations,
}

/// A PVC has the labels of all generations up to its own, because an earlier operator knows only the earlier ones.
const LABELS: [(Defaults, &str); 3] = [
    (Defaults::Requests, "outrigger.dev/default-requests"),
    (Defaults::SidecarSizing, "outrigger.dev/sidecar-sizing"),
    (Defaults::MeshAnnotations, "outrigger.dev/mesh-annotations"),
];

impl Defaults {
    /// The defaults of a new cluster.
    pub const LATEST: Self = Self::MeshAnnotations;

    /// The defaults of the cluster that has this StatefulSet and these sidecar PVCs.
    #[must_use]
    pub fn observed<'a>(
        set: Option<&StatefulSet>,
        claims: impl Iterator<Item = &'a PersistentVolumeClaim>,
    ) -> Self {
        let of = |claim: &PersistentVolumeClaim| Self::of(claim.labels());
        let Some(set) = set else { return claims.map(of).max().unwrap_or(Self::LATEST) };
        let template = set.spec.as_ref().and_then(|spec| spec.volume_claim_templates.as_ref()?.first());
        template.map_or(Self::Original, of)
    }

    pub(super) fn of(labels: &BTreeMap<String, String>) -> Self {
        let latest = LABELS.into_iter().rfind(|(_, label)| labels.contains_key(*label));
        latest.map_or(Self::Original, |(defaults, _)| defaults)
    }

    pub(super) fn labels(self) -> impl Iterator<Item = (String, String)> {
        let included = LABELS.into_iter().filter(move |(defaults, _)| *defaults <= self);
        included.map(|(_, label)| (label.to_owned(), true.to_string()))
    }
}

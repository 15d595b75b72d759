//! Labels: what marks an object as a cluster's, and what selects its pods.

use std::collections::BTreeMap;

use crate::cluster::ids::{ClusterName, Pool};
use crate::cluster::validate::Wanted;
use crate::crd::AccessScope;
use crate::velero;

/// Which cluster an object belongs to.
pub const CLUSTER_LABEL: &str = "outrigger.dev/cluster";
/// On learners' pods, instead of [`CLUSTER_LABEL`]: their cluster. No selector of the voters may match a learner.
pub const LEARNER_LABEL: &str = "outrigger.dev/learner-of";
/// On the arbiter's pod and PVC, in addition to [`CLUSTER_LABEL`]: their cluster.
pub const ARBITER_LABEL: &str = "outrigger.dev/arbiter-of";
/// On the pods of voters and learners, if they share the headless Service of `spec.serviceName`: their cluster.
pub(crate) const MEMBER_LABEL: &str = "outrigger.dev/member-of";
/// On a Job and its pods: the cluster that they work for. They may reach its members' peer port, and are no members.
pub const JOB_LABEL: &str = "outrigger.dev/job-of";
/// On the archiver's pod: its cluster.
pub const ARCHIVER_LABEL: &str = "outrigger.dev/archiver-of";
/// On the archiver's pod: the PVC that it has mounted.
pub(super) const ARCHIVE_CLAIM_LABEL: &str = "outrigger.dev/archive-claim";
/// On a PVC: the scope that the cluster had without `spec.access` when it was created.
pub const DEFAULT_ACCESS_LABEL: &str = "outrigger.dev/default-access";
/// On a pod whose sidecar has no readiness probe, with the value `false`.
pub const GATES_READINESS_ANNOTATION: &str = "outrigger.dev/gates-readiness";
/// On a pod: whether its sidecar is ready, `true` or `false`. Only set with `spec.sidecar.gatesReadiness: false`.
pub const SIDECAR_READY_LABEL: &str = "outrigger.dev/sidecar-ready";
/// On an application's PVC: the name of its template. The sidecars' PVCs do not have it.
pub const TEMPLATE_LABEL: &str = "outrigger.dev/claim-template";
/// On a claim template and its PVCs: a hash of the settings that the operator asked for, except the size.
pub const CLAIM_SPEC_LABEL: &str = "outrigger.dev/claim-spec";
/// On a claim: the cluster whose data is on the volume.
pub const CLUSTER_ANNOTATION: &str = "outrigger.dev/cluster-id";
/// On a RaftCluster: the workload that `kubectl outrigger adopt` is replacing with it. Until then, that command manages the workload's Service.
pub const ADOPTING_ANNOTATION: &str = "outrigger.dev/adopting";
pub use outrigger_plan::keep::KEEP_ANNOTATION;
/// Argo CD prunes objects that carry this label with an Application's name and are in none of its manifests.
pub const INSTANCE_LABEL: &str = "app.kubernetes.io/instance";
const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "outrigger-operator");
/// The label that Kubernetes itself puts on every namespace.
pub(crate) const NAMESPACE_LABEL: &str = "kubernetes.io/metadata.name";
/// The chart's label on the operator's pods.
pub const OPERATOR_LABEL: (&str, &str) = ("app.kubernetes.io/name", "outrigger-operator");

/// The selector of a cluster's pods, claims and children.
#[must_use]
pub fn selector(name: &ClusterName) -> String {
    format!("{CLUSTER_LABEL}={name}")
}

/// A selector that matches a pool's pods and PVCs. That of the main pool matches the arbiter's too.
#[must_use]
pub fn pool_selector(name: &ClusterName, pool: Pool) -> String {
    match pool {
        Pool::Main => selector(name),
        Pool::Arbiter => format!("{ARBITER_LABEL}={name}"),
        Pool::Learners => format!("{LEARNER_LABEL}={name}"),
    }
}

/// Two selectors that together match every object except those that the operator generated for other clusters.
#[must_use]
pub fn without_other_clusters(name: &ClusterName) -> [String; 2] {
    let (key, value) = MANAGED_BY;
    [format!("{key}!={value}"), format!("{key}={value},{}", selector(name))]
}

pub(super) fn matching(name: &ClusterName) -> BTreeMap<String, String> {
    BTreeMap::from([(CLUSTER_LABEL.to_owned(), name.0.clone())])
}

/// Selects the pods that count as members when they are ready. `by_label`: a pod's readiness does not include its sidecar's.
pub(super) fn serving(name: &ClusterName, by_label: bool) -> BTreeMap<String, String> {
    let mut labels = matching(name);
    labels.extend(by_label.then(|| (SIDECAR_READY_LABEL.to_owned(), true.to_string())));
    labels
}

pub(super) fn of_learners(name: &ClusterName) -> BTreeMap<String, String> {
    BTreeMap::from([(LEARNER_LABEL.to_owned(), name.0.clone())])
}

/// What the headless Service selects. Without `spec.serviceName`, a new label would restart the pods of existing clusters.
pub(super) fn of_headless(wanted: &Wanted) -> BTreeMap<String, String> {
    let label = if wanted.service_name.is_some() { MEMBER_LABEL } else { CLUSTER_LABEL };
    BTreeMap::from([(label.to_owned(), wanted.name.0.clone())])
}

/// The labels of every object that is made for a cluster of this name, and of nothing else.
#[must_use]
pub fn all(name: &ClusterName) -> BTreeMap<String, String> {
    let mut labels = matching(name);
    let more = [("app.kubernetes.io/name", "outrigger"), (INSTANCE_LABEL, name.0.as_str()), MANAGED_BY];
    labels.extend(more.map(|(key, value)| (key.to_owned(), value.to_owned())));
    labels
}

/// The labels of claims: claims outlive their StatefulSet, so they must not carry a label by which other tools prune.
pub(super) fn of_claims(name: &ClusterName, default_access: AccessScope) -> BTreeMap<String, String> {
    let mut labels = matching(name);
    labels.insert(MANAGED_BY.0.to_owned(), MANAGED_BY.1.to_owned());
    labels.insert(DEFAULT_ACCESS_LABEL.to_owned(), default_access.name().to_owned());
    labels
}

/// The labels of Jobs and their pods. Never the label that selects a cluster's members.
///
/// Velero would restore an unfinished Job without its owner, and the Job would run again.
pub(super) fn of_jobs(name: &ClusterName) -> BTreeMap<String, String> {
    let labels = [
        (JOB_LABEL, name.0.as_str()),
        ("app.kubernetes.io/name", "outrigger"),
        MANAGED_BY,
        velero::EXCLUDE_LABEL,
    ];
    labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

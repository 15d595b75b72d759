//! Makes a cluster's Kubernetes objects from its spec: one StatefulSet, two Services, a ConfigMap, a disruption budget, a network policy,
//! two Secrets.
//!
//! Pure: the same input gives the same objects, byte for byte, so that an unchanged cluster is never written to. Each object has its own
//! file.

mod arbiter;
pub mod archiver;
pub mod claims;
mod client_port;
mod config_map;
mod env;
pub mod job;
mod job_metadata;
mod job_store;
mod labels;
mod leader_service;
mod learners;
mod mesh;
mod network_policy;
mod pdb;
mod pod;
mod secrets;
mod services;
mod stateful_set;

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Service};
use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicyIngressRule};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
pub use outrigger_settings::{APP_PORT, CLIENT_PORT, HTTP_PORT, PEER_PORT};
use serde_json::Value;

pub use self::arbiter::arbiter_set;
pub use self::client_port::{CLIENT_CA_FILE, Exposure, PortFlags, SERVER_TLS_VOLUME, server_names};
pub use self::labels::{
    ADOPTING_ANNOTATION, ARBITER_LABEL, CLAIM_SPEC_LABEL, CLUSTER_ANNOTATION, CLUSTER_LABEL,
    DEFAULT_ACCESS_LABEL, GATES_READINESS_ANNOTATION, INSTANCE_LABEL, JOB_LABEL, KEEP_ANNOTATION,
    LEARNER_LABEL, OPERATOR_LABEL, SIDECAR_READY_LABEL, TEMPLATE_LABEL, all as labels_of, pool_selector,
    selector, without_other_clusters,
};
pub(super) use self::labels::{MEMBER_LABEL, NAMESPACE_LABEL};
pub use self::leader_service::{LEADER_LABEL, leader_service};
pub use self::learners::{LearnerChildren, learner_children};
pub use self::pod::{DATA as DATA_VOLUME, PROGRAM_VERSION_ANNOTATION, SIDECAR};
pub use self::pod::{guest_command, has_files};
pub use self::secrets::secret;
pub use self::stateful_set::TEMPLATE_ANNOTATION;
use super::budget::Needed;
use super::ids::{ClusterId, ClusterName, Pool};
use super::validate::Wanted;
use crate::crd::{AccessScope, RaftClusterSpec};

/// The name of the sidecar's container port for clients.
pub const CLIENT_PORT_NAME: &str = "etcd-client";

/// What the operator was started with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The sidecar's image where a spec names none.
    pub sidecar_image: String,
    /// The DNS domain of the Kubernetes cluster.
    pub cluster_domain: String,
    /// The operator's namespace: apart from the members, only its pods may reach the peer port.
    pub operator_namespace: String,
    /// Whether pods name the user and group that they run as; if not, the platform assigns them, as OpenShift does.
    pub user_ids: bool,
    /// Whether clusters have a network policy.
    pub network_policies: bool,
    /// The scope of a cluster that has `spec.auth`, and neither `spec.access` nor an application.
    pub default_access: AccessScope,
}

/// Everything that the objects are made from.
#[derive(Clone, Copy, Debug)]
pub struct Blueprint<'a> {
    /// The validated spec.
    pub wanted: &'a Wanted,
    /// The spec, as written.
    pub spec: &'a RaftClusterSpec,
    /// The owner reference of the children.
    pub owner: &'a OwnerReference,
    /// How many pods the StatefulSet asks for.
    pub pods: u8,
    /// How many pods the arbiter's StatefulSet asks for. During a scale-down this can exceed the spec.
    pub arbiters: u8,
    /// The claim templates of the StatefulSet, if it exists: they are immutable. Without them, those of the spec are rendered.
    pub claim_templates: Option<&'a [PersistentVolumeClaim]>,
    /// How many pods an eviction has to leave.
    pub needed: Needed,
    /// How many voters have a ready sidecar, if the pods' readiness does not include their sidecars'.
    pub ready_voters: Option<u8>,
    /// A replaced cluster that a kept PVC names. It stays retired even if `status.recovery` is lost.
    pub kept_cluster: Option<ClusterId>,
    /// What the client port's configuration depends on besides the spec.
    pub exposure: Exposure,
    /// The ingress rules for a singleton's ports that depend on live objects: the user's, rewritten for the gate, or one for the program's ports.
    pub gate_rules: &'a [NetworkPolicyIngressRule],
    /// `status.singleton.filesOwner`. It is empty if the pods name no owner.
    pub files_owner: &'a str,
    /// `status.singleton.hostname`. It is empty if each pod has its own name.
    pub hostname: &'a str,
    /// `status.singleton.clearsScratch`.
    pub clears_scratch: bool,
    /// The CA certificates that clients trust; `None` without `spec.tls`.
    pub server_ca: Option<&'a str>,
    /// What the operator was started with.
    pub settings: &'a Settings,
}

/// The objects.
#[derive(Clone, Debug, PartialEq)]
pub struct Children {
    /// The StatefulSet, as raw JSON, so that typos in the user's template reach the API server and are rejected there.
    pub stateful_set: Value,
    /// Gives every pod a DNS name, ready or not.
    pub headless: Service,
    /// Whether the user may own the headless Service.
    pub allows_own_headless: bool,
    /// Where clients find the members that serve.
    pub client: Service,
    /// Tells applications in other pods the client Service's address.
    pub config: ConfigMap,
    /// Gives clients the CA certificates to trust.
    pub client_ca: Option<ConfigMap>,
    /// Keeps evictions from taking the quorum.
    pub budget: Budget,
    /// Restricts the peer port and the client port; `None`: there must not be one.
    pub policy: Option<NetworkPolicy>,
}

/// What becomes of the disruption budget.
#[derive(Clone, Debug, PartialEq)]
pub enum Budget {
    /// It must exist in this form.
    Wanted(Box<PodDisruptionBudget>),
    /// It must not exist.
    Unwanted,
    /// It is left as it is.
    AsItIs,
}

/// Makes the objects.
#[must_use]
pub fn children(blueprint: Blueprint<'_>) -> Children {
    Children {
        stateful_set: stateful_set::stateful_set(blueprint),
        headless: services::headless(blueprint),
        allows_own_headless: blueprint.spec.service_name.is_some(),
        client: services::client(blueprint),
        config: config_map::client(blueprint),
        client_ca: config_map::client_ca(blueprint),
        budget: pdb::budget(blueprint),
        policy: blueprint.settings.network_policies.then(|| network_policy::policy(blueprint)),
    }
}

impl Blueprint<'_> {
    fn name(&self) -> &ClusterName {
        &self.wanted.name
    }

    fn zone(&self) -> String {
        zone(self.wanted, self.settings)
    }

    fn meta(&self, name: String) -> ObjectMeta {
        meta(self.wanted, self.owner, name)
    }
}

fn meta(wanted: &Wanted, owner: &OwnerReference, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(wanted.namespace.clone()),
        labels: Some(labels::all(&wanted.name)),
        owner_references: Some(vec![owner.clone()]),
        ..ObjectMeta::default()
    }
}

/// The headless service's full name: the domain of the pods' names.
#[must_use]
pub fn zone(wanted: &Wanted, settings: &Settings) -> String {
    format!("{}.{}.svc.{}", headless_name(wanted), wanted.namespace, settings.cluster_domain)
}

/// The client Service's full name.
#[must_use]
fn client_domain(wanted: &Wanted, settings: &Settings) -> String {
    format!("{}.{}.svc.{}", client_name(&wanted.name), wanted.namespace, settings.cluster_domain)
}

/// The client Service's URL.
#[must_use]
pub fn client_endpoint(wanted: &Wanted, settings: &Settings) -> String {
    let scheme = if wanted.tls.is_some() { "https" } else { "http" };
    format!("{scheme}://{}:{CLIENT_PORT}", client_domain(wanted, settings))
}

/// The StatefulSet's name, and so the pods' without their ordinals.
#[must_use]
pub fn stateful_set_name(name: &ClusterName) -> String {
    name.0.clone()
}

/// The headless service's name.
#[must_use]
pub fn headless_name(wanted: &Wanted) -> String {
    wanted.service_name.clone().unwrap_or_else(|| format!("{}-peers", wanted.name))
}

/// The name of the client Service, and of the ConfigMap with its address.
#[must_use]
pub fn client_name(name: &ClusterName) -> String {
    format!("{name}-client")
}

/// The name of the Service that selects the ready learners.
fn read_name(name: &ClusterName) -> String {
    format!("{name}-read")
}

/// The name of the headless Service that gives the learners their DNS names.
fn learner_headless_name(wanted: &Wanted) -> String {
    wanted.service_name.clone().unwrap_or_else(|| wanted.name.set(Pool::Learners))
}

/// The budget's name.
#[must_use]
pub fn budget_name(name: &ClusterName) -> String {
    format!("{name}-voters")
}

/// The policy's name.
#[must_use]
pub fn policy_name(name: &ClusterName) -> String {
    format!("{name}-peers")
}

/// The name of the Secret with the certificate authority's key, which only the operator needs.
#[must_use]
pub fn authority_name(name: &ClusterName) -> String {
    format!("{name}-ca")
}

/// The name of the members' certificates' Secret.
#[must_use]
pub fn peer_tls_name(name: &ClusterName) -> String {
    format!("{name}-peer-tls")
}

/// The name of the Secret with the client port's CA and its key, which only the operator needs.
#[must_use]
pub fn client_issuer_name(name: &ClusterName) -> String {
    format!("{name}-client-issuer")
}

/// The name of the Secret with the client port's server certificate and trusted CAs.
#[must_use]
pub fn client_certs_name(name: &ClusterName) -> String {
    format!("{name}-client-certs")
}

/// The name of the ConfigMap with the CA certificates that clients trust.
#[must_use]
pub fn client_ca_name(name: &ClusterName) -> String {
    format!("{name}-client-ca")
}

/// The name of the PVC of a pod's sidecar.
#[must_use]
pub fn claim_name(pod: &str) -> String {
    format!("{}-{pod}", pod::DATA)
}

#[cfg(test)]
mod tests;

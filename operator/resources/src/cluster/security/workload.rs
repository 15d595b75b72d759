//! Reads the client port's configuration back from the StatefulSet, its pods and its PVCs.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, PodSpec};
use kube::ResourceExt as _;
use serde_json::Value;

use crate::cluster::build::{self, DEFAULT_ACCESS_LABEL, PortFlags, SERVER_TLS_VOLUME, SIDECAR};
use crate::cluster::ids::ClusterName;
use crate::cluster::leader_service::labels::ROLE_LABEL;
use crate::cluster::validate::{Invalid, Wanted};
use crate::cluster::volumes::template_labels;
use crate::crd::{AccessScope, RaftCluster};

/// A cluster's live objects.
#[derive(Clone, Debug, Default)]
pub struct Workload<'a> {
    /// The StatefulSet, if it exists.
    pub set: Option<&'a StatefulSet>,
    /// Its pods.
    pub pods: Vec<&'a Pod>,
    /// The pods of the arbiter and the learners, whose client ports count too.
    pub others: Vec<&'a Pod>,
    /// Its PVCs.
    pub claims: Vec<&'a PersistentVolumeClaim>,
}

/// The client port of one pod or pod template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PodPort {
    pub(super) flags: PortFlags,
    /// The user's Secret with the server certificate.
    pub(super) secret: Option<String>,
}

impl PodPort {
    fn of(pod: &PodSpec) -> Self {
        let mut containers = pod.init_containers.iter().flatten().chain(&pod.containers);
        let arguments =
            containers.find(|found| found.name == SIDECAR).and_then(|found| found.args.as_deref());
        let volume = pod.volumes.iter().flatten().find(|volume| volume.name == SERVER_TLS_VOLUME);
        Self {
            flags: PortFlags::among(arguments.unwrap_or_default()),
            secret: volume.and_then(|volume| volume.secret.as_ref()?.secret_name.clone()),
        }
    }
}

impl Workload<'_> {
    /// The client port of the StatefulSet's template, and then of each pod.
    pub(super) fn ports(&self) -> Vec<PodPort> {
        self.pod_specs().map(PodPort::of).collect()
    }

    /// That of the StatefulSet's template, and then that of each pod.
    pub(super) fn pod_specs(&self) -> impl Iterator<Item = &PodSpec> {
        let template = self.set.and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
        template.into_iter().chain(self.pods.iter().chain(&self.others).filter_map(|pod| pod.spec.as_ref()))
    }

    /// A choice that the spec lacks. What the StatefulSet already does needs none, so an upgrade of the operator stops no cluster.
    pub(super) fn missing_choice(&self, wanted: &Wanted) -> Option<Invalid> {
        if self.is_new() {
            return wanted.error_if_new();
        }
        let (template, name) = (&self.set?.spec.as_ref()?.template, &wanted.singleton.as_ref()?.name);
        let annotations = template.metadata.as_ref().and_then(|metadata| metadata.annotations.as_ref());
        let is_singleton = annotations.is_some_and(|all| all.contains_key(build::PROGRAM_VERSION_ANNOTATION));
        let program = template.spec.iter().flat_map(|pod| &pod.containers).find(|it| it.name == *name);
        wanted.per_pod_error(|volume| {
            program.filter(|_| is_singleton).is_some_and(|program| {
                program.volume_mounts.iter().flatten().any(|mount| mount.name == volume)
                    || program.volume_devices.iter().flatten().any(|device| device.name == volume)
            })
        })
    }

    /// Whether no pod runs or is about to: the cluster is new or hibernated.
    pub(super) fn is_idle(&self) -> bool {
        self.pods.is_empty() && self.replicas() == 0
    }

    pub(super) fn has_all_pods(&self) -> bool {
        self.set.is_some() && self.pods.len() >= self.replicas()
    }

    fn replicas(&self) -> usize {
        let replicas = self.set.and_then(|set| set.spec.as_ref()?.replicas);
        replicas.and_then(|replicas| usize::try_from(replicas).ok()).unwrap_or(0)
    }

    /// Whether the cluster has never had a StatefulSet, or has lost it with all volumes.
    pub(super) fn is_new(&self) -> bool {
        self.set.is_none() && self.claims.is_empty()
    }

    /// The scope without `spec.access`. `with_auth` is the operator's setting.
    ///
    /// Without an application and credentials, it depends on how the cluster was created. That is a label of the PVCs, because they are all
    /// that remains when the RaftCluster is deleted and applied again.
    pub(super) fn default_access(&self, wanted: &Wanted, with_auth: AccessScope) -> AccessScope {
        if wanted.has_application {
            return AccessScope::Pod;
        }
        if wanted.wants_auth() {
            return with_auth;
        }
        let label = match self.set {
            _ if self.is_new() => return AccessScope::Pod,
            Some(set) => template_labels(set).and_then(|labels| labels.get(DEFAULT_ACCESS_LABEL)),
            None => self.claims.iter().find_map(|claim| claim.labels().get(DEFAULT_ACCESS_LABEL)),
        };
        label.and_then(|name| AccessScope::default_named(name)).unwrap_or(AccessScope::Namespace)
    }

    /// The labels of each pod, or of the template if there is no pod. Applications add labels to their own pods.
    pub(super) fn pod_labels(
        &self,
        cluster: &RaftCluster,
        name: &ClusterName,
    ) -> Vec<BTreeMap<String, String>> {
        if self.pods.is_empty() {
            vec![new_pod_labels(cluster, name)]
        } else {
            self.pods.iter().chain(&self.others).map(|pod| pod.labels().clone()).collect()
        }
    }

    /// The labels that each of the StatefulSet's pods would have as the leader.
    pub(super) fn leader_labels(
        &self,
        cluster: &RaftCluster,
        name: &ClusterName,
    ) -> Vec<BTreeMap<String, String>> {
        let mut pods: Vec<_> = self.pods.iter().map(|pod| pod.labels().clone()).collect();
        if pods.is_empty() {
            pods.push(new_pod_labels(cluster, name));
        }
        for labels in &mut pods {
            labels.insert(ROLE_LABEL.to_owned(), "leader".to_owned());
            labels.insert(build::LEADER_LABEL.to_owned(), name.0.clone());
        }
        pods
    }
}

fn new_pod_labels(cluster: &RaftCluster, name: &ClusterName) -> BTreeMap<String, String> {
    let mut labels = build::labels_of(name);
    let own = cluster.spec.template.pointer("/metadata/labels").and_then(Value::as_object);
    let own = own.into_iter().flatten().filter(|(key, _)| *key != build::CLUSTER_LABEL);
    labels.extend(own.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))));
    labels
}

//! Reads the client port's configuration back from the StatefulSet, its pods and its PVCs.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, PodSpec};
use kube::ResourceExt as _;
use serde_json::Value;

use crate::cluster::build::{self, DEFAULT_ACCESS_LABEL, PortFlags, SERVER_TLS_VOLUME, SIDECAR};
use crate::cluster::ids::ClusterName;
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
        let template = self.set.and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
        template
            .into_iter()
            .chain(self.pods.iter().chain(&self.others).filter_map(|pod| pod.spec.as_ref()))
            .map(PodPort::of)
            .collect()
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

    /// The default scope that the cluster was created with, or `for_new` if it is new. `None` if it is older than `spec.access`.
    ///
    /// It is a label of the PVCs, because they are all that remains when the RaftCluster is deleted and applied again.
    pub(super) fn default_access(&self, for_new: AccessScope) -> Option<AccessScope> {
        let label = match self.set {
            Some(set) => template_labels(set)?.get(DEFAULT_ACCESS_LABEL),
            None if self.claims.is_empty() => return Some(for_new),
            None => self.claims.iter().find_map(|claim| claim.labels().get(DEFAULT_ACCESS_LABEL)),
        };
        // An edited label must not open the cluster.
        label.map(|name| AccessScope::default_named(name).unwrap_or(AccessScope::Namespace))
    }

    /// The labels of each pod, or of the template if there is no pod. Applications add labels to their own pods.
    pub(super) fn pod_labels(
        &self,
        cluster: &RaftCluster,
        name: &ClusterName,
    ) -> Vec<BTreeMap<String, String>> {
        let mut template = build::labels_of(name);
        let own = cluster.spec.template.pointer("/metadata/labels").and_then(Value::as_object);
        let own = own.into_iter().flatten().filter(|(key, _)| *key != build::CLUSTER_LABEL);
        template.extend(own.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))));
        if self.pods.is_empty() {
            vec![template]
        } else {
            self.pods.iter().chain(&self.others).map(|pod| pod.labels().clone()).collect()
        }
    }
}

//! Reads the Kubernetes objects of a cluster and of its operator.
//!
//! They are read without types, so that an invalid RaftCluster and the fields of a newer version are reported too.

use std::collections::BTreeSet;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, Client, Resource};
use outrigger_resources::cluster::build::{CLUSTER_LABEL, JOB_LABEL, LEARNER_LABEL};
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::backup::RaftBackup;
use outrigger_resources::crd::user::RaftUser;
use serde_json::{Value, json};

use super::archive::Part;
use super::redact::{self, Program};
use super::scrub::Scrubber;
use crate::cluster_reader::ClusterReader;
use crate::errors::{PluginError, words};

/// Where the installation guide puts the operator.
const OPERATOR_NAMESPACE: &str = "outrigger-system";
const OPERATOR_SELECTOR: &str = "app.kubernetes.io/name=outrigger-operator";

/// What an object belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The cluster, its voters and its learners.
    Members,
    /// The cluster's backup and restore Jobs.
    Jobs,
    /// The operator.
    Operator,
}

impl Origin {
    /// Classifies the containers of its pods by their name.
    pub(super) fn programs(self) -> fn(&str) -> Program {
        match self {
            Self::Members | Self::Jobs => Program::of,
            Self::Operator => |name| if name == "operator" { Program::Outrigger } else { Program::Other },
        }
    }
}

/// Objects of one kind, which become one file.
#[derive(Debug)]
struct List {
    path: String,
    origin: Origin,
    resource: ApiResource,
    params: ListParams,
    /// The objects, or why they could not be read.
    items: Result<Vec<Value>, String>,
}

impl List {
    fn of<K: Resource<DynamicType = ()>>(origin: Origin, labels: &str) -> Self {
        let resource = ApiResource::erase::<K>(&());
        let directory = if origin == Origin::Operator { "operator" } else { "objects" };
        let path = format!("{directory}/{}.yaml", resource.plural);
        Self { path, origin, resource, params: ListParams::default().labels(labels), items: Ok(Vec::new()) }
    }

    fn at(self, path: &str) -> Self {
        Self { path: path.to_owned(), ..self }
    }

    fn api(&self, client: &Client, namespace: &str) -> Api<DynamicObject> {
        Api::namespaced_with(client.clone(), namespace, &self.resource)
    }

    async fn read(&mut self, client: &Client, namespace: &str) {
        let found = self.api(client, namespace).list(&self.params).await;
        self.set(found.map(|list| list.items));
    }

    fn set(&mut self, found: Result<Vec<DynamicObject>, kube::Error>) {
        // The items of a list of a built-in kind do not name it.
        let typed = |object: DynamicObject| {
            let mut object = json!(object);
            if let Value::Object(fields) = &mut object {
                fields.insert("apiVersion".to_owned(), json!(self.resource.api_version));
                fields.insert("kind".to_owned(), json!(self.resource.kind));
            }
            object
        };
        self.items = found.map(|items| items.into_iter().map(typed).collect()).map_err(|error| words(&error));
    }
}

/// All objects of a report.
#[derive(Debug)]
pub(super) struct Objects(Vec<List>);

impl Objects {
    /// Fails only if the RaftCluster does not exist, or if nothing at all can be read.
    pub(super) async fn read(
        reader: &ClusterReader<'_>,
        operator_namespace: Option<&str>,
    ) -> Result<Self, PluginError> {
        let ClusterReader { client, namespace, name } = *reader;
        let mut cluster = List::of::<RaftCluster>(Origin::Members, "").at("objects/raftcluster.yaml");
        let Some(found) = cluster.api(client, namespace).get_opt(name).await.transpose() else {
            return Err(PluginError::NoCluster { namespace: namespace.to_owned(), name: name.to_owned() });
        };
        cluster.set(found.map(|found| vec![found]));
        let owner =
            cluster.items.iter().flatten().find_map(|found| text(found, "/status/operator")?.split_once('/'));
        let (system, lease) = owner.unzip();
        let system = operator_namespace.or(system).unwrap_or(OPERATOR_NAMESPACE).to_owned();
        let mut lists = lists(name, lease);
        join_all(lists.iter_mut().map(|list| {
            let namespace = if list.origin == Origin::Operator { system.as_str() } else { namespace };
            list.read(client, namespace)
        }))
        .await;
        for list in lists.iter_mut().filter(|list| list.origin == Origin::Operator) {
            if list.items.as_ref().is_ok_and(Vec::is_empty) {
                list.items = Err(format!("none found in the namespace {system}; see --operator-namespace"));
            }
        }
        if let Err(said) = &cluster.items
            && lists.iter().all(|list| list.items.is_err())
        {
            return Err(PluginError::Api {
                what: format!("reading RaftCluster {namespace}/{name}"),
                said: said.clone(),
            });
        }
        lists.push(cluster);
        let mut objects = Self(lists);
        objects.drop_unrelated(name);
        Ok(objects)
    }

    /// Filters the kinds that no label selects. A PVC that was taken over from a StatefulSet may have no label.
    fn drop_unrelated(&mut self, cluster: &str) {
        let volumes = self.pods(Origin::Members).into_iter().filter_map(|pod| pod.spec?.volumes).flatten();
        let mounted: BTreeSet<String> =
            volumes.filter_map(|volume| Some(volume.persistent_volume_claim?.claim_name)).collect();
        for list in &mut self.0 {
            let Ok(items) = &mut list.items else { continue };
            items.retain(|object| match list.resource.kind.as_str() {
                "RaftBackup" | "RaftUser" => text(object, "/spec/cluster") == Some(cluster),
                "PersistentVolumeClaim" => {
                    let label = object
                        .pointer("/metadata/labels")
                        .and_then(|labels| labels.get(CLUSTER_LABEL)?.as_str());
                    label == Some(cluster)
                        || text(object, "/metadata/name").is_some_and(|name| mounted.contains(name))
                }
                _ => true,
            });
        }
    }

    pub(super) fn pods(&self, origin: Origin) -> Vec<Pod> {
        let lists = self.0.iter().filter(|list| list.origin == origin && list.resource.kind == "Pod");
        let pods = lists.flat_map(|list| list.items.iter().flatten());
        pods.filter_map(|pod| serde_json::from_value(pod.clone()).ok()).collect()
    }

    /// Whether an object of the cluster's namespace is in the report.
    pub(super) fn contains(&self, kind: &str, name: &str) -> bool {
        let lists =
            self.0.iter().filter(|list| list.origin != Origin::Operator && list.resource.kind == kind);
        lists
            .flat_map(|list| list.items.iter().flatten())
            .any(|object| text(object, "/metadata/name") == Some(name))
    }

    pub(super) fn redact(&mut self, scrubber: &mut Scrubber) {
        for list in &mut self.0 {
            for object in list.items.iter_mut().flatten() {
                redact::fields(object, list.origin.programs(), scrubber);
            }
        }
        for object in self.0.iter_mut().flat_map(|list| list.items.iter_mut().flatten()) {
            redact::strings(object, false, scrubber);
        }
    }

    /// One YAML file for each list that is not empty.
    pub(super) fn into_parts(self) -> impl Iterator<Item = Part> {
        let yaml = |items: Vec<Value>| {
            let documents: Result<Vec<_>, _> = items.iter().map(serde_yaml::to_string).collect();
            documents.map(|documents| documents.join("---\n")).map_err(|error| error.to_string())
        };
        let lists = self.0.into_iter().filter(|list| !list.items.as_ref().is_ok_and(Vec::is_empty));
        lists.map(move |list| Part::new(list.path, list.items.and_then(yaml)))
    }
}

/// What is read besides the RaftCluster. Secrets and ConfigMaps must never be added.
fn lists(cluster: &str, lease: Option<&str>) -> Vec<List> {
    let [members, learners, jobs] =
        [CLUSTER_LABEL, LEARNER_LABEL, JOB_LABEL].map(|label| format!("{label}={cluster}"));
    let mut lists = vec![
        List::of::<RaftBackup>(Origin::Members, ""),
        List::of::<RaftUser>(Origin::Members, ""),
        List::of::<StatefulSet>(Origin::Members, &members),
        List::of::<Pod>(Origin::Members, &members),
        List::of::<Pod>(Origin::Members, &learners).at("objects/learner-pods.yaml"),
        List::of::<PersistentVolumeClaim>(Origin::Members, ""),
        List::of::<Service>(Origin::Members, &members),
        List::of::<EndpointSlice>(Origin::Members, &members),
        // All of the namespace, because the user's own may select the members.
        List::of::<PodDisruptionBudget>(Origin::Members, ""),
        List::of::<NetworkPolicy>(Origin::Members, ""),
        List::of::<Job>(Origin::Jobs, &jobs),
        List::of::<Pod>(Origin::Jobs, &jobs).at("objects/job-pods.yaml"),
        List::of::<Deployment>(Origin::Operator, OPERATOR_SELECTOR),
        List::of::<Pod>(Origin::Operator, OPERATOR_SELECTOR),
    ];
    lists.extend(lease.map(|lease| List {
        params: ListParams::default().fields(&format!("metadata.name={lease}")),
        ..List::of::<Lease>(Origin::Operator, "")
    }));
    lists
}

fn text<'a>(object: &'a Value, pointer: &str) -> Option<&'a str> {
    object.pointer(pointer)?.as_str()
}

//! `spec.leaderService` and `status.leaderService`: a Service that routes to one pod, the leader.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::meta_schema::TimeSchema;
use super::services::{Metadata, ServiceType};

/// A Service that routes to the leader. Without `key` and `election`, that is the raft leader.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[x_kube(
    validation = Rule::new("!has(self.key) || !has(self.election)")
        .message("spec.leaderService takes key or election, not both: remove one")
        .field_path(".election")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.externalTrafficPolicy) || self.externalTrafficPolicy != 'Local' || (has(self.type) && self.type != 'ClusterIP')")
        .message("spec.leaderService.externalTrafficPolicy Local applies only to clients outside Kubernetes: set type to NodePort or LoadBalancer, or remove it")
        .field_path(".externalTrafficPolicy")
        .reason(Reason::FieldValueInvalid)
)]
#[serde(rename_all = "camelCase")]
pub struct LeaderServiceSpec {
    /// The Service's name. Defaults to `NAME-leader`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("must be a Service name, such as pg-primary: lowercase letters, digits and '-', beginning with a letter")
        .reason(Reason::FieldValueInvalid))]
    pub name: Option<String>,
    /// The etcd key whose value names the leader's pod, such as Patroni's `/service/SCOPE/leader`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub key: Option<String>,
    /// The name of an etcd election, exactly as its candidates pass it. The winner's value names the leader's pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub election: Option<String>,
    /// The Service's ports. Defaults to the client port, 2379.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<LeaderServicePort>,
    /// The Service's type. Defaults to `ClusterIP`.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub kind: Option<ServiceType>,
    /// With `Local`, only the leader's node accepts clients from outside, and the program sees their addresses. With `spec.singleton.files`, all clients then bypass the gate, and the program's own sends wait. Defaults to `Cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// Additional labels and annotations of the Service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
}

impl LeaderServiceSpec {
    /// The Service's name for the RaftCluster `cluster`.
    #[must_use]
    pub fn service_name(&self, cluster: &str) -> String {
        self.name.clone().unwrap_or_else(|| format!("{cluster}-leader"))
    }

    /// Whether `externalTrafficPolicy` is `Local`.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.external_traffic_policy == Some(TrafficPolicy::Local)
    }
}

/// Which nodes accept a Service's clients from outside Kubernetes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficPolicy {
    /// Every node. It replaces the client's address with its own.
    Cluster,
    /// Only the node of the selected pod. It keeps the client's address.
    Local,
}

/// A port, as in a Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct LeaderServicePort {
    /// Required if there are several ports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The port that clients connect to.
    #[schemars(range(min = 1, max = 65535))]
    pub port: i32,
    /// The number or name of the container's port. Defaults to `port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "int_or_string")]
    pub target_port: Option<IntOrString>,
    /// `TCP`, `UDP` or `SCTP`. Defaults to `TCP`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    /// The application protocol, such as `http`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_protocol: Option<String>,
    /// The port on each node, for the types `NodePort` and `LoadBalancer`. Allocated if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_port: Option<i32>,
}

/// The leader Service that is in effect.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct LeaderServiceStatus {
    /// The Service's name.
    pub name: String,
    /// The key that it follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The election that it follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub election: Option<String>,
    /// Whether it leads to a singleton's gates. The former leader's pod then stays selected until the next one is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gated: bool,
    /// The pod that it selects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// Whether it has ever selected a pod.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub had_leader: bool,
    /// Since when a Service that had a leader has had no endpoint. Hibernation does not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub no_endpoint_since: Option<Time>,
}

impl LeaderServiceStatus {
    /// What the Service follows, for messages.
    #[must_use]
    pub fn source(&self) -> String {
        match (&self.key, &self.election) {
            (Some(key), _) => format!("the key {key:?}"),
            (None, Some(election)) => format!("the winner of the election {election:?}"),
            (None, None) => "the raft leader".to_owned(),
        }
    }
}

fn int_or_string(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"x-kubernetes-int-or-string": true})
}

//! `spec.access`: who can connect to the client port.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Who can connect to the client port.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.from) || self.from.size() == 0 || !has(self.scope) || self.scope in ['Namespace', 'Peers']")
        .message("spec.access.from needs the scope Namespace or Peers")
        .field_path(".from")
        .reason(Reason::FieldValueInvalid)
)]
pub struct AccessSpec {
    /// Pod: containers of the same pod. Namespace: pods of the namespace, and `from`. Peers: the cluster's own pods, and `from`.
    /// Open: everyone, unless other NetworkPolicies restrict it. Defaults to Peers if `from` is set, and otherwise to Namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub scope: Option<AccessScope>,
    /// The clients to admit, as in an ingress rule of a NetworkPolicy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from: Vec<AccessPeer>,
}

impl AccessSpec {
    /// The scope, or its default.
    #[must_use]
    pub fn scope(&self) -> AccessScope {
        self.scope.unwrap_or(if self.from.is_empty() { AccessScope::Namespace } else { AccessScope::Peers })
    }
}

/// The clients that may connect to the client port.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AccessScope {
    /// Only containers of the same pod. The port listens on 127.0.0.1.
    Pod,
    /// Pods of the cluster's namespace, and the peers in `from`.
    #[default]
    Namespace,
    /// The cluster's own pods, and the peers in `from`.
    Peers,
    /// Everyone, unless your own NetworkPolicies restrict it.
    Open,
}

impl AccessScope {
    /// The name in a manifest.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Pod => "Pod",
            Self::Namespace => "Namespace",
            Self::Peers => "Peers",
            Self::Open => "Open",
        }
    }

    /// The scope of this name, if it can be a default. `Peers` needs a list, and only a manifest may ask for `Open`.
    #[must_use]
    pub fn default_named(name: &str) -> Option<Self> {
        [Self::Namespace, Self::Pod].into_iter().find(|scope| scope.name() == name)
    }
}

/// A peer, as in a NetworkPolicy.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AccessPeer {
    /// Selects pods: in the cluster's namespace, or in those of `namespaceSelector`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_selector: Option<Selector>,
    /// Selects namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace_selector: Option<Selector>,
    /// Selects IP addresses. It cannot be combined with a selector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_block: Option<IpBlock>,
}

/// A label selector. An empty one selects everything.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Selector {
    /// Labels that must all match.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub match_labels: BTreeMap<String, String>,
    /// Requirements that must all be met.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub match_expressions: Vec<Requirement>,
}

/// A requirement on a label.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Requirement {
    /// The label's key.
    pub key: String,
    /// `In`, `NotIn`, `Exists` or `DoesNotExist`.
    pub operator: String,
    /// The values for `In` and `NotIn`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
}

/// A range of IP addresses.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct IpBlock {
    /// The range, such as `192.0.2.0/24`.
    pub cidr: String,
    /// Ranges within it to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub except: Vec<String>,
}

//! The `RaftUser` resource: an etcd user, its permissions, and a Secret with its credentials.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::conditions::READY;
use super::meta_schema::ConditionSchema;
use super::security::OBJECT_NAME;

/// The longest user name, in the spec or in a Secret.
pub const MAX_USERNAME_CHARS: usize = 253;

/// Desired state of the user.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[kube(
    group = "outrigger.dev",
    version = "v1alpha1",
    kind = "RaftUser",
    plural = "raftusers",
    singular = "raftuser",
    shortname = "rus",
    namespaced,
    cel,
    doc = "A user of a RaftCluster, with its permissions and credentials.",
    status = "RaftUserStatus",
    derive = "PartialEq",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster", description = "The RaftCluster"),
    printcolumn(name = "Authentication", type_ = "string", json_path = ".spec.authentication", description = "The kind of credentials"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status", description = "Whether the user and its Secret match the spec"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].reason", description = "The reason of the Ready condition"),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.secretName", description = "The Secret with the credentials"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].message", description = "The message of the Ready condition", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 63")
        .message("metadata.name must be at most 63 characters: it is used as a label value and as a certificate's common name")
        .reason(Reason::FieldValueInvalid)
)]
#[x_kube(
    validation = Rule::new("!has(self.passwordSecret) || self.authentication == 'Password'")
        .message("spec.passwordSecret needs authentication: Password")
        .field_path(".passwordSecret")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("has(self.passwordSecret) || (!has(self.username) && !(has(self.adoptExisting) && self.adoptExisting))")
        .message("spec.username and spec.adoptExisting need spec.passwordSecret: generated credentials have generated user names")
        .field_path(".passwordSecret")
        .reason(Reason::FieldValueRequired)
)]
#[serde(rename_all = "camelCase")]
pub struct RaftUserSpec {
    /// The name of a RaftCluster in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(
        validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
            .message("must be the name of a RaftCluster in the same namespace")
            .reason(Reason::FieldValueInvalid),
        validation = Rule::new("self == oldSelf")
            .message("is immutable: create another RaftUser for the other cluster")
            .reason(Reason::FieldValueForbidden)
    )]
    pub cluster: String,
    /// The kind of credentials in the Secret.
    #[serde(default)]
    pub authentication: Authentication,
    /// Your own Secret with the password. The operator only reads it, and generates no Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret: Option<PasswordSecret>,
    /// The etcd user for `passwordSecret`. Defaults to that Secret's key `username`, or else to the RaftUser's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = MAX_USERNAME_CHARS))]
    pub username: Option<String>,
    /// If true, takes over a user that the operator did not create, and replaces its password and roles. `root` does not need it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt_existing: Option<bool>,
    /// If true, the user has etcd's role `root`, which allows every key and every request. The user `root` needs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub administrator: Option<bool>,
    /// The keys that the user may read and write.
    #[serde(default)]
    #[schemars(length(max = 1000))]
    pub permissions: Vec<Permission>,
    /// Change this number to generate a new password or certificate. With `passwordSecret`, it makes the operator read that Secret at once.
    #[serde(default)]
    pub rotation: i64,
    /// Whether the previous generated password or certificate stays valid until the next rotation. Set it to false to revoke it.
    #[serde(default = "default_keep_previous_password")]
    pub keep_previous_password: bool,
}

/// Where a password is stored.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct PasswordSecret {
    /// A Secret in the same namespace.
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME)
        .message("must be the name of a Secret in the same namespace")
        .reason(Reason::FieldValueInvalid))]
    pub name: String,
    /// The key that holds the password: 1 to 72 bytes of UTF-8.
    #[serde(default = "default_password_key")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

impl RaftUser {
    /// Whether `Ready` is true for the current generation.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let mut conditions = self.status.iter().flat_map(|status| &status.conditions);
        conditions.any(|found| {
            found.type_ == READY
                && found.status == "True"
                && found.observed_generation == self.metadata.generation
        })
    }
}

/// The kind of credentials in the Secret.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Authentication {
    /// A random password. The Secret has the user name to send with it, which changes with the password.
    #[default]
    Password,
    /// A client certificate whose common name is the RaftUser's name, with a suffix once a certificate was revoked. It needs the cluster's spec.tls.
    Certificate,
}

/// Access to one key, to a prefix or to all keys.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Permission {
    /// What the user may do. Watching needs Read; locks, elections and transactions with a compare need ReadWrite.
    pub access: Access,
    /// All keys that start with this prefix. Set exactly one of prefix, key and allKeys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub prefix: Option<String>,
    /// A single key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub key: Option<String>,
    /// If true, every key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub all_keys: Option<bool>,
}

/// What the user may do.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Read and watch.
    Read,
    /// Put and delete.
    Write,
    /// Both.
    ReadWrite,
}

/// Most recently observed state of the user.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RaftUserStatus {
    /// The generation of the spec that this status describes; -1 before an operator has seen the resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The Secret with the credentials: USER-CLUSTER, or the one in `spec.passwordSecret`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// `Ready` is true when the etcd user, its permissions and the Secret match the spec.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
}

fn default_password_key() -> String {
    "password".to_owned()
}

fn default_keep_previous_password() -> bool {
    true
}

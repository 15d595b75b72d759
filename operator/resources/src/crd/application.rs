//! `spec.application`: the pods' own state machine, and its versions in the status.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use std::fmt;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::quantity;

/// The application's own state machine.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ApplicationSpec {
    /// The size limit of its state, and separately of the commands retained since the last save. The client libraries' own part of the state
    /// takes up to 6Mi of it.
    #[serde(default = "default_limit", deserialize_with = "quantity::text")]
    #[schemars(schema_with = "quantity::schema")]
    #[x_kube(validation = Rule::new(quantity::rule_within(8 << 20, Some(256 << 20)))
        .message("must be a quantity from 8Mi to 256Mi, such as 16Mi")
        .reason(Reason::FieldValueInvalid))]
    pub limit: String,
    /// How long all replicas must have supported a higher application version before the cluster's version rises; 1h if not set. The
    /// application can be rolled back until then. With `never`, only `kubectl outrigger app raise-version` raises it. A change restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self == 'never' || (self.matches('^([0-9]{1,6}(s|m|h))+$') && duration(self) <= duration('720h'))")
        .message("must be never, or a duration from 0s to 720h, such as 1h")
        .reason(Reason::FieldValueInvalid))]
    pub raise_version_after: Option<String>,
}

impl Default for ApplicationSpec {
    fn default() -> Self {
        Self { limit: default_limit(), raise_version_after: None }
    }
}

/// The cluster's application version.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ApplicationVersionStatus {
    /// The version in force. A replica that does not support it is refused.
    pub current: i64,
    /// A higher version that some replica supports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<i64>,
    /// What the rise to `next` waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl fmt::Display for ApplicationVersionStatus {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "version {}", self.current)?;
        if let Some(next) = self.next {
            write!(out, "; version {next} is pending")?;
        }
        self.message.as_ref().map_or(Ok(()), |message| write!(out, ": {message}"))
    }
}

/// A range of application versions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The oldest version.
    pub min: i64,
    /// The newest version.
    pub max: i64,
}

impl fmt::Display for VersionRange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { min, max } = self;
        if min == max { write!(out, "{max}") } else { write!(out, "{min}-{max}") }
    }
}

fn default_limit() -> String {
    "16Mi".to_owned()
}

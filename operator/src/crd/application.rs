//! `spec.application`: the pods' own state machine.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use kube::KubeSchema;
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
}

impl Default for ApplicationSpec {
    fn default() -> Self {
        Self { limit: default_limit() }
    }
}

fn default_limit() -> String {
    "16Mi".to_owned()
}

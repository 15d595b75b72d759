//! `spec.clients`: limits and timing of the client port.
//!
//! No field has a default in the schema. A flag is passed only if its field is set, so that the sidecar can derive it from its memory limit.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use kube::KubeSchema;
use outrigger_settings::{MAX_CLIENT_CONNECTIONS, MAX_REQUEST_BYTES, MAX_WATCH_STREAMS, MIN_REQUEST_BYTES};
use serde::{Deserialize, Serialize};

use super::quantity;

/// Limits and timing of the client port.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ClientsSpec {
    /// The largest request, from 4Ki to 16Mi. Defaults to 1536Ki.
    #[serde(default, deserialize_with = "quantity::optional_text", skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "quantity::optional_schema")]
    #[x_kube(validation = Rule::new(quantity::rule_within(MIN_REQUEST_BYTES, Some(MAX_REQUEST_BYTES)))
        .message("must be a quantity from 4Ki to 16Mi, such as 4Mi")
        .reason(Reason::FieldValueInvalid))]
    pub max_request_size: Option<String>,
    /// The most operations or comparisons in one list of a transaction. Defaults to 128.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_txn_ops: Option<i32>,
    /// How often an idle watcher that asked for progress notifications gets one. Defaults to 10m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self.matches('^([0-9]+(ms|s|m|h))+$') && duration(self) >= duration('100ms') && duration(self) <= duration('8760h')")
        .message("must be a duration from 100ms to 8760h, such as 5s")
        .reason(Reason::FieldValueInvalid))]
    pub watch_progress_notify_interval: Option<String>,
    /// The most client connections to one member. Defaults to 16384, or to as few as 512 if the sidecar's memory limit has no room for more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_CLIENT_CONNECTIONS))]
    pub max_connections: Option<i32>,
    /// The most concurrent streams on one connection, or 0 for no limit. Defaults to 32768.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub max_concurrent_streams: Option<i32>,
    /// The most watch streams on one member. Defaults to 40000, or to as few as 768 if the sidecar's memory limit has no room for more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_WATCH_STREAMS))]
    pub max_watch_streams: Option<i32>,
}

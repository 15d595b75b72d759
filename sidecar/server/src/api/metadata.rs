//! What the gRPC and HTTP handlers of the cluster's metadata share.

use bytes::Bytes;
use outrigger_core::admin::AdminRequest;
use outrigger_core::error::Refusal;
use outrigger_proto::ancestry;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::audit::Text;
use crate::handle::inbox::NodeHandle;

/// Longest key in bytes.
const MAX_KEY_BYTES: usize = 256;
/// Largest value in bytes of its JSON.
const MAX_VALUE_BYTES: usize = 64 * 1024;

/// Why a key or its value is refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    #[error("the key has {0} bytes: at most {MAX_KEY_BYTES}")]
    LongKey(usize),
    #[error("the value has {0} bytes: at most {MAX_VALUE_BYTES}")]
    LargeValue(usize),
    #[error("the value is not JSON ({0}): a text is sent with its quotes, as in \"blue\"")]
    NotJson(String),
}

/// The keys that users see.
pub(crate) fn keys(node: &NodeHandle) -> Vec<String> {
    node.status().metadata.keys().filter(|key| *key != ancestry::METADATA_KEY).cloned().collect()
}

/// Sets a key that has passed [`check`], or deletes one.
pub(crate) async fn set(node: &NodeHandle, key: &str, value: Option<Bytes>) -> Result<(), Refusal> {
    node.admin(AdminRequest::SetMetadata { key: key.to_owned(), value }).await.map(drop)
}

/// What the audit log says about a change.
pub(crate) fn audited(key: &str, has_value: bool) -> Value {
    json!({ "op": if has_value { "put" } else { "delete" }, "key": Text::new(key) })
}

/// # Errors
/// What is wrong with them.
pub(crate) fn check(key: &str, value: &[u8]) -> Result<(), Problem> {
    if key.len() > MAX_KEY_BYTES {
        return Err(Problem::LongKey(key.len()));
    }
    if value.len() > MAX_VALUE_BYTES {
        return Err(Problem::LargeValue(value.len()));
    }
    serde_json::from_slice::<IgnoredAny>(value).map(drop).map_err(|error| Problem::NotJson(error.to_string()))
}

//! Whether a live object already has all that is wanted of it, so that it need not be written.
//!
//! Pure. Each wanted field must be there with the same value, and lists must have the same length. Other fields (defaults, other managers'
//! fields) do not matter, except in selectors: with one more label, a Service or a budget selects no pod.
//!
//! Two cases are left to `apply`: a field that is no longer wanted goes unnoticed here, and a value that the API server writes in another
//! form (`0.5` as `500m`) seems to differ.

use outrigger_resources::crd::singleton::HOSTNAME_FIELD;
use serde_json::Value;

/// The fields that select pods, to which no API server adds anything.
const SELECTORS: [&str; 2] = ["selector", "podSelector"];

/// Whether `live` has everything that `wanted` has.
pub(crate) fn covers(live: &Value, wanted: &Value) -> bool {
    match (live, wanted) {
        // Absent and null are the same to an API server.
        (_, Value::Null) => true,
        (Value::Object(live), Value::Object(wanted)) => {
            wanted.iter().all(|(key, wanted)| match live.get(key) {
                Some(live) if SELECTORS.contains(&key.as_str()) => live == wanted,
                Some(live) => covers(live, wanted),
                // The live object was read into a type without that field. A change of it shows in the hash that `apply` records.
                None => key == HOSTNAME_FIELD || is_empty(wanted),
            })
        }
        (Value::Array(live), Value::Array(wanted)) => {
            live.len() == wanted.len() && live.iter().zip(wanted).all(|(live, wanted)| covers(live, wanted))
        }
        (live, wanted) => live == wanted,
    }
}

/// Whether a value is empty: an API server omits such fields.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_wanted_must_be_there_and_the_rest_may_be() {
        for (live, wanted, is_covered) in [
            (json!({"a": 1, "b": 2}), json!({"a": 1}), true),
            (json!({"a": 1}), json!({"a": 2}), false),
            (json!({}), json!({"a": 1}), false),
            (json!({}), json!({"hostnameOverride": "a"}), true),
            (json!({}), json!({"a": null, "b": [], "c": {"d": null}}), true),
            (json!({"a": {"b": 1, "c": 2}}), json!({"a": {"c": 2}}), true),
            (json!({"a": [1, 2]}), json!({"a": [1]}), false),
            (json!({"a": [{"b": 1, "default": true}]}), json!({"a": [{"b": 1}]}), true),
            (json!({"a": "4Gi"}), json!({"a": "4096Mi"}), false),
            (json!({"a": [1]}), json!({"a": {}}), false),
            (json!({"selector": {"a": "b"}}), json!({"selector": {"a": "b"}}), true),
            (json!({"selector": {"a": "b", "c": "d"}}), json!({"selector": {"a": "b"}}), false),
        ] {
            assert_eq!(covers(&live, &wanted), is_covered, "{live} {wanted}");
        }
    }
}

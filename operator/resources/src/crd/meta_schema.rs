//! Schemas of the Kubernetes types that the CRDs use, for `#[schemars(with = …)]`.
//!
//! k8s-openapi's `schemars` feature has them too, but it compiles a schema for every Kubernetes type, which slows down every build.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::Value;

/// The schema of `meta/v1.Time`.
pub(super) struct TimeSchema;

impl JsonSchema for TimeSchema {
    fn schema_name() -> Cow<'static, str> {
        "Time".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "format": "date-time"})
    }
}

/// The schema of `meta/v1.Condition`.
pub(super) struct ConditionSchema;

impl JsonSchema for ConditionSchema {
    fn schema_name() -> Cow<'static, str> {
        "Condition".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "object",
            "properties": {
                "lastTransitionTime": {"type": "string", "format": "date-time", "description": "When the status last changed."},
                "message": {"type": "string", "description": "Details for people. May be empty."},
                "observedGeneration": {"type": "integer", "format": "int64", "description": "The `metadata.generation` that the condition refers to."},
                "reason": {"type": "string", "description": "The cause of the status, as one CamelCase word."},
                "status": {"type": "string", "description": "`True`, `False` or `Unknown`."},
                "type": {"type": "string", "description": "The condition's name, such as `Ready`."},
            },
            "required": ["lastTransitionTime", "message", "reason", "status", "type"],
        })
    }
}

/// A pod template's own schema would be larger than what `kubectl apply` can annotate, and it would go stale with every
/// Kubernetes release; the operator applies it with strict field validation instead.
pub(super) fn schemaless_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// A transform for a field of type `Option<Enum>`, whose description kube otherwise replaces with that of the enum.
pub(super) fn keep_field_description(field: &mut Schema) {
    if let Some(inner) = field.pointer_mut("/anyOf/0").and_then(Value::as_object_mut) {
        inner.remove("description");
    }
}

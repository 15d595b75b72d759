//! Compares `metadata` and `spec.template`, which the CRD's schema leaves open, with Kubernetes' own types.

use k8s_openapi::api::core::v1::PodTemplateSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// What kubectl reads as a boolean unless it is quoted.
const BOOLEANS: [&str; 6] = ["y", "yes", "on", "n", "no", "off"];

/// What is wrong with those parts of a RaftCluster.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Values of the wrong type.
    pub(crate) errors: Vec<String>,
    /// Unknown fields. They are no errors, because a newer Kubernetes may know them.
    pub(crate) warnings: Vec<String>,
}

pub(crate) fn check(cluster: &Value) -> Findings {
    let mut found = Findings::default();
    compare::<ObjectMeta>(cluster.get("metadata"), "metadata", &mut found);
    compare::<PodTemplateSpec>(cluster.pointer("/spec/template"), "spec.template", &mut found);
    found
}

fn compare<T: DeserializeOwned + Serialize>(value: Option<&Value>, path: &str, found: &mut Findings) {
    let Some(value) = value.filter(|value| value.is_object()).map(without_ambiguous) else { return };
    match serde_path_to_error::deserialize::<_, T>(&value) {
        Ok(typed) => {
            let known = serde_json::to_value(typed).unwrap_or_default();
            unknown_fields(&value, &known, path, &mut found.warnings);
        }
        Err(error) => {
            let remedy = if error.inner().to_string().ends_with("a string") { "; quote it" } else { "" };
            found.errors.push(format!("{path}.{}: {}{remedy}", error.path(), error.inner()));
        }
    }
}

/// Drops the fields that are null, or that kubectl may read as another type than this parser: `yes`, `0644` or `3.0`.
fn without_ambiguous(value: &Value) -> Value {
    let is_ambiguous = |value: &Value| match value {
        Value::Null => true,
        Value::String(text) => {
            let is_number = text.starts_with('0') || text.contains('_');
            BOOLEANS.contains(&text.to_lowercase().as_str())
                || (is_number && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'_'))
        }
        Value::Number(number) => number.is_f64() && number.to_string().ends_with(".0"),
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => false,
    };
    if let Some(fields) = value.as_object() {
        let kept = fields.iter().filter(|(_, inner)| !is_ambiguous(inner));
        return kept.map(|(field, inner)| (field.clone(), without_ambiguous(inner))).collect();
    }
    value.as_array().map_or_else(|| value.clone(), |items| items.iter().map(without_ambiguous).collect())
}

/// Finds the fields of `given` that were lost on the way to `known`.
fn unknown_fields(given: &Value, known: &Value, path: &str, found: &mut Vec<String>) {
    for (field, inner) in given.as_object().into_iter().flatten() {
        let path = format!("{path}.{field}");
        match known.get(field) {
            Some(known) => unknown_fields(inner, known, &path, found),
            None => found.push(format!(
                "{path}: unknown field; correct it, unless your Kubernetes is newer than this plugin and has it"
            )),
        }
    }
    let items = given.as_array().into_iter().flatten().zip(known.as_array().into_iter().flatten());
    for (index, (given, known)) in items.enumerate() {
        unknown_fields(given, known, &format!("{path}[{index}]"), found);
    }
}

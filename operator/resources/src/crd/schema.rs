//! Checks a document against the same schema and rules as an API server does, and writes the definition as YAML.
//!
//! The walk below covers what our own schema uses (types, required fields, enums, ranges, sizes, patterns, times, unknown fields); the rules
//! are evaluated by kube's CEL. Pure: no API server, no file.

use std::fmt;
use std::sync::LazyLock;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use k8s_openapi::jiff::Timestamp;
use kube::CustomResourceExt;
use kube::core::cel::{self, CompiledSchema};
use regex::Regex;
use serde_json::Value;

use super::{API_VERSION, KIND, RaftCluster, quantity};

/// One error in a document: the field, the rule, and the value that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The field's path, such as `spec.storage.size`.
    pub field: String,
    /// The rule that it breaks, in words that say what to do instead.
    pub rule: String,
    /// The value that was found, if there is one.
    pub value: Option<String>,
}

impl Violation {
    fn new(field: &str, rule: impl Into<String>, value: Option<&Value>) -> Self {
        Self { field: field.to_owned(), rule: rule.into(), value: value.map(brief) }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A rule often begins with its field's name, which must not be printed twice.
        let rule = self.rule.strip_prefix(&self.field).map_or(self.rule.as_str(), str::trim_start);
        let field = if self.field.is_empty() { "the document" } else { &self.field };
        write!(out, "{field}: {rule}")?;
        match &self.value {
            Some(value) => write!(out, " (found {value})"),
            None => Ok(()),
        }
    }
}

/// Reads a document as a `RaftCluster`, or says everything that is wrong with it.
///
/// `old` is the object that it replaces, if there is one: immutable fields are then compared.
///
/// # Errors
/// All violations of the schema or, if there are none, all violations of the rules.
pub fn check(document: &Value, old: Option<&RaftCluster>) -> Result<RaftCluster, Vec<Violation>> {
    let mut found = Vec::new();
    check_kind(document, &mut found);
    let schema = &*ROOT_SCHEMA;
    let document = &without_nulls(schema, document);
    walk(schema, document, "", &mut found);
    check_metadata(document, &mut found);
    check_sizes(document, &mut found);
    if !found.is_empty() {
        return Err(found);
    }
    let cluster: RaftCluster = serde_json::from_value(document.clone())
        .map_err(|error| vec![Violation::new("spec", error.to_string(), None)])?;
    let json = |cluster| serde_json::to_value(cluster).unwrap_or(Value::Null);
    let defaulted = json(&cluster);
    match cel::validate_compiled(&RULES, &defaulted, old.map(json).as_ref()) {
        Ok(()) => Ok(cluster),
        Err(errors) => {
            let mut found: Vec<Violation> = Vec::new();
            for error in errors.into_vec() {
                let field = field_of(&error.field_path, &error.message).to_owned();
                let violation = Violation::new(&field, error.message, at(&defaulted, &field));
                if !found.contains(&violation) {
                    found.push(violation);
                }
            }
            Err(found)
        }
    }
}

/// The field that a broken rule is about.
///
/// A rule of the root can name no field below `metadata`, because an API server accepts only paths of the schema, which has none there. So
/// the first word of its message is the path.
fn field_of<'a>(path: &'a str, message: &'a str) -> &'a str {
    let first = message.split_whitespace().next().unwrap_or_default();
    if path.is_empty() && first.contains('.') { first } else { path }
}

/// A definition as YAML, with a line that says where it comes from.
///
/// # Errors
/// None in practice: the definition is made of maps, strings and numbers.
pub fn yaml(definition: &CustomResourceDefinition) -> Result<String, serde_yaml::Error> {
    let yaml = serde_yaml::to_string(definition)?;
    Ok(format!("# Generated from operator/resources/src/crd by `make generate`. Do not edit.\n{yaml}"))
}

static ROOT_SCHEMA: LazyLock<Value> = LazyLock::new(|| {
    let definition = RaftCluster::crd();
    let schema = definition.spec.versions.first().and_then(|version| version.schema.as_ref());
    serde_json::to_value(schema.and_then(|schema| schema.open_api_v3_schema.as_ref())).unwrap_or(Value::Null)
});

/// Compiling the rules takes far longer than evaluating them, and a file may have many documents.
static RULES: LazyLock<CompiledSchema> = LazyLock::new(|| cel::compile_schema(&ROOT_SCHEMA));

/// Drops null fields that are not nullable, as an API server does before it fills in defaults.
///
/// In YAML, a section whose lines are all comments is null.
fn without_nulls(schema: &Value, document: &Value) -> Value {
    if let (Some(items), Some(inner)) = (document.as_array(), schema.get("items")) {
        return items.iter().map(|item| without_nulls(inner, item)).collect();
    }
    let (Some(fields), Some(properties)) =
        (document.as_object(), schema.get("properties").and_then(Value::as_object))
    else {
        return document.clone();
    };
    let kept = fields.iter().filter_map(|(field, value)| match properties.get(field) {
        Some(inner) if value.is_null() && !flag(inner, "nullable") => None,
        Some(inner) => Some((field.clone(), without_nulls(inner, value))),
        None => Some((field.clone(), value.clone())),
    });
    Value::Object(kept.collect())
}

fn check_kind(document: &Value, found: &mut Vec<Violation>) {
    for (field, wanted) in [("apiVersion", API_VERSION), ("kind", KIND)] {
        let value = document.get(field);
        if value.and_then(Value::as_str) != Some(wanted) {
            found.push(Violation::new(field, format!("must be {wanted}"), value));
        }
    }
}

/// Checks the name as an API server does before it evaluates any rule: dots are allowed here, and our own rule rejects them.
fn check_metadata(document: &Value, found: &mut Vec<Violation>) {
    let name = document.pointer("/metadata/name");
    let valid = name.and_then(Value::as_str).is_some_and(|name| {
        let edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
        let bytes = name.as_bytes();
        name.len() <= 253
            && edge(bytes.first())
            && edge(bytes.last())
            && bytes
                .iter()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(byte))
    });
    if !valid {
        let rule = "must be lower-case letters, digits and '-', beginning and ending with a letter or digit";
        found.push(Violation::new("metadata.name", rule, name));
    }
}

/// Checks the sizes that the rules compute with, because the CEL library panics on one like 1e999.
fn check_sizes(document: &Value, found: &mut Vec<Violation>) {
    let templates = at(document, "spec.volumeClaimTemplates").and_then(Value::as_array).map_or(0, Vec::len);
    let of_templates = (0..templates).flat_map(|index| {
        ["requests", "limits"]
            .map(|kind| format!("spec.volumeClaimTemplates[{index}].spec.resources.{kind}.storage"))
    });
    let fixed = [
        "spec.storage.size",
        "spec.consensus.quota",
        "spec.application.limit",
        "spec.clients.maxRequestSize",
        "spec.sidecar.resources.limits.memory",
        "spec.sidecar.resources.requests.memory",
    ];
    for field in fixed.map(str::to_owned).into_iter().chain(of_templates) {
        let value = at(document, &field);
        if value.and_then(Value::as_str).is_some_and(|text| quantity::bytes(text).is_none()) {
            let rule = "must be a quantity, such as 512Mi or 1.5Gi";
            found.push(Violation::new(&field, rule, value));
        }
    }
}

fn walk(schema: &Value, value: &Value, path: &str, found: &mut Vec<Violation>) {
    if value.is_null() && flag(schema, "nullable") {
        return;
    }
    if flag(schema, "x-kubernetes-int-or-string") && !(value.is_i64() || value.is_string()) {
        found.push(Violation::new(path, "must be a whole number or a string", Some(value)));
        return;
    }
    if let Some(wanted) = schema.get("type").and_then(Value::as_str)
        && !has_type(value, wanted)
    {
        // Older YAML reads `yes`, `no`, `on` and `off` as booleans; here they are strings.
        let rule = match wanted {
            "boolean" => "write true or false".to_owned(),
            "string" if value.is_number() => {
                "must be of type string: a size or a time has a unit (512Mi, 1s), other numbers are quoted"
                    .to_owned()
            }
            _ => format!("must be of type {wanted}"),
        };
        found.push(Violation::new(path, rule, Some(value)));
        return;
    }
    check_enum(schema, value, path, found);
    check_length(schema, value, path, found);
    match value {
        Value::Object(fields) => walk_object(schema, fields, path, found),
        Value::Array(items) => {
            if let Some(item_schema) = schema.get("items") {
                for (index, item) in items.iter().enumerate() {
                    walk(item_schema, item, &format!("{path}[{index}]"), found);
                }
            }
        }
        Value::Number(number) => check_range(schema, number, path, found),
        Value::String(text) => check_text(schema, text, path, found),
        Value::Null | Value::Bool(_) => {}
    }
}

fn walk_object(
    schema: &Value,
    fields: &serde_json::Map<String, Value>,
    path: &str,
    found: &mut Vec<Violation>,
) {
    let join = |field: &str| if path.is_empty() { field.to_owned() } else { format!("{path}.{field}") };
    let required = schema.get("required").and_then(Value::as_array);
    for field in required.into_iter().flatten().filter_map(Value::as_str) {
        if !fields.contains_key(field) {
            found.push(Violation::new(&join(field), "is required", None));
        }
    }
    if let Some(inner) = schema.get("additionalProperties") {
        // An API server drops null values from a map.
        for (key, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
            walk(inner, value, &join(key), found);
        }
    }
    let Some(properties) = schema.get("properties").and_then(Value::as_object) else {
        return;
    };
    for (field, value) in fields {
        // The root's own fields are not part of a definition's schema; an API server knows them by itself.
        if path.is_empty() && ["apiVersion", "kind", "metadata"].contains(&field.as_str()) {
            continue;
        }
        match properties.get(field) {
            Some(inner) => walk(inner, value, &join(field), found),
            None if flag(schema, "x-kubernetes-preserve-unknown-fields") => {}
            None => {
                let known: Vec<&str> = properties.keys().map(String::as_str).collect();
                let rule = format!("unknown field; known here: {}", known.join(", "));
                found.push(Violation::new(&join(field), rule, None));
            }
        }
    }
}

fn check_enum(schema: &Value, value: &Value, path: &str, found: &mut Vec<Violation>) {
    let Some(allowed) = schema.get("enum").and_then(Value::as_array) else {
        return;
    };
    if !allowed.contains(value) {
        let names: Vec<&str> = allowed.iter().filter_map(Value::as_str).collect();
        found.push(Violation::new(path, format!("must be one of {}", names.join(", ")), Some(value)));
    }
}

fn check_length(schema: &Value, value: &Value, path: &str, found: &mut Vec<Violation>) {
    let (length, keyword, unit) = match value {
        Value::String(text) => (text.chars().count(), "Length", "characters"),
        Value::Array(items) => (items.len(), "Items", "items"),
        Value::Object(fields) => (fields.len(), "Properties", "entries"),
        Value::Null | Value::Bool(_) | Value::Number(_) => return,
    };
    let bound = |side: &str| schema.get(format!("{side}{keyword}")).and_then(Value::as_u64);
    let rule = match (bound("min"), bound("max")) {
        (Some(1), _) if length == 0 => "must not be empty".to_owned(),
        (Some(least), _) if (length as u64) < least => format!("must be at least {least} {unit}"),
        (_, Some(most)) if length as u64 > most => format!("must be at most {most} {unit}"),
        _ => return,
    };
    found.push(Violation::new(path, rule, Some(value)));
}

fn check_text(schema: &Value, text: &str, path: &str, found: &mut Vec<Violation>) {
    let keyword = |name: &str| schema.get(name).and_then(Value::as_str);
    if let Some(pattern) = keyword("pattern")
        && Regex::new(pattern).is_ok_and(|pattern| !pattern.is_match(text))
    {
        // The value may be a private key in place of a public one.
        found.push(Violation::new(path, format!("must match {pattern}"), None));
    }
    if keyword("format") == Some("date-time") && (text.contains(' ') || text.parse::<Timestamp>().is_err()) {
        found.push(Violation::new(
            path,
            "must be a time with its zone, such as 2026-11-29T12:00:00Z",
            Some(&text.into()),
        ));
    }
}

fn check_range(schema: &Value, number: &serde_json::Number, path: &str, found: &mut Vec<Violation>) {
    let bound = |name: &str| schema.get(name).and_then(Value::as_f64);
    let value = number.as_f64().unwrap_or(f64::NAN);
    let below = bound("minimum").is_some_and(|minimum| value < minimum);
    let above = bound("maximum").is_some_and(|maximum| value > maximum);
    if below || above {
        let text = |name| bound(name).map_or_else(|| "any".to_owned(), |bound| bound.to_string());
        let rule = format!("must be from {} to {}", text("minimum"), text("maximum"));
        found.push(Violation::new(path, rule, Some(&Value::Number(number.clone()))));
    }
}

fn has_type(value: &Value, wanted: &str) -> bool {
    match wanted {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        // A type that the walk does not know is left to the API server rather than refused here.
        _ => true,
    }
}

fn flag(schema: &Value, name: &str) -> bool {
    schema.get(name).and_then(Value::as_bool).unwrap_or(false)
}

fn at<'a>(document: &'a Value, path: &str) -> Option<&'a Value> {
    let mut parts = path.split(['.', '[', ']']).filter(|part| !part.is_empty());
    parts.try_fold(document, |value, part| value.get(part).or_else(|| value.get(part.parse::<usize>().ok()?)))
}

fn brief(value: &Value) -> String {
    let text = value.to_string();
    if text.chars().count() <= 60 {
        return text;
    }
    let head: String = text.chars().take(57).collect();
    format!("{head}…")
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod volume_tests;

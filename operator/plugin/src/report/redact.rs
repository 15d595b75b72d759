//! Removes the fields of Kubernetes objects in which users write credentials.
//!
//! It goes by field names and not by paths, so it covers every pod template: a RaftCluster's, a StatefulSet's and a Job's.

use outrigger_resources::cluster::build::SIDECAR;
use outrigger_resources::cluster::build::job::WORKER;
use outrigger_settings::flags;
use serde_json::{Map, Value};

use super::scrub::{REDACTED, Scrubber};

/// Variables that the operator or the chart sets. All other values are redacted.
const KEPT_VARIABLES: [&str; 8] = [
    flags::DATA_DIR.variable,
    flags::PEER_TLS_DIR.variable,
    flags::PEER_TLS_NAME.variable,
    flags::RETIRED_CLUSTERS.variable,
    flags::RESUMED_CLUSTER.variable,
    "RUST_LOG",
    flags::MAX_CLIENT_CONNECTIONS.variable,
    flags::MAX_WATCH_STREAMS.variable,
];
/// Prefixes of annotations that the operator or Kubernetes sets. All other values are redacted.
const KEPT_ANNOTATIONS: [&str; 7] = [
    "outrigger.dev/",
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "deployment.kubernetes.io/",
    "endpoints.kubernetes.io/",
    "kubectl.kubernetes.io/default-container",
    "kubectl.kubernetes.io/restartedAt",
];
/// Fields with free text, which may quote a redacted value.
const FREE_TEXT: [&str; 4] = ["message", "failure", "warning", "warnings"];

/// Whose program a container runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    /// Ours: its arguments and its output contain no credentials.
    Outrigger,
    /// The user's, or one that was injected.
    Other,
}

impl Program {
    /// The program of a container in a member's or a Job's pod.
    pub(super) fn of(container: &str) -> Self {
        if [SIDECAR, WORKER].contains(&container) { Self::Outrigger } else { Self::Other }
    }
}

/// Redacts an object's fields, and tells the scrubber their values. `program_of` classifies containers by their name.
pub(super) fn fields(object: &mut Value, program_of: fn(&str) -> Program, scrubber: &mut Scrubber) {
    Redactor { program_of, scrubber }.visit(object, Program::Other);
}

/// Scrubs an object's remaining strings. Call it after [`fields`] has seen all objects.
pub(super) fn strings(value: &mut Value, is_free_text: bool, scrubber: &Scrubber) {
    match value {
        Value::String(text) if is_free_text => *text = scrubber.text(text),
        // A remembered value may equal a name, which must stay readable.
        Value::String(text) => *text = scrubber.patterns(text),
        Value::Array(items) => items.iter_mut().for_each(|item| strings(item, is_free_text, scrubber)),
        Value::Object(map) => {
            map.iter_mut().for_each(|(key, item)| strings(item, FREE_TEXT.contains(&key.as_str()), scrubber));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

struct Redactor<'a> {
    program_of: fn(&str) -> Program,
    scrubber: &'a mut Scrubber,
}

impl Redactor<'_> {
    /// `program` is that of the enclosing container.
    fn visit(&mut self, value: &mut Value, program: Program) {
        let map = match value {
            Value::Object(map) => map,
            Value::Array(items) => return items.iter_mut().for_each(|item| self.visit(item, program)),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => return,
        };
        map.remove("managedFields");
        // Containers and their statuses have both fields.
        let container = map.get("name").and_then(Value::as_str).filter(|_| map.contains_key("image"));
        let program = container.map_or(program, self.program_of);
        for (key, field) in map {
            match key.as_str() {
                "annotations" => self.annotations(field),
                "env" | "httpHeaders" => self.variables(field),
                "volumeAttributes" | "options" if field.is_object() => self.remove("", field),
                "command" | "args" if program == Program::Other => self.remove("", field),
                "terminated" if program == Program::Other => self.remove_fields(field, &["message"]),
                "permissions" => {
                    for permission in field.as_array_mut().into_iter().flatten() {
                        self.remove_fields(permission, &["key", "prefix"]);
                    }
                }
                _ => self.visit(field, program),
            }
        }
    }

    fn annotations(&mut self, annotations: &mut Value) {
        let Value::Object(annotations) = annotations else { return self.remove("", annotations) };
        for (key, value) in annotations {
            // A JSON object may be a copy of what the user wrote.
            let is_plain = value.as_str().is_some_and(|text| !text.contains('{'));
            if !is_plain || !KEPT_ANNOTATIONS.iter().any(|prefix| key.starts_with(prefix)) {
                // Not remembered: annotations often repeat names that logs must keep.
                *value = REDACTED.into();
            }
        }
    }

    /// The template of a RaftCluster has no schema, so a list of variables may have any shape.
    fn variables(&mut self, list: &mut Value) {
        let Value::Array(list) = list else { return self.remove("", list) };
        for variable in list {
            if let Value::Object(variable) = variable {
                self.variable(variable);
            } else {
                self.remove("", variable);
            }
        }
    }

    fn variable(&mut self, variable: &mut Map<String, Value>) {
        let name = variable.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
        if KEPT_VARIABLES.contains(&name.as_str()) {
            return;
        }
        for (_, value) in
            variable.iter_mut().filter(|(key, _)| !["name", "valueFrom"].contains(&key.as_str()))
        {
            self.remove(&name, value);
        }
    }

    fn remove_fields(&mut self, object: &mut Value, keys: &[&str]) {
        for key in keys {
            if let Some(value) = object.get_mut(key) {
                self.remove("", value);
            }
        }
    }

    /// Replaces every scalar in `value`.
    fn remove(&mut self, name: &str, value: &mut Value) {
        match value {
            Value::Object(map) => return map.iter_mut().for_each(|(key, item)| self.remove(key, item)),
            Value::Array(items) => {
                // In a list of arguments, a flag names the value after it.
                let mut flag = String::new();
                for item in items {
                    let next = item.as_str().filter(|text| text.starts_with('-') && !text.contains('='));
                    let next = next.unwrap_or_default().to_owned();
                    self.remove(&flag, item);
                    flag = next;
                }
                return;
            }
            Value::String(text) => self.scrubber.remember(name, text),
            Value::Number(number) => self.scrubber.remember(name, &number.to_string()),
            Value::Null | Value::Bool(_) => {}
        }
        *value = REDACTED.into();
    }
}

#[cfg(test)]
mod tests;

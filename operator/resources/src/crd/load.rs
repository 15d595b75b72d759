//! Reads a manifest file: YAML with one or more documents, of which only the `RaftCluster`s are used.

use std::fmt;

use serde::Deserialize as _;
use serde_json::Value;

use super::schema::{Violation, check};
use super::{KIND, RaftCluster};

/// Why a manifest is rejected; `document` counts from 1.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A document is not YAML, or has something that no API object can have, such as a duplicate key.
    #[error("document {document} is not valid Kubernetes YAML; fix it at the place named below")]
    Yaml {
        /// Which document.
        document: usize,
        /// The parser's words, with line and column.
        #[source]
        source: serde_yaml::Error,
    },
    /// A document has values that JSON, and so an API server, cannot hold.
    #[error("document {document} has a value that JSON cannot hold; write it as text")]
    Json {
        /// Which document.
        document: usize,
        /// Which value.
        #[source]
        source: serde_json::Error,
    },
    /// A `RaftCluster` breaks its schema or its rules.
    #[error("document {document} ({name}) is refused: {}", Listed(violations))]
    Refused {
        /// Which document.
        document: usize,
        /// `metadata.name`, or a text that says that there is none.
        name: String,
        /// All that is wrong with it: field, rule and value.
        violations: Vec<Violation>,
    },
    /// There is no `RaftCluster`.
    #[error(
        "no document of kind {KIND} among {documents}: add one with `apiVersion: outrigger.dev/v1alpha1` and `kind: RaftCluster`"
    )]
    Nothing {
        /// How many documents there are, empty ones aside.
        documents: usize,
    },
    /// Two documents have the same name.
    #[error("{name} appears in the manifest twice, again in document {document}: rename or drop one")]
    Twice {
        /// Which document repeats it.
        document: usize,
        /// `namespace/name`.
        name: String,
    },
}

/// Reads one document as `kubectl apply` would send it: merge keys (`<<: *base`) are resolved, and duplicate keys are rejected.
///
/// A JSON value alone would silently keep the last duplicate.
///
/// # Errors
/// It is not YAML, has a duplicate key, or merges something that is no mapping.
pub fn document(parser: serde_yaml::Deserializer<'_>) -> Result<serde_yaml::Value, serde_yaml::Error> {
    let mut value = serde_yaml::Value::deserialize(parser)?;
    resolve_merge_keys(&mut value)?;
    Ok(value)
}

/// Reads all documents of a YAML text, or of a sequence of JSON objects as `jq` prints it. An empty document is null.
///
/// # Errors
/// The first document that cannot be read.
pub fn documents(text: &str) -> Result<Vec<Value>, LoadError> {
    // Like kubectl, this tries JSON first and then YAML, whose flow mappings begin alike.
    let as_json = text
        .trim_start()
        .starts_with('{')
        .then(|| serde_json::Deserializer::from_str(text).into_iter().collect());
    let values: Vec<serde_yaml::Value> = match as_json {
        Some(Ok(values)) => values,
        Some(Err(_)) | None => {
            let parsers = serde_yaml::Deserializer::from_str(text).zip(1..);
            let read = |(parser, number)| {
                document(parser).map_err(|source| LoadError::Yaml { document: number, source })
            };
            parsers.map(read).collect::<Result<_, _>>()?
        }
    };
    let convert = |(value, document)| {
        serde_json::to_value(value).map_err(|source| LoadError::Json { document, source })
    };
    values.into_iter().zip(1..).map(convert).collect()
}

/// Resolves merge keys from the inside out, because `apply_merge` alone would leave a merge key inside a merged mapping.
fn resolve_merge_keys(value: &mut serde_yaml::Value) -> Result<(), serde_yaml::Error> {
    if let Some(mapping) = value.as_mapping_mut() {
        mapping.values_mut().try_for_each(resolve_merge_keys)?;
    } else if let Some(sequence) = value.as_sequence_mut() {
        sequence.iter_mut().try_for_each(resolve_merge_keys)?;
    }
    value.apply_merge()
}

/// The objects of a document: none if it is empty, the items of a list as `kubectl get -o yaml` prints it, or else the document itself.
#[must_use]
pub fn objects(mut document: Value) -> Vec<Value> {
    let is_list = kind(&document).is_some_and(|kind| kind.ends_with("List"));
    if is_list && let Some(items) = document.get_mut("items").and_then(Value::as_array_mut) {
        return items.drain(..).flat_map(objects).collect();
    }
    if document.is_null() { Vec::new() } else { vec![document] }
}

/// Whether the object names a kind other than `RaftCluster`.
#[must_use]
pub fn is_other_kind(object: &Value) -> bool {
    kind(object).is_some_and(|kind| kind != KIND)
}

fn kind(object: &Value) -> Option<&str> {
    object.get("kind").and_then(Value::as_str)
}

/// Reads all `RaftCluster`s of a manifest, in its order.
///
/// Empty documents and other kinds are skipped. A document without a kind is an error, because a forgotten line must not make a cluster
/// disappear.
///
/// # Errors
/// The first document that is rejected, with all its errors.
pub fn load(yaml: &str) -> Result<Vec<RaftCluster>, LoadError> {
    let mut clusters: Vec<RaftCluster> = Vec::new();
    let mut documents = 0;
    for (value, document) in self::documents(yaml)?.into_iter().zip(1..) {
        documents += usize::from(!value.is_null());
        for value in objects(value).into_iter().filter(|object| !is_other_kind(object)) {
            let cluster = check(&value, None).map_err(|violations| LoadError::Refused {
                document,
                name: name_in(&value),
                violations,
            })?;
            if clusters.iter().any(|other| identity(other) == identity(&cluster)) {
                return Err(LoadError::Twice { document, name: identity(&cluster) });
            }
            clusters.push(cluster);
        }
    }
    if clusters.is_empty() { Err(LoadError::Nothing { documents }) } else { Ok(clusters) }
}

fn name_in(document: &Value) -> String {
    let name = document.pointer("/metadata/name").and_then(Value::as_str);
    name.map_or_else(|| "without a name".to_owned(), ToOwned::to_owned)
}

fn identity(cluster: &RaftCluster) -> String {
    let namespace = cluster.metadata.namespace.as_deref().unwrap_or("default");
    format!("{namespace}/{}", cluster.metadata.name.as_deref().unwrap_or_default())
}

struct Listed<'a>(&'a [Violation]);

impl fmt::Display for Listed<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, violation) in self.0.iter().enumerate() {
            let separator = if position == 0 { "" } else { "; " };
            write!(out, "{separator}{violation}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(name: &str, spec: &str) -> String {
        format!(
            "apiVersion: outrigger.dev/v1alpha1\nkind: RaftCluster\nmetadata: {{name: {name}}}\nspec: {spec}\n"
        )
    }

    #[test]
    fn the_example_stands() {
        let clusters = load(include_str!("../../../../examples/orders.yaml")).unwrap();
        assert_eq!(clusters.len(), 1);
        assert_eq!(clusters[0].metadata.name.as_deref(), Some("orders"));
        assert_eq!(clusters[0].spec.replicas, 3);
    }

    #[test]
    fn other_kinds_and_empty_documents_are_passed_over() {
        let yaml = format!(
            "---\n---\nkind: Namespace\napiVersion: v1\n---\n{}---\n{}",
            manifest("a", "{}"),
            manifest("b", "{replicas: 5}")
        );
        let names: Vec<_> = load(&yaml).unwrap().into_iter().map(|c| c.metadata.name.unwrap()).collect();
        assert_eq!(names, ["a", "b"]);
    }

    #[test]
    fn the_items_of_a_list_are_read() {
        let item = manifest("a", "{}").replace('\n', "\n  ");
        let clusters = load(&format!("kind: List\nitems:\n- kind: Service\n- {item}")).unwrap();
        assert_eq!(clusters.iter().map(identity).collect::<Vec<_>>(), ["default/a"]);
    }

    #[test]
    fn what_is_refused_names_document_field_rule_and_value() {
        let first = manifest("a", "{}");
        let rows = [
            (manifest("b", "{replica: 3}"), "document 2 (b)", "spec.replica: unknown field"),
            (manifest("b", "{replicas: 4}"), "document 2 (b)", "(found 4)"),
            (manifest("b", "{storage: {size: 1Gi}}"), "document 2 (b)", "4 × spec.consensus.quota + 512Mi"),
            ("metadata: {name: b}\n".to_owned(), "document 2 (b)", "kind: must be RaftCluster"),
            (
                "kind: RaftCluster\n".to_owned(),
                "without a name",
                "apiVersion: must be outrigger.dev/v1alpha1",
            ),
            (manifest("a", "{}"), "default/a", "twice, again in document 2"),
        ];
        for (second, place, rule) in rows {
            let text = load(&format!("{first}---\n{second}")).unwrap_err().to_string();
            assert!(text.contains(place) && text.contains(rule), "{text}");
        }
    }

    #[test]
    fn a_field_that_stands_twice_is_refused_rather_than_the_last_one_believed() {
        let yaml = manifest("a", "{replicas: 3, replicas: 5}");
        let error = load(&yaml).unwrap_err();
        assert!(matches!(error, LoadError::Yaml { document: 1, .. }), "{error:?}");
    }

    #[test]
    fn a_manifest_without_a_cluster_says_what_to_add() {
        for (yaml, documents) in [("", 0), ("kind: Secret\n", 1), ("# only a comment\n", 0)] {
            let error = load(yaml).unwrap_err();
            let LoadError::Nothing { documents: found } = error else { panic!("{error}") };
            assert_eq!(found, documents, "{yaml:?}");
        }
    }
}

//! The manifest on disk: read, checked with the schema and rules of the definition, and followed while it is edited.

use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use outrigger_resources::cluster::validate::{Wanted, validate};
use outrigger_resources::crd::{RaftCluster, load, schema};
use outrigger_text::read_text;
use serde_json::Value;

/// A valid manifest.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The object, with its defaults.
    pub cluster: RaftCluster,
    /// The same, as typed values.
    pub wanted: Wanted,
}

/// Why a manifest is refused.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// It cannot be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
    /// It is not YAML, or has a duplicate key.
    #[error("{} is not valid Kubernetes YAML", path.display())]
    NotYaml {
        /// The file.
        path: PathBuf,
        /// Where and why.
        #[source]
        source: serde_yaml::Error,
    },
    /// It has values that JSON, and so an API server, cannot hold.
    #[error("{} has a value that JSON cannot hold; write it as text", path.display())]
    NotJson {
        /// The file.
        path: PathBuf,
        /// Which value.
        #[source]
        source: serde_json::Error,
    },
    /// It does not hold exactly one document, other kinds aside.
    #[error("{} holds {found} documents that could be a RaftCluster; exactly one is expected, with `kind: RaftCluster`", path.display())]
    NotOne {
        /// The file.
        path: PathBuf,
        /// How many there are.
        found: usize,
    },
    /// Its fields break rules.
    #[error("{} is not a RaftCluster that can be run:\n{}", path.display(), Lines(violations))]
    Invalid {
        /// The file.
        path: PathBuf,
        /// One line a violation: field, rule, value.
        violations: Vec<String>,
    },
    /// The number of replicas is not one that a cluster can have.
    #[error("{name} cannot be scaled to {replicas}:\n{}", Lines(violations))]
    Scale {
        /// The cluster.
        name: String,
        /// The number.
        replicas: i32,
        /// One line a violation: field, rule, value.
        violations: Vec<String>,
    },
    /// An edit gave it another name.
    #[error("{} now describes {now}, but this run is of {was}: restore the name, or start another run", path.display())]
    Renamed {
        /// The file.
        path: PathBuf,
        /// The name of this run's cluster.
        was: String,
        /// The name in the file.
        now: String,
    },
}

struct Lines<'a>(&'a [String]);

impl fmt::Display for Lines<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, line) in self.0.iter().enumerate() {
            let end = if index + 1 == self.0.len() { "" } else { "\n" };
            write!(out, "  {line}{end}")?;
        }
        Ok(())
    }
}

/// The text that `-f` names.
#[derive(Debug)]
pub struct Source {
    /// Its name in messages.
    pub path: PathBuf,
    /// What it holds.
    pub text: String,
    /// Whether it can be read only once: standard input (`-`) or a pipe.
    pub is_stream: bool,
}

impl Source {
    /// Reads it, as `kubectl apply -f` would.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn read(path: &Path) -> Result<Self, ManifestError> {
        let is_stdin = path == Path::new("-");
        let path = if is_stdin { PathBuf::from("standard input") } else { path.to_owned() };
        let read = if is_stdin { read_text(std::io::stdin()) } else { File::open(&path).and_then(read_text) };
        let text = read.map_err(|source| ManifestError::Read { path: path.clone(), source })?;
        let is_stream = is_stdin || !path.is_file();
        Ok(Self { path, text, is_stream })
    }
}

impl Manifest {
    /// Reads and checks a file; if it replaces `old`, immutable fields are compared.
    ///
    /// # Errors
    /// Everything that is wrong with it, by field.
    pub fn load(path: &Path, old: Option<&RaftCluster>) -> Result<Self, ManifestError> {
        let text = File::open(path)
            .and_then(read_text)
            .map_err(|source| ManifestError::Read { path: path.to_owned(), source })?;
        Self::parse(path, &text, old)
    }

    /// Checks the text of a manifest as [`Self::load`] does; `path` is its name in errors.
    ///
    /// # Errors
    /// Everything that is wrong with it, by field.
    pub fn parse(path: &Path, text: &str, old: Option<&RaftCluster>) -> Result<Self, ManifestError> {
        let mut documents = Vec::new();
        for document in serde_yaml::Deserializer::from_str(text) {
            let value = load::document(document)
                .map_err(|source| ManifestError::NotYaml { path: path.to_owned(), source })?;
            let value = serde_json::to_value(value)
                .map_err(|source| ManifestError::NotJson { path: path.to_owned(), source })?;
            documents.extend(load::objects(value));
        }
        // A single object of another kind stays, so that the error names its kind.
        if documents.len() > 1 {
            documents.retain(|object| !load::is_other_kind(object));
        }
        let [document] = documents.as_slice() else {
            return Err(ManifestError::NotOne { path: path.to_owned(), found: documents.len() });
        };
        Self::check(path, document, old)
    }

    /// The same manifest with another number of replicas, as `kubectl scale` would leave it.
    ///
    /// # Errors
    /// The number is not one that a cluster can have.
    pub fn scaled(&self, replicas: i32) -> Result<Self, ManifestError> {
        let mut document = serde_json::to_value(&self.cluster).unwrap_or(Value::Null);
        if let Some(spec) = document.get_mut("spec").and_then(Value::as_object_mut) {
            spec.insert("replicas".to_owned(), replicas.into());
        }
        valid(&document, Some(&self.cluster)).map_err(|violations| ManifestError::Scale {
            name: self.wanted.name.0.clone(),
            replicas,
            violations,
        })
    }

    fn check(path: &Path, document: &Value, old: Option<&RaftCluster>) -> Result<Self, ManifestError> {
        let manifest = valid(document, old)
            .map_err(|violations| ManifestError::Invalid { path: path.to_owned(), violations })?;
        let now = &manifest.wanted.name.0;
        if let Some(was) = old.and_then(|old| old.metadata.name.clone()).filter(|was| was != now) {
            return Err(ManifestError::Renamed { path: path.to_owned(), was, now: now.clone() });
        }
        Ok(manifest)
    }

    /// The fields of the manifest that cannot be enforced on processes.
    #[must_use]
    pub fn not_enforced(&self) -> Vec<String> {
        let spec = &self.cluster.spec;
        let mut fields = vec!["spec.storage.size"];
        let has_template = spec.template.as_object().is_some_and(|template| !template.is_empty());
        let rows = [
            (has_template, "spec.template (containers are not run)"),
            (spec.learners.is_some_and(|count| count > 0), "spec.learners (only the voters are run)"),
            (spec.sidecar.image.is_some(), "spec.sidecar.image (--sidecar names the program)"),
            (
                spec.arbiter.as_ref().is_some_and(|arbiter| *arbiter != Default::default()),
                "the fields of spec.arbiter",
            ),
            (spec.sidecar.resources.is_some(), "spec.sidecar.resources"),
            (!spec.volume_claim_templates.is_empty(), "spec.volumeClaimTemplates"),
            (
                spec.persistent_volume_claim_retention_policy.is_some(),
                "spec.persistentVolumeClaimRetentionPolicy",
            ),
            (spec.storage.storage_class_name.is_some(), "spec.storage.storageClassName"),
            (spec.storage.metadata.is_some(), "spec.storage.metadata"),
            (!spec.sidecar.env.is_empty(), "spec.sidecar.env"),
            (spec.sidecar.gates_readiness.is_some(), "spec.sidecar.gatesReadiness"),
            (spec.service_name.is_some(), "spec.serviceName (--service names the Service)"),
            (spec.min_ready_seconds.is_some(), "spec.minReadySeconds"),
            (spec.services.is_some(), "spec.services"),
            (spec.pod_disruption_budget.is_some(), "spec.podDisruptionBudget"),
            (spec.leader_service.is_some(), "spec.leaderService"),
            (spec.singleton.is_some(), "spec.singleton (run the program with `outrigger elect`)"),
            (spec.access.is_some(), "spec.access (every process on this machine can connect)"),
            (spec.tls.is_some(), "spec.tls (the client port is plaintext)"),
            (spec.auth.is_some(), "spec.auth (no credentials are needed, and RaftUsers are ignored)"),
            (spec.hibernated, "spec.hibernated"),
            (spec.bootstrap.is_some(), "spec.bootstrap (--restore-from names a file)"),
            (spec.backup.is_some(), "spec.backup (`outrigger backup save` makes one)"),
        ];
        fields.extend(rows.iter().filter(|(is_set, _)| *is_set).map(|(_, field)| *field));
        fields.into_iter().map(str::to_owned).collect()
    }
}

/// The manifest in a document, or what is wrong with it.
fn valid(document: &Value, old: Option<&RaftCluster>) -> Result<Manifest, Vec<String>> {
    let cluster = schema::check(document, old)
        .map_err(|found| found.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    let wanted =
        validate(&cluster).map_err(|found| found.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    Ok(Manifest { cluster, wanted })
}

/// Notices edits by the file's modification time and length, which costs one system call a second.
#[derive(Debug)]
pub struct Watch {
    path: PathBuf,
    seen: Option<(SystemTime, u64)>,
    missing: bool,
}

/// What happened to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Nothing, or it is missing for the first time.
    None,
    /// It was edited or replaced.
    Edited,
    /// It is missing.
    Gone,
}

impl Watch {
    /// Watches a file for changes from now on.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        let seen = stamp(&path);
        Self { path, seen, missing: false }
    }

    /// What happened to the file since the last look.
    ///
    /// A missing file counts as gone only at the second look, because editors replace a file by two renames.
    pub fn look(&mut self) -> Change {
        let now = stamp(&self.path);
        if now.is_none() {
            return if std::mem::replace(&mut self.missing, true) { Change::Gone } else { Change::None };
        }
        self.missing = false;
        if now == self.seen {
            return Change::None;
        }
        self.seen = now;
        Change::Edited
    }
}

fn stamp(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = std::fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "apiVersion: outrigger.dev/v1alpha1\nkind: RaftCluster\nmetadata: {name: orders}\nspec: {replicas: 3}\n";

    fn parse(text: &str, old: Option<&Manifest>) -> Result<Manifest, String> {
        Manifest::parse(Path::new("orders.yaml"), text, old.map(|old| &old.cluster))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_example_stands() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/orders.yaml");
        let manifest = Manifest::load(&path, None).unwrap();
        assert_eq!(manifest.wanted.name.0, "orders");
        assert_eq!(manifest.wanted.replicas, 3);
    }

    #[test]
    fn what_is_wrong_is_said_with_file_field_rule_and_value() {
        let rows = [
            ("spec: {", "orders.yaml is not valid"),
            ("", "holds 0 documents"),
            ("a: 1\n---\nb: 2\n", "holds 2 documents"),
            ("kind: Pod\n", "kind: must be RaftCluster (found \"Pod\")"),
        ];
        for (text, wanted) in rows {
            let error = parse(text, None).unwrap_err();
            assert!(error.contains(wanted), "{error}");
        }
        let error = parse(&GOOD.replace("replicas: 3", "replicas: 4"), None).unwrap_err();
        assert!(error.contains("spec.replicas: must be 1, 3, 5, 7 or 9"), "{error}");
        assert!(error.contains("(found 4)"), "{error}");
        let error = parse(&GOOD.replace("replicas", "replicsa"), None).unwrap_err();
        assert!(error.contains("spec.replicsa: unknown field"), "{error}");
    }

    #[test]
    fn the_cluster_is_found_beside_other_kinds_in_a_list_and_in_utf16() {
        let item = GOOD.replace('\n', "\n  ");
        let list = format!("\u{feff}apiVersion: v1\nkind: List\nitems:\n- kind: Service\n- {item}");
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("orders.yaml");
        for bytes in [
            format!("kind: Namespace\n---\n{GOOD}---\nkind: Service\n").into_bytes(),
            list.clone().into_bytes(),
            list.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ] {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(Manifest::load(&path, None).unwrap().wanted.name.0, "orders");
            assert_eq!(parse(&Source::read(&path).unwrap().text, None).unwrap().wanted.name.0, "orders");
        }
    }

    #[test]
    fn learners_are_reported_as_ignored() {
        for (learners, is_reported) in [(0, false), (2, true)] {
            let text = GOOD.replace("replicas: 3", &format!("replicas: 3, learners: {learners}"));
            let ignored = parse(&text, None).unwrap().not_enforced();
            assert_eq!(ignored.iter().any(|field| field.starts_with("spec.learners")), is_reported);
        }
    }

    #[test]
    fn a_key_that_stands_twice_is_refused_with_its_name_and_line() {
        let flow = GOOD.replace("replicas: 3", "replicas: 3, replicas: 5");
        let block =
            GOOD.replace("spec: {replicas: 3}", "spec:\n  replicas: 3\n  paused: false\n  replicas: 5");
        for (text, key) in [
            (flow, "spec: duplicate entry with key \"replicas\" at line 4"),
            (block, "spec: duplicate entry with key \"replicas\" at line 5"),
            (format!("{GOOD}kind: RaftCluster\n"), "duplicate entry with key \"kind\""),
        ] {
            let error = Manifest::parse(Path::new("orders.yaml"), &text, None).unwrap_err();
            let said = outrigger_text::error_chain(&error);
            assert!(said.starts_with("orders.yaml is not valid") && said.contains(key), "{said}");
        }
    }

    #[test]
    fn merge_keys_are_resolved_as_kubectl_does_also_within_what_is_merged() {
        let text = "apiVersion: outrigger.dev/v1alpha1\nkind: RaftCluster\nmetadata: {name: orders}\nspec:\n  \
            sidecar: {resources: {requests: &least {cpu: 10m}, limits: &most {<<: *least, memory: 2Gi}}}\n  \
            template: {metadata: {annotations: {<<: *most, cpu: given}}}\n";
        let spec = parse(text, None).unwrap().cluster.spec;
        let annotations = spec.template.pointer("/metadata/annotations").unwrap();
        assert_eq!(*annotations, serde_json::json!({"cpu": "given", "memory": "2Gi"}));
        let error = parse(&text.replace("*least", "7"), None).unwrap_err();
        assert!(error.contains("is not valid Kubernetes YAML"), "{error}");
    }

    #[test]
    fn a_word_for_a_truth_value_is_refused_with_what_to_write() {
        let error = parse(&GOOD.replace("replicas: 3", "paused: no"), None).unwrap_err();
        assert!(error.contains("spec.paused: write true or false (found \"no\")"), "{error}");
    }

    #[test]
    fn what_can_be_read_only_once_is_told_from_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("orders.yaml");
        std::fs::write(&path, GOOD).unwrap();
        assert!(!Source::read(&path).unwrap().is_stream);
        let pipe = directory.path().join("pipe");
        let made = std::process::Command::new("mkfifo").arg(&pipe).status().unwrap();
        assert!(made.success());
        let writer = std::thread::spawn({
            let pipe = pipe.clone();
            move || std::fs::write(pipe, GOOD).unwrap()
        });
        let source = Source::read(&pipe).unwrap();
        writer.join().unwrap();
        assert_eq!((source.text.as_str(), source.is_stream), (GOOD, true));
    }

    #[test]
    fn an_edit_is_compared_with_what_runs() {
        let good = parse(GOOD, None).unwrap();
        let error = parse(&GOOD.replace("orders", "bills"), Some(&good)).unwrap_err();
        assert!(error.contains("now describes bills, but this run is of orders"), "{error}");
        assert_eq!(good.scaled(5).unwrap().wanted.replicas, 5);
        assert!(good.scaled(2).is_err());
    }

    #[test]
    fn an_edit_is_noticed_once_and_a_missing_file_is_gone_at_the_second_look() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("orders.yaml");
        std::fs::write(&path, GOOD).unwrap();
        let mut watch = Watch::new(path.clone());
        assert_eq!(watch.look(), Change::None);
        std::fs::write(&path, format!("{GOOD}# edited\n")).unwrap();
        assert_eq!(watch.look(), Change::Edited);
        assert_eq!(watch.look(), Change::None);
        let aside = directory.path().join("aside");
        for _ in 0..2 {
            std::fs::rename(&path, &aside).unwrap();
            assert_eq!(watch.look(), Change::None, "an editor between two renames");
            std::fs::rename(&aside, &path).unwrap();
            assert_eq!(watch.look(), Change::None);
        }
        std::fs::remove_file(&path).unwrap();
        assert_eq!([watch.look(), watch.look(), watch.look()], [Change::None, Change::Gone, Change::Gone]);
        std::fs::write(&path, GOOD).unwrap();
        assert_eq!(watch.look(), Change::Edited);
    }
}

//! Reads the objects that `-f` names, as `kubectl apply` does.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use outrigger_resources::crd::load::{self, LoadError};
use outrigger_resources::crd::{API_VERSION, KIND};
use outrigger_text::read_text;
use serde_json::Value;

/// The files that kubectl reads in a directory.
const EXTENSIONS: [&str; 3] = ["json", "yaml", "yml"];

/// Why the input cannot be checked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InputError {
    #[error("cannot read {0}")]
    Read(String, #[source] io::Error),
    #[error("{0} is a URL: download it first, or pipe it into `-f -`")]
    Url(String),
    #[error("{0}")]
    Syntax(String, #[source] LoadError),
    /// Usually the command before the pipe has failed.
    #[error("{0} is empty")]
    Empty(String),
    #[error("no {KIND} in {0}: add one with `apiVersion: {API_VERSION}` and `kind: {KIND}`")]
    NoCluster(String),
}

/// One object of the input.
#[derive(Clone, Debug)]
pub(crate) struct Object {
    /// Its file, in messages.
    pub(crate) source: String,
    pub(crate) value: Value,
    /// `None` if only the kubeconfig would decide.
    pub(crate) namespace: Option<String>,
}

impl Object {
    pub(crate) fn kind(&self) -> Option<&str> {
        self.value.get("kind")?.as_str()
    }

    pub(crate) fn name(&self) -> Option<&str> {
        self.value.pointer("/metadata/name")?.as_str()
    }

    /// Whether it is meant as a RaftCluster. A missing or mistyped kind must not make one pass unchecked.
    pub(crate) fn is_cluster(&self) -> bool {
        let version = self.value.get("apiVersion").and_then(Value::as_str).unwrap_or_default();
        match self.kind() {
            None | Some(KIND) => true,
            Some("RaftBackup" | "RaftUser") => false,
            Some(_) => version.starts_with("outrigger.dev/"),
        }
    }

    /// Whether both may be in the same namespace.
    pub(crate) fn shares_namespace(&self, other: &Self) -> bool {
        self.namespace.as_ref().zip(other.namespace.as_ref()).is_none_or(|(own, other)| own == other)
    }

    pub(crate) fn is_named_like(&self, other: &Self) -> bool {
        self.name().is_some() && self.name() == other.name() && self.namespace == other.namespace
    }
}

/// One file of the input.
#[derive(Debug)]
pub(crate) struct Manifest {
    pub(crate) text: String,
    pub(crate) objects: Vec<Object>,
    /// It has not even an empty list.
    is_empty: bool,
}

impl Manifest {
    /// `namespace` is that of objects that name none.
    pub(crate) fn parse(source: &str, text: String, namespace: Option<&str>) -> Result<Self, InputError> {
        let documents =
            load::documents(&text).map_err(|error| InputError::Syntax(source.to_owned(), error))?;
        let object = |value: Value| {
            let own =
                value.pointer("/metadata/namespace").and_then(Value::as_str).filter(|own| !own.is_empty());
            Object { source: source.to_owned(), namespace: own.or(namespace).map(str::to_owned), value }
        };
        let is_empty = documents.iter().all(Value::is_null);
        Ok(Self {
            text,
            objects: documents.into_iter().flat_map(load::objects).map(object).collect(),
            is_empty,
        })
    }
}

/// All objects of these files and directories, in order. At least one is meant as a RaftCluster.
pub(crate) fn read(
    paths: &[PathBuf],
    recursive: bool,
    namespace: Option<&str>,
) -> Result<Vec<Object>, InputError> {
    let objects =
        Vec::from_iter(read_any(paths, recursive, namespace)?.into_iter().flat_map(|it| it.objects));
    if !objects.iter().any(Object::is_cluster) {
        return Err(InputError::NoCluster(
            paths.iter().map(|path| source(path)).collect::<Vec<_>>().join(", "),
        ));
    }
    Ok(objects)
}

/// The same for each file, whatever the kinds of its objects.
pub(crate) fn read_any(
    paths: &[PathBuf],
    recursive: bool,
    namespace: Option<&str>,
) -> Result<Vec<Manifest>, InputError> {
    let mut manifests = Vec::new();
    for path in paths {
        let is_directory = path != Path::new("-") && path.is_dir();
        for file in if is_directory { files(path, recursive)? } else { vec![path.clone()] } {
            let manifest = Manifest::parse(&source(&file), text(&file)?, namespace)?;
            if !is_directory && manifest.is_empty {
                return Err(InputError::Empty(source(&file)));
            }
            manifests.push(manifest);
        }
    }
    Ok(manifests)
}

fn source(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

fn text(path: &Path) -> Result<String, InputError> {
    let text = match path.to_str() {
        Some("-") => read_text(io::stdin()),
        Some(url) if url.starts_with("http://") || url.starts_with("https://") => {
            return Err(InputError::Url(url.to_owned()));
        }
        Some(_) | None => File::open(path).and_then(read_text),
    };
    text.map_err(|error| InputError::Read(source(path), error))
}

/// The manifests in a directory, sorted by name. Links to directories are not followed, because they may form a cycle.
fn files(directory: &Path, recursive: bool) -> Result<Vec<PathBuf>, InputError> {
    let unreadable = |error| InputError::Read(source(directory), error);
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        if !path.is_dir()
            && path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known))
        {
            found.push(path);
        } else if recursive && path.is_dir() && !path.is_symlink() {
            found.extend(files(&path, recursive)?);
        }
    }
    found.sort();
    Ok(found)
}

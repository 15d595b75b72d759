//! The Kubernetes objects that released operators wrote, from `tests/releases/COMMIT/objects`. Never edit them to make a test pass.

use std::fs;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;

/// `tests/releases`.
pub(crate) fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/releases")
}

/// The commit and the content of each release's `NAME.json`.
pub(crate) fn recorded<T: DeserializeOwned>(name: &str) -> Vec<(String, T)> {
    let mut found = Vec::new();
    for release in fs::read_dir(directory()).unwrap().map(Result::unwrap) {
        let path = release.path().join(format!("objects/{name}.json"));
        if path.is_file() {
            let content = serde_json::from_slice(&fs::read(&path).unwrap());
            let content = content.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            found.push((release.file_name().into_string().unwrap(), content));
        }
    }
    assert!(!found.is_empty(), "no release has objects/{name}.json");
    found
}

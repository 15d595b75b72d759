//! Reads the checkout. Paths are relative to its root.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Build output and installed dependencies.
const IGNORED: [&str; 4] = ["target", "node_modules", "venv", "build/lib"];

pub(crate) fn absolute(path: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

pub(crate) fn read(path: impl AsRef<Path>) -> Result<String> {
    fs::read_to_string(absolute(&path)).with_context(|| format!("reading {}", path.as_ref().display()))
}

/// Lists the files below `directory` whose names end with one of `suffixes`, sorted.
pub(crate) fn files(directory: impl AsRef<Path>, suffixes: &[&str]) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(absolute(&directory))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = directory.as_ref().join(&name);
        if name.starts_with('.') || IGNORED.iter().any(|ignored| path.ends_with(ignored)) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            found.extend(files(path, suffixes)?);
        } else if suffixes.iter().any(|suffix| name.ends_with(suffix)) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Reads a Rust file without its inline test module.
pub(crate) fn source(path: impl AsRef<Path>) -> Result<String> {
    Ok(read(path)?.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().to_owned())
}

/// Concatenates the Rust files below `directory`, without tests.
pub(crate) fn sources(directory: &str) -> Result<String> {
    let is_test = |path: &PathBuf| path.iter().any(|part| part == "tests" || part == "tests.rs");
    files(directory, &[".rs"])?.into_iter().filter(|path| !is_test(path)).map(source).collect()
}

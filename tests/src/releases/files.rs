//! Lists an export of a singleton's files, in a form that can be stored and compared between versions.
//!
//! The expected contents of the fixtures use this form, so the text of a line must not change.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

/// The recorded program sets times before this one, in 2017. An export gives its own time to a file whose time is not stored.
const SET_BEFORE_SECONDS: i64 = 1_500_000_000;
/// File systems differ in which small runs of zeros they allocate.
const MIN_HOLE_BYTES: u64 = 1 << 20;

/// What a release exported.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Exports {
    /// The revision that an earlier state has.
    pub earlier_revision: i64,
    /// The [`list`] of that state.
    pub earlier: Vec<String>,
    /// The [`list`] of the last state.
    pub latest: Vec<String>,
}

/// One sorted line for each path below `root`: its kind, and its mode, size, SHA-256 and time or its target.
///
/// A file with large holes gets a further line, and so does each pair of names of one file.
///
/// # Errors
/// When a path cannot be read.
pub fn list(root: &Path) -> Result<Vec<String>> {
    let escaped = |path: &Path| path.as_os_str().as_bytes().escape_ascii().to_string();
    let (mut lines, mut directories) = (Vec::new(), vec![PathBuf::from(root)]);
    let mut names_by_inode = BTreeMap::<u64, Vec<String>>::new();
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let (name, metadata) = (escaped(path.strip_prefix(root)?), path.symlink_metadata()?);
            let mode = metadata.mode() & 0o7777;
            if metadata.is_symlink() {
                lines.push(format!("{name} link target={}", escaped(&fs::read_link(&path)?)));
            } else if metadata.is_dir() {
                lines.push(format!("{name} directory mode={mode:o}"));
                directories.push(path);
            } else {
                let hash = digest(&SHA256, &fs::read(&path)?);
                let hash: Vec<String> = hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
                let time = if metadata.mtime() < SET_BEFORE_SECONDS {
                    format!(" modified={}.{:09}", metadata.mtime(), metadata.mtime_nsec())
                } else {
                    String::new()
                };
                let size = metadata.len();
                lines.push(format!("{name} file mode={mode:o} size={size} sha256={}{time}", hash.concat()));
                if size.saturating_sub(metadata.blocks() * 512) >= MIN_HOLE_BYTES {
                    lines.push(format!("{name} has holes"));
                }
                let others = names_by_inode.entry(metadata.ino()).or_default();
                for other in &*others {
                    lines.push(format!("{} is also {}", other.min(&name), other.max(&name)));
                }
                others.push(name);
            }
        }
    }
    lines.sort();
    Ok(lines)
}

//! Values that are large enough to be stored in files, and those files in a data directory.

pub mod copies;

use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use outrigger_storage::snapshot_store::snapshot_dir;

use crate::cluster::Cluster;

/// Numbered keys, each with a value of its own.
#[derive(Clone, Debug)]
pub struct Values {
    /// The numbers of the keys.
    pub numbers: Range<usize>,
    /// The size of each value; a multiple of 8.
    pub value_bytes: usize,
}

impl Values {
    /// The key with this number.
    #[must_use]
    pub fn key(number: usize) -> String {
        format!("large/{number:03}")
    }

    /// The value of that key.
    #[must_use]
    pub fn value(&self, number: usize) -> String {
        format!("<{number:06}>").repeat(self.value_bytes / 8)
    }

    /// The size of all values.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        (self.numbers.len() * self.value_bytes) as u64
    }

    /// Writes them through a member.
    ///
    /// # Errors
    /// When a write is not acknowledged in time.
    pub async fn write(&self, cluster: &Cluster, place: usize) -> Result<()> {
        for number in self.numbers.clone() {
            cluster.put(place, &Self::key(number), &self.value(number)).await?;
        }
        Ok(())
    }

    /// Reads them through a member.
    ///
    /// # Errors
    /// When one is missing or differs.
    pub async fn check(&self, cluster: &Cluster, place: usize) -> Result<()> {
        for number in self.numbers.clone() {
            let found = cluster.get(place, &Self::key(number)).await?;
            ensure!(found == Some(self.value(number)), "member {place} has another value {number}");
        }
        Ok(())
    }

    /// Flips a byte of one value on one member, and returns its file.
    ///
    /// # Errors
    /// When no value file has it.
    pub fn damage(&self, cluster: &Cluster, place: usize, number: usize) -> Result<PathBuf> {
        self.damage_in(&cluster.member(place)?.data, number)
    }

    /// The same in a data directory.
    ///
    /// # Errors
    /// When no value file has it.
    pub fn damage_in(&self, data: &Path, number: usize) -> Result<PathBuf> {
        let value = self.value(number).into_bytes();
        for path in files(data)? {
            if let Some(offset) = fs::read(&path)?.windows(8).position(|bytes| value.starts_with(bytes)) {
                fs::OpenOptions::new().write(true).open(&path)?.write_all_at(b"!", offset as u64)?;
                return Ok(path);
            }
        }
        bail!("{} has value {number} in no file", data.display())
    }
}

/// The value files of a data directory, oldest first.
///
/// # Errors
/// When the directory cannot be listed.
pub fn files(data: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(snapshot_dir(data))? {
        let entry = entry?;
        paths.extend(entry.file_name().to_string_lossy().starts_with("values-").then(|| entry.path()));
    }
    paths.sort();
    Ok(paths)
}

/// The size of the value files of a data directory. A file that is deleted meanwhile does not count.
///
/// # Errors
/// As [`files`].
pub fn file_bytes(data: &Path) -> Result<u64> {
    Ok(files(data)?.iter().filter_map(|path| path.metadata().ok()).map(|file| file.len()).sum())
}

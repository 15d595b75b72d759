//! `backup fetch`: from the store to a local file.

use std::path::PathBuf;

use outrigger_etcd_file::Found;
use serde::Serialize;

use super::files::Files;
use super::options::Source;
use super::restore::{Restored, Wanted};
use super::{Pending, hex, rfc3339};

/// A verified local file.
#[derive(Debug, Serialize)]
pub struct Fetched {
    /// Its path.
    pub file: PathBuf,
    key: String,
    taken: Option<String>,
    /// The number of keys in it.
    pub keys: usize,
    /// Its revision.
    pub revision: i64,
    /// Its size.
    pub bytes: u64,
    sha256: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    choice: Option<String>,
}

/// Writes a backup, or a point of the archive, to a local file.
pub fn fetch<'a>(files: &'a Files, from: Source<'a>, wanted: Wanted<'a>) -> Pending<'a, Fetched> {
    Box::pin(async move {
        let Restored { key, found, sha256, choice } = match from {
            Source::Key(key) => wanted.file(files, key).await?,
            Source::Latest(folder) => wanted.latest(files, files.catalog(folder).await?).await?,
        };
        let Found { keys, revision, bytes, taken, .. } = found;
        let taken = taken.map(|seconds| rfc3339(seconds.cast_signed()));
        Ok(Fetched {
            file: wanted.to.to_owned(),
            key,
            taken,
            keys,
            revision,
            bytes,
            sha256: hex(&sha256),
            choice,
        })
    })
}

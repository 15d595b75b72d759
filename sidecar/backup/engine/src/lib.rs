//! Backs up a cluster to an object store or a folder, archives its log, and restores both. Also saves, exports and stages local
//! snapshot files, and imports extracted keys.
//!
//! The caller opens the store, passes the endpoints, and shows what a [`Reporter`] receives. Only the archiver, which runs
//! until it is stopped, writes log lines.
//!
//! The operations return boxed futures, because a future is compiled in the crate that polls it unless its type is erased.

mod archiver;
mod base;
mod connection;
mod draft;
mod error;
mod export;
mod extract;
mod fetch;
mod files;
mod import;
mod listing;
mod log;
mod members;
mod options;
mod pauses;
mod prune;
mod record;
mod replay;
mod reporter;
mod restore;
mod save;
mod select;
mod snapshot_file;
mod stage;
mod verify;

use std::path::{Path, PathBuf};

use futures::future::LocalBoxFuture;
use ring::digest;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub use archiver::archive;
pub use error::RestoreError;
pub use export::{Exported, export};
pub use extract::{Extracted, Summary, extract};
pub use fetch::fetch;
pub use files::Files;
pub use import::{Counts, import};
pub use log::{ChangeLog, Row};
pub use options::{
    ArchiveOptions, ExportOptions, ImportOptions, LogFilter, OpenStore, RestorePoint, RunningCluster,
    SaveOptions, Source, StageFileOptions, StageOptions, UserOptions, Users,
};
pub use pauses::longest_pauses;
pub use reporter::Reporter;
pub use restore::Wanted;
pub use save::save;
pub use snapshot_file::{save_file, stage_file};
pub use stage::stage;
pub use verify::verify;

/// An operation or a request that runs when it is awaited.
pub type Pending<'a, T> = LocalBoxFuture<'a, Result<T, RestoreError>>;

fn now_millis() -> i64 {
    i64::try_from(OffsetDateTime::now_utc().unix_timestamp_nanos() / 1_000_000).unwrap_or(0)
}

fn hex(digest: &digest::Digest) -> String {
    data_encoding::HEXLOWER.encode(digest.as_ref())
}

/// Formats a Unix time.
#[must_use]
pub fn rfc3339(seconds: i64) -> String {
    let at = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    at.format(&Rfc3339).unwrap_or_default()
}

/// A file that is deleted when it is not needed any more.
#[derive(Debug)]
struct WorkFile(PathBuf);

impl Drop for WorkFile {
    fn drop(&mut self) {
        // Best effort: the folder is a Job's own, or the caller's.
        drop(std::fs::remove_file(&self.0));
    }
}

/// A file in the work directory. Its name is random, because other commands may share the directory.
///
/// # Errors
/// When there is no such directory.
fn work_file(directory: &Path, extension: &str) -> Result<WorkFile, RestoreError> {
    if directory.is_dir() {
        return Ok(WorkFile(directory.join(format!("outrigger-{:016x}.{extension}", rand::random::<u64>()))));
    }
    Err(RestoreError::Usage(format!(
        "--work-dir {directory:?} is not a directory: name one with enough space for the snapshot"
    )))
}

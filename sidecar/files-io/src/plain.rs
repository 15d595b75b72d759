//! Reads a file that is not a database.
//!
//! A file that is being written is left as it was stored, so that a standby does not get half of it. But once a writer has closed it, its
//! content is promised, and the program may begin to rewrite it before it is read. The cut then waits for that writer too, up to a limit.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use outrigger_files::{Draft, Entry, Hash, Kind};
use rustix::fs::SeekFrom;

use crate::error::CaptureError;
use crate::stage::{self, Stage};
use crate::watch::{Touch, Watcher};

const BLOCK_BYTES: u32 = 64 << 10;
/// After this time, the file is stored as a crash would leave it. Its writer may be waiting for a client, which waits for a response.
const WRITER_TIMEOUT: Duration = Duration::from_secs(1);

/// One attempt to read a file.
pub(crate) struct Reading<'a> {
    pub(crate) path: &'a Path,
    pub(crate) file: &'a File,
    pub(crate) touch: Touch,
    /// How many attempts in a row have failed, and for how long.
    pub(crate) attempts: u32,
    pub(crate) waited: Duration,
    pub(crate) stage: &'a mut Stage,
    pub(crate) watcher: &'a mut Watcher,
}

/// Returns `None` if the stored version stays.
pub(crate) fn read(reading: &mut Reading<'_>) -> Result<Option<Draft>, CaptureError> {
    let Reading { path, file, touch, waited, .. } = *reading;
    let later = || if touch.closed { Err(CaptureError::Changing(path.to_owned())) } else { Ok(None) };
    let is_overdue = touch.closed && waited >= WRITER_TIMEOUT;
    if !(touch.closed || touch.described) {
        return Ok(None);
    }
    if reading.watcher.unclosed.contains_key(path) && !is_overdue {
        return later();
    }
    let metadata = file.metadata().map_err(CaptureError::io(path))?;
    let modified_nanos = metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec());
    let entry = Entry { modified_nanos, ..stage::entry(Kind::File, &metadata, BLOCK_BYTES) };
    let draft = reading.stage.compare(path, file, entry)?;
    // A truncation is visible before its event is queued, and holds the inode's lock until then. This call waits for that lock.
    rustix::fs::seek(file, SeekFrom::Data(0)).unwrap_or_default();
    if !reading.watcher.peek(path).map_err(CaptureError::io(path))?.written {
        return Ok(Some(draft));
    }
    // A log that grows all the time has the same beginning in a second reading.
    let end = reading.stage.end();
    let is_stable =
        is_overdue && hashes(&reading.stage.compare(path, file, draft.entry.clone())?).eq(hashes(&draft));
    reading.stage.rewind(end);
    if is_stable { Ok(Some(draft)) } else { later() }
}

fn hashes(draft: &Draft) -> impl Iterator<Item = (u32, Hash)> {
    draft.blocks.iter().map(|(number, block)| (*number, block.hash))
}

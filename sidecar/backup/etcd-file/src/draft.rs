//! A temporary snapshot file that may share its volume with a WAL.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::thread::JoinHandle;

/// What is written between two syncs: gigabytes at once would hold up the log's.
const SYNC_EACH_BYTES: u64 = 8 << 20;
/// Free space that is left for the log while a snapshot is written: two segments of the usual size.
const KEPT_FREE_BYTES: u64 = 128 << 20;

/// A file without a name, which goes with its last handle, however the process ends.
pub(super) struct Draft {
    pub(super) file: File,
    folder: PathBuf,
    /// Bytes since the last sync began.
    unsynced: u64,
    /// The last sync, beside which the next bytes are written.
    syncing: Option<JoinHandle<io::Result<()>>>,
    /// Gone once nobody waits for the file any more.
    wanted: Weak<()>,
}

impl Draft {
    /// Creates the file, if the directory has room for `expected_bytes` besides the space that is kept free.
    pub(super) fn create(folder: &Path, expected_bytes: u64, wanted: Weak<()>) -> io::Result<Self> {
        check_room(folder, expected_bytes.saturating_add(KEPT_FREE_BYTES))?;
        let path = folder.join(format!("export-{:016x}.part", rand::random::<u64>()));
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        std::fs::remove_file(&path)?;
        Ok(Self { file, folder: folder.to_owned(), unsynced: 0, syncing: None, wanted })
    }

    /// Keeps the log's own syncs short, and leaves it room.
    fn sync(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        if self.wanted.strong_count() == 0 {
            // Not `Interrupted`: that write would be repeated.
            return Err(io::Error::new(io::ErrorKind::BrokenPipe, "nobody waits for the snapshot any more"));
        }
        check_room(&self.folder, KEPT_FREE_BYTES)?;
        if let Some(before) = self.syncing.take() {
            before.join().map_err(|_| io::Error::other("the thread that syncs the snapshot panicked"))??;
        }
        let file = self.file.try_clone()?;
        self.syncing = Some(std::thread::Builder::new().spawn(move || file.sync_data())?);
        Ok(())
    }
}

impl Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.unsynced += written as u64;
        if self.unsynced >= SYNC_EACH_BYTES {
            self.sync()?;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for Draft {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

fn check_room(folder: &Path, needed: u64) -> io::Result<()> {
    let disk = rustix::fs::statvfs(folder)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    if free < needed {
        let said = format!(
            "the disk has {} MiB left, and a snapshot needs {} MiB for a while",
            free >> 20,
            needed >> 20
        );
        return Err(io::Error::new(io::ErrorKind::StorageFull, said));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_file_that_nobody_waits_for_any_more_is_given_up() {
        let folder = tempfile::tempdir().unwrap();
        let caller = Arc::new(());
        let mut draft = Draft::create(folder.path(), 0, Arc::downgrade(&caller)).unwrap();
        let part = vec![7; usize::try_from(SYNC_EACH_BYTES).unwrap()];
        draft.write_all(&part).unwrap();
        drop(caller);
        assert_eq!(draft.write_all(&part).unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}

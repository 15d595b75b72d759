//! A temporary snapshot file that may share its volume with a WAL.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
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
}

impl Draft {
    pub(super) fn create(folder: &Path) -> io::Result<Self> {
        check_room(folder, KEPT_FREE_BYTES)?;
        let path = folder.join(format!("export-{:016x}.part", rand::random::<u64>()));
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        std::fs::remove_file(&path)?;
        Ok(Self { file, folder: folder.to_owned(), unsynced: 0, syncing: None })
    }

    /// Keeps the log's own syncs short, and leaves it room.
    fn sync(&mut self) -> io::Result<()> {
        self.unsynced = 0;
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

/// Whether a further file of this size would leave as much free, for the writes meanwhile.
pub(super) fn has_ample_room(folder: &Path, bytes: u64) -> bool {
    check_room(folder, bytes.saturating_mul(2).saturating_add(KEPT_FREE_BYTES)).is_ok()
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

//! A file system for tests, which can be full, fail to read or sync, or pause a sync, and is the real one otherwise.
#![allow(dead_code, reason = "only the tests in runtime/disk still use it; use outrigger_storage::testing")]

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use outrigger_storage::fs::{DirEntry, File, FileSystem, Lock, OpenMode, RealFs};
use tokio::sync::Notify;

/// How long a sync stays paused at most, so that a test fails instead of hanging.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The faults that are switched on.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// Nothing can be allocated.
    pub(crate) full: AtomicBool,
    /// Files in the folder `wal` cannot be read: `EIO`.
    pub(crate) unreadable: AtomicBool,
    /// The error number with which syncing a snapshot's file fails; 0 for none.
    pub(crate) snapshot_sync: AtomicI32,
    /// The threads that have written to a file.
    pub(crate) writers: Mutex<std::collections::HashSet<std::thread::ThreadId>>,
    /// The next `sync_all` of a file notifies the first, and waits for the second.
    pause: Mutex<Option<(Arc<Notify>, mpsc::Receiver<()>)>>,
}

/// Blocks one `sync_all` until it is resumed or dropped.
#[derive(Debug)]
pub(crate) struct PausedSync {
    started: Arc<Notify>,
    resume: mpsc::Sender<()>,
}

impl PausedSync {
    /// Waits until a thread is blocked in the sync.
    pub(crate) async fn started(&self) {
        tokio::time::timeout(PAUSE_TIMEOUT, self.started.notified()).await.expect("no file was synced");
    }

    /// Lets the sync complete. Panics if it has timed out, which means that it blocked the test.
    pub(crate) fn resume(self) {
        self.resume.send(()).expect("the paused sync blocked the test");
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct FaultyFs(pub(crate) Arc<Faults>);

#[derive(Debug)]
struct FaultyFile {
    file: Arc<dyn File>,
    is_log: bool,
    is_snapshot: bool,
    faults: Arc<Faults>,
}

/// Linux's number for an I/O error.
pub(crate) const EIO: i32 = 5;
/// Linux's number for a full disk.
pub(crate) const ENOSPC: i32 = 28;

impl FaultyFs {
    /// Pauses the next `sync_all` of any file.
    pub(crate) fn pause_next_sync(&self) -> PausedSync {
        let (started, (resume, resumed)) = (Arc::new(Notify::new()), mpsc::channel());
        *self.0.pause.lock().unwrap() = Some((Arc::clone(&started), resumed));
        PausedSync { started, resume }
    }

    fn wrap(&self, path: &Path, file: Arc<dyn File>) -> Arc<dyn File> {
        let is_in = |folder| path.to_str().unwrap().contains(folder);
        let (is_log, is_snapshot) = (is_in("/wal/"), is_in("/snap/"));
        Arc::new(FaultyFile { file, is_log, is_snapshot, faults: Arc::clone(&self.0) })
    }
}

impl FaultyFile {
    fn may_sync(&self) -> io::Result<()> {
        match self.faults.snapshot_sync.load(Ordering::Relaxed) {
            0 => Ok(()),
            error if self.is_snapshot => Err(io::Error::from_raw_os_error(error)),
            _ => Ok(()),
        }
    }
}

impl File for FaultyFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if self.is_log && self.faults.unreadable.load(Ordering::Relaxed) {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.faults.writers.lock().unwrap().insert(std::thread::current().id());
        self.file.write_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.may_sync()?;
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        let pause = self.faults.pause.lock().unwrap().take();
        if let Some((started, resumed)) = pause {
            started.notify_one();
            resumed.recv_timeout(PAUSE_TIMEOUT).unwrap_or_default();
        }
        self.may_sync()?;
        self.file.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        if self.faults.full.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.allocate(len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn settle(&self) -> io::Result<()> {
        self.file.settle()
    }
}

impl FileSystem for FaultyFs {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(path, RealFs.create(path)?))
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(path, RealFs.open(path, mode)?))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFs.exists(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        RealFs.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        RealFs.create_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFs.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealFs.remove_file(path)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        RealFs.remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealFs.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>> {
        RealFs.lock(path)
    }
}

//! A disk that loses unsynced data, tears writes, rots, fills up and fails.
//!
//! Files and directories have a present and a durable content. A sync of a file makes its bytes durable, a sync of a directory
//! its names. A power cut keeps some of the unsynced sectors, drawn at random, and the first of the unsynced changes of names,
//! however many. A killed process loses nothing, and makes nothing durable. A fuse cuts the power in the middle of an operation.

mod file;
mod inodes;
mod names;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use outrigger_storage::fs::{DirEntry, File, FileSystem, Lock, OpenMode};

use crate::random::Random;
use crate::schedule::ValueCall;
use file::SimFile;
use inodes::{Fate, Inodes};

/// The unit that a power cut keeps or loses as a whole.
pub const SECTOR_BYTES: usize = 512;
/// How the name of a value file starts.
pub const VALUE_FILE_PREFIX: &str = "values-";

/// What is wrong with a disk now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Changes that still succeed; all later ones fail until the process has crashed.
    pub fuse: Option<u64>,
    /// The next sync fails, of a file or of a directory.
    ///
    /// A file's unsynced bytes then count as clean without being durable, as on Linux after EIO.
    pub failing_sync: bool,
    /// The next read of any file but a value file fails, in this process or the next one.
    pub failing_read: bool,
    /// The next such call to a value file fails, in this process or a later one.
    pub failing_value_call: Option<ValueCall>,
    /// The most bytes that all files may take together.
    pub capacity_bytes: Option<u64>,
}

/// How durable bytes are damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Damage {
    /// This bit of a byte flips.
    Flip(u8),
    /// The place holds these bytes instead.
    Holds(Vec<u8>),
}

/// What happened on the disk; a fault counts when it takes effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Changes of any kind.
    pub changes: u64,
    /// Changes refused by a burnt fuse.
    pub burnt: u64,
    /// Syncs that failed.
    pub failed_syncs: u64,
    /// Reads that failed.
    pub failed_reads: u64,
    /// Calls refused for want of space.
    pub full: u64,
    /// Those of them that wrote to a value file.
    pub full_for_values: u64,
    /// Calls that [`Faults::failing_value_call`] made fail.
    pub failed_value_calls: u64,
    /// Unsynced sectors that a power cut lost.
    pub sectors_lost: u64,
}

impl Counts {
    /// Whether anything that was asked of the disk has failed since `before`.
    #[must_use]
    pub const fn has_failed_since(&self, before: &Self) -> bool {
        self.burnt > before.burnt
            || self.failed_syncs > before.failed_syncs
            || self.failed_reads > before.failed_reads
            || self.failed_value_calls > before.failed_value_calls
            || self.full > before.full
    }
}

#[derive(Debug)]
struct State {
    inodes: Inodes,
    locks: BTreeSet<PathBuf>,
    faults: Faults,
    counts: Counts,
    is_burnt: bool,
    is_read_only: bool,
}

/// The simulated disk, which clones share.
#[derive(Clone, Debug)]
pub struct SimDisk(Arc<Mutex<State>>);

impl Default for SimDisk {
    fn default() -> Self {
        let state = State {
            inodes: Inodes::default(),
            locks: BTreeSet::new(),
            faults: Faults::default(),
            counts: Counts::default(),
            is_burnt: false,
            is_read_only: false,
        };
        Self(Arc::new(Mutex::new(state)))
    }
}

impl SimDisk {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The disk as a [`FileSystem`].
    #[must_use]
    pub fn shared(&self) -> Arc<dyn FileSystem> {
        Arc::new(self.clone())
    }

    /// The disk's counters.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.state().counts
    }

    /// Changes the disk's faults.
    pub fn with_faults(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.state().faults);
    }

    /// Looks at the disk with its faults suspended, so that they still hit a process later.
    pub fn undisturbed<T>(&self, look: impl FnOnce(&Self) -> T) -> T {
        let faults = std::mem::take(&mut self.state().faults);
        let seen = look(self);
        self.state().faults = faults;
        seen
    }

    /// As [`SimDisk::undisturbed`], for code that may try to change the disk. Changes fail, and are not counted.
    pub fn read_only<T>(&self, look: impl FnOnce() -> T) -> T {
        self.state().is_read_only = true;
        let seen = self.undisturbed(|_| look());
        self.state().is_read_only = false;
        seen
    }

    /// The files of a directory.
    #[must_use]
    pub fn files(&self, dir: &Path) -> Vec<String> {
        let entries = self.state().inodes.list(dir);
        entries.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect()
    }

    /// The disk's current faults.
    #[must_use]
    pub fn faults(&self) -> Faults {
        self.state().faults
    }

    /// Whether the fuse has made a change fail since the last crash.
    #[must_use]
    pub fn is_burnt(&self) -> bool {
        self.state().is_burnt
    }

    /// Bytes that all files take.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.state().inodes.used_bytes()
    }

    /// Kills the process: its writes can be read, its locks are free, and nothing more is durable.
    pub fn kill(&self) {
        let mut state = self.state();
        state.locks.clear();
        state.faults.fuse = None;
        state.is_burnt = false;
        state.faults.failing_sync = false;
    }

    /// Cuts the power: each unsynced sector survives or is lost.
    pub fn lose_power(&self, random: &mut Random) {
        self.kill();
        let mut state = self.state();
        // A crash may keep everything, nothing, or a part.
        let per_mille = match random.below(4) {
            0 => 0,
            1 => 1_000,
            _ => 500,
        };
        let unsynced = state.inodes.unsynced_names();
        let names = match random.below(4) {
            0 => 0,
            1 => unsynced,
            _ => random.below(unsynced + 1),
        };
        // A disk that emulates 512-byte sectors on 4 KiB blocks reads a block before it writes a part of it. A power cut in
        // between may leave the whole block empty, durable sectors included.
        let is_emulated = random.chance(300);
        let fate = || match () {
            () if random.chance(per_mille) => Fate::Written,
            () if is_emulated && random.chance(500) => Fate::BlockEmptied,
            () => Fate::Lost,
        };
        let lost = state.inodes.lose_power(names, fate);
        state.counts.sectors_lost += lost;
    }

    /// Damages durable bytes of a file without any process noticing; `false` if there is no such file or place.
    pub fn damage(&self, path: &Path, offset: usize, damage: &Damage) -> bool {
        self.state().inodes.damage(path, offset, damage)
    }

    /// Flips a bit under a running process, whether it is synced or not; `false` if there is no such file or place.
    pub fn flip(&self, path: &Path, offset: usize, bit: u8) -> bool {
        self.state().inodes.flip(path, offset, bit)
    }

    /// Whether the file that has this name now was ever damaged.
    #[must_use]
    pub fn is_damaged(&self, path: &Path) -> bool {
        self.state().inodes.is_damaged(path)
    }

    /// A file's present content.
    #[must_use]
    pub fn content(&self, path: &Path) -> Option<Vec<u8>> {
        self.state().inodes.content(path)
    }
}

impl State {
    fn change(&mut self) -> io::Result<()> {
        if self.is_read_only {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        self.counts.changes += 1;
        match &mut self.faults.fuse {
            Some(0) => {
                self.counts.burnt += 1;
                self.is_burnt = true;
                Err(io::Error::other("the power is gone"))
            }
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn fails_to_sync(&mut self) -> bool {
        let fails = std::mem::take(&mut self.faults.failing_sync);
        self.counts.failed_syncs += u64::from(fails);
        fails
    }

    fn fails_value_call(&mut self, call: ValueCall) -> bool {
        let fails = self.faults.failing_value_call.take_if(|failing| *failing == call).is_some();
        self.counts.failed_value_calls += u64::from(fails);
        fails
    }

    fn room_for(&mut self, more_bytes: u64) -> io::Result<()> {
        match self.faults.capacity_bytes {
            Some(capacity) if more_bytes > 0 && self.inodes.used_bytes() + more_bytes > capacity => {
                self.counts.full += 1;
                Err(io::ErrorKind::StorageFull.into())
            }
            Some(_) | None => Ok(()),
        }
    }
}

fn is_value_file(path: &Path) -> bool {
    path.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.starts_with(VALUE_FILE_PREFIX))
}

#[derive(Debug)]
struct SimLock {
    disk: SimDisk,
    path: PathBuf,
}

impl Lock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.disk.state().locks.remove(&self.path);
    }
}

impl FileSystem for SimDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut state = self.state();
        state.change()?;
        if is_value_file(path) && state.fails_value_call(ValueCall::Create) {
            return Err(io::Error::other("EIO"));
        }
        let inode = state.inodes.create(path)?;
        Ok(Arc::new(SimFile { disk: self.clone(), inode, has_values: is_value_file(path) }))
    }

    fn open(&self, path: &Path, _mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let inode = self.state().inodes.find_file(path)?;
        Ok(Arc::new(SimFile { disk: self.clone(), inode, has_values: is_value_file(path) }))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(self.state().inodes.find(path).is_ok())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        Ok(self.state().inodes.list(dir))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.change()?;
        state.inodes.create_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.change()?;
        state.inodes.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        if is_value_file(path) && state.fails_value_call(ValueCall::Delete) {
            state.faults.fuse = Some(0);
        }
        state.change()?;
        state.inodes.remove(path)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.change()?;
        state.inodes.remove(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.change()?;
        if state.fails_to_sync() {
            return Err(io::Error::other("EIO"));
        }
        state.inodes.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>> {
        let is_free = self.state().locks.insert(path.to_path_buf());
        Ok(is_free
            .then(|| Box::new(SimLock { disk: self.clone(), path: path.to_path_buf() }) as Box<dyn Lock>))
    }
}

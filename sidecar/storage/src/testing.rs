//! The simulated disk of the unit tests, the simulator and the fuzz targets.
//!
//! Files and directories have a current and a durable content. Syncing a file makes its bytes durable, and syncing a directory
//! its names. The disk has no randomness: the caller chooses every fault, and what survives a power cut. Faults also affect
//! files that are already open.
#![allow(clippy::indexing_slicing, reason = "a test fails by panicking")]

mod content;
mod damage;
mod faults;
mod file;
mod file_system;
#[cfg(test)]
mod fixtures;
mod inodes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::ThreadId;

use crate::fs::FileSystem;
pub use content::{Fate, SECTOR};
pub use damage::Damage;
pub use faults::{Counts, Faults, VALUE_FILE_PREFIX, ValueCall};
#[cfg(test)]
pub(crate) use fixtures::*;
use inodes::Inodes;

/// A disk in memory, which its clones share.
#[derive(Clone, Debug, Default)]
pub struct SimFs {
    state: Arc<Mutex<State>>,
    /// Signals that the faults have changed or that a thread has blocked.
    changed: Arc<Condvar>,
}

#[derive(Debug, Default)]
struct State {
    inodes: Inodes,
    locks: BTreeSet<PathBuf>,
    faults: Faults,
    counts: Counts,
    changes: u64,
    writers: HashSet<ThreadId>,
    blocked_threads: usize,
    /// Whether all files or none are in the page cache. By default, every other file is.
    is_cached: Option<bool>,
    is_burnt: bool,
    is_read_only: bool,
}

impl SimFs {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The disk as a [`FileSystem`].
    pub fn shared(&self) -> Arc<dyn FileSystem> {
        Arc::new(self.clone())
    }

    /// Puts all files in the page cache, or none. Non-blocking reads succeed only from there.
    pub fn set_cached(&self, is_cached: bool) {
        self.state().is_cached = Some(is_cached);
    }

    /// The disk's counters.
    pub fn counts(&self) -> Counts {
        self.state().counts
    }

    /// The number of changes since [`SimFs::set_faults`].
    pub fn changes(&self) -> u64 {
        self.state().changes
    }

    /// The threads that have written to a file.
    pub fn writers(&self) -> HashSet<ThreadId> {
        self.state().writers.clone()
    }

    /// The total size of the files that have a name.
    pub fn used_bytes(&self) -> usize {
        self.state().inodes.used_bytes()
    }

    /// The names of the files in a directory.
    pub fn files(&self, dir: &Path) -> Vec<String> {
        let entries = self.state().inodes.list(dir);
        entries.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect()
    }

    /// A file's current content, whatever the faults.
    pub fn content(&self, path: &Path) -> Option<Vec<u8>> {
        self.with_file(path, |file| Some(file.now.clone()))
    }

    /// Kills the process that uses the disk: its writes can be read, its locks are free, and nothing more is durable.
    pub fn end_process(&self) {
        let mut state = self.state();
        state.locks.clear();
        state.faults.stop_at = None;
        state.faults.failing_sync = false;
        state.is_burnt = false;
    }

    /// The number of operations on names that are not durable yet.
    pub fn unsynced_names(&self) -> usize {
        self.state().inodes.unsynced.len()
    }

    /// Cuts the power. The first `names` unsynced operations on names survive, and `fate` decides on each unsynced sector.
    pub fn cut_power(&self, names: usize, fate: impl FnMut() -> Fate) {
        self.end_process();
        self.state().inodes.cut_power(names, fate);
    }

    /// A copy of the disk as a killed process leaves it, without [`Faults`].
    #[must_use]
    pub fn kill(&self) -> Self {
        let state = self.state();
        let copy = State { inodes: state.inodes.clone(), is_cached: state.is_cached, ..State::default() };
        Self { state: Arc::new(Mutex::new(copy)), changed: Arc::default() }
    }

    /// A copy of the disk after a power cut. `keeps` decides for each unsynced sector, in order, whether it survives.
    #[must_use]
    pub fn crash(&self, mut keeps: impl FnMut() -> bool) -> Self {
        let copy = self.kill();
        copy.cut_power(0, || if keeps() { Fate::Written } else { Fate::Lost });
        copy
    }

    /// A copy of the disk on which everything is durable.
    #[must_use]
    pub fn copy(&self) -> Self {
        let copy = self.kill();
        copy.state().inodes.sync_all();
        copy
    }
}

//! The simulated disk's operations on paths.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};

use super::file::SimFile;
use super::{SimFs, State, ValueCall};
use crate::fs::{DirEntry, File, FileSystem, Lock, OpenMode};

impl SimFs {
    /// Locks the disk for a call that changes it.
    pub(super) fn change(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state();
        state.check_change()?;
        Ok(state)
    }
}

impl FileSystem for SimFs {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.change()?.check_value_call(path, ValueCall::Create)?;
        self.state().inodes.create(path)?;
        self.open(path, OpenMode::ReadWrite)
    }

    fn open(&self, path: &Path, _mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let inodes = &mut self.state().inodes;
        let inode = inodes.find(path)?;
        inodes.file(inode)?;
        Ok(Arc::new(SimFile { fs: self.clone(), inode, path: path.to_owned() }))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(self.state().inodes.find(path).is_ok())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        Ok(self.state().inodes.list(dir))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.change()?.inodes.create_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change()?.inodes.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        if self.state().check_value_call(path, ValueCall::Delete).is_err() {
            self.state().faults.stop_at = Some(0);
        }
        self.change()?.inodes.remove(path)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.change()?.inodes.remove(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.change()?;
        state.counts.sync_dir += 1;
        state.check_sync()?;
        state.inodes.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>> {
        let is_free = self.state().locks.insert(path.to_owned());
        Ok(is_free.then(|| Box::new(SimLock { fs: self.clone(), path: path.to_owned() }) as Box<dyn Lock>))
    }
}

#[derive(Debug)]
struct SimLock {
    fs: SimFs,
    path: PathBuf,
}

impl Lock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.fs.state().locks.remove(&self.path);
    }
}

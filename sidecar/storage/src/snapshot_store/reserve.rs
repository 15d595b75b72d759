//! Disk space reserved for one snapshot.
//!
//! Without it, no snapshot could be taken on a full disk. Then the log could not be released, and the member would fail
//! again after every restart.
//!
//! `snap/reserve` is a file of the snapshot's expected length, and its contents have no meaning. If the disk is full,
//! the snapshot is written *into* this file, whose space is already allocated, and the file is cut to the snapshot's
//! length at the end. A snapshot from a leader, and the segment after a torn one, take space from it, too. The next reserve takes the space of the old snapshot, once that is purged.

use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use crate::fs::{FileSystem, IoFailure, Naming, OpenMode};

use super::{SnapshotId, SnapshotStore, SnapshotWriter, StoreError, TEMPORARY, ValueList, snapshot_dir};

const RESERVE: &str = "reserve";
/// The most that a small file in the data directory needs: the identity, its temporary copy and their directory.
const GIVE_BACK_BYTES: u64 = 1 << 20;

impl SnapshotStore {
    /// Bytes that are reserved now.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn reserved(&self) -> Result<u64, StoreError> {
        let path = self.dir.join(RESERVE);
        if !self.fs.exists(&path).naming("look for", &path)? {
            return Ok(0);
        }
        let file = self.fs.open(&path, OpenMode::Read).naming("open", &path)?;
        Ok(file.len().naming("measure", &path)?)
    }

    /// Reserves at least `bytes` for a snapshot; a larger reserve stays as it is.
    ///
    /// # Errors
    /// If [`StoreError::is_no_space`], the reserve is unchanged: try again later. Any other error is a failure of
    /// the disk.
    pub fn reserve(&self, bytes: u64) -> Result<(), StoreError> {
        let _alone = self.reserve.lock().unwrap_or_else(PoisonError::into_inner);
        let held = self.reserved()?;
        if held >= bytes {
            return Ok(());
        }
        self.make_dir()?;
        let path = self.dir.join(RESERVE);
        let file = if held > 0 {
            self.fs.open(&path, OpenMode::ReadWrite).naming("open", &path)?
        } else {
            self.fs.create(&path).naming("create", &path)?
        };
        let allocated = file.allocate(bytes).naming("take the space for", &path);
        if let Err(failure) = allocated.and_then(|()| file.sync_all().naming("sync", &path)) {
            // Others need the space of a partly grown reserve. If the truncation fails too, the file stays longer than
            // its allocated space, and a snapshot written into it may fail like any other on a full disk.
            return match file.set_len(held) {
                Ok(()) | Err(_) => Err(failure.into()),
            };
        }
        Ok(self.fs.sync_dir(&self.dir).naming("sync the directory", &self.dir)?)
    }

    /// Frees what is reserved beyond `bytes`.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn trim_reserve(&self, bytes: u64) -> Result<(), StoreError> {
        let _alone = self.reserve.lock().unwrap_or_else(PoisonError::into_inner);
        shrink(&*self.fs, &self.dir.join(RESERVE), self.reserved()?.saturating_sub(bytes))?;
        Ok(())
    }

    /// Begins a snapshot in the reserved space, after one from [`SnapshotStore::begin`] failed on a full disk.
    ///
    /// The unfinished file of the failed attempt is replaced.
    ///
    /// # Errors
    /// [`StoreError::NotFound`] when nothing is reserved; else as [`SnapshotStore::begin`].
    pub fn begin_in_reserve(
        &self,
        id: SnapshotId,
        header: &[u8],
        values: &ValueList,
    ) -> Result<SnapshotWriter, StoreError> {
        let path = self.dir.join(RESERVE);
        let _alone = self.reserve.lock().unwrap_or_else(PoisonError::into_inner);
        if self.reserved()? == 0 {
            return Err(StoreError::NotFound { path });
        }
        let temporary = self.temporary(id);
        self.fs.rename(&path, &temporary).naming("rename", &path)?;
        let file = self.fs.open(&temporary, OpenMode::ReadWrite).naming("open", &temporary)?;
        SnapshotWriter::over(self, id, header, values, file)
    }

    /// Makes the file of a snapshot that did not fit into the reserve the reserve again.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn put_back(&self, id: SnapshotId) -> Result<(), StoreError> {
        let _alone = self.reserve.lock().unwrap_or_else(PoisonError::into_inner);
        let temporary = self.temporary(id);
        if self.reserved()? == 0 && self.fs.exists(&temporary).naming("look for", &temporary)? {
            self.fs.rename(&temporary, &self.dir.join(RESERVE)).naming("rename", &temporary)?;
        }
        Ok(())
    }

    /// Gives a part of the reserve to something that a full disk has no room for; false if nothing was reserved.
    pub(crate) fn give_back(&self, bytes: u64) -> Result<bool, IoFailure> {
        let _alone = self.reserve.lock().unwrap_or_else(PoisonError::into_inner);
        shrink(&*self.fs, &self.dir.join(RESERVE), bytes)
    }

    /// Deletes the temporary file of an unfinished snapshot, if there is one.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn discard_unfinished(&self, id: SnapshotId) -> Result<(), StoreError> {
        let temporary = self.temporary(id);
        if self.fs.exists(&temporary).naming("look for", &temporary)? {
            self.fs.remove_file(&temporary).naming("delete", &temporary)?;
        }
        Ok(())
    }

    pub(super) fn temporary(&self, id: SnapshotId) -> PathBuf {
        self.dir.join(format!("{}{TEMPORARY}", id.file_name()))
    }
}

/// Shrinks the reserve a little, so that the small files which every start writes fit on a full disk.
///
/// Returns whether there was any reserve.
pub(crate) fn give_back(fs: &dyn FileSystem, data_dir: &Path) -> Result<bool, IoFailure> {
    shrink(fs, &snapshot_dir(data_dir).join(RESERVE), GIVE_BACK_BYTES)
}

/// Frees the whole reserve of a directory that is not used anymore.
pub(crate) fn release_reserve(fs: &dyn FileSystem, data_dir: &Path) -> Result<(), IoFailure> {
    shrink(fs, &snapshot_dir(data_dir).join(RESERVE), u64::MAX).map(drop)
}

fn shrink(fs: &dyn FileSystem, path: &Path, bytes: u64) -> Result<bool, IoFailure> {
    if !fs.exists(path).naming("look for", path)? {
        return Ok(false);
    }
    let file = fs.open(path, OpenMode::ReadWrite).naming("open", path)?;
    let len = file.len().naming("measure", path)?;
    file.set_len(len.saturating_sub(bytes)).naming("cut", path)?;
    Ok(len > 0)
}

//! The snapshot file that waits on an empty disk, for the founding that begins with it.
//!
//! The file counts only with the record beside it, which is written last. Whatever a crash leaves without the other is deleted at the next
//! opening, and both are once the disk belongs to a cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use outrigger_core::types::ClusterId;

use crate::fs::{File, FileSystem, IoFailure, Naming, read_file, replace_file};

use super::file::{MAX_FILE_BYTES, Staged, decode_staged, encode_staged};
use super::{DataDir, IdentityError};

const RECORD: &str = "staged";
const SNAPSHOT: &str = "staged.db";
const DRAFT: &str = "staged.part";
/// A record that a crash left unwritten.
const RECORD_DRAFT: &str = "staged.tmp";

impl DataDir {
    /// The snapshot file that waits for a founding.
    #[must_use]
    pub const fn staged(&self) -> Option<&Staged> {
        self.staged.as_ref()
    }

    /// Where the staged file is.
    #[must_use]
    pub fn staged_path(&self) -> PathBuf {
        self.dir.join(SNAPSHOT)
    }

    /// Creates the file that is to be staged, with room for `bytes`; returns it and its path.
    ///
    /// There may be only one at a time: this truncates an earlier one.
    ///
    /// # Errors
    /// When the disk fails or is too full; nothing stays.
    pub fn draft_staged(&self, bytes: u64) -> Result<(Arc<dyn File>, PathBuf), IdentityError> {
        let path = self.dir.join(DRAFT);
        let file = self.fs.create(&path).naming("create", &path)?;
        if let Err(failure) = file.allocate(bytes).naming("take room for", &path) {
            self.fs.remove_file(&path).naming("delete", &path)?;
            return Err(failure.into());
        }
        Ok((file, path))
    }

    /// Puts the draft, whose content must be durable, in the place of the staged file.
    ///
    /// # Errors
    /// When the directory belongs to a cluster, or the disk fails: then no file is staged, or the new one.
    pub fn keep_staged(&mut self, staged: Staged) -> Result<(), IdentityError> {
        self.rename_draft()?;
        replace_file(&*self.fs, &self.dir.join(RECORD), &encode_staged(&staged))?;
        self.staged = Some(staged);
        Ok(())
    }

    /// As [`Self::keep_staged`], but without the record, so the next start deletes the file.
    ///
    /// # Errors
    /// As [`Self::keep_staged`].
    pub fn keep_staged_until_restart(&mut self, staged: Staged) -> Result<(), IdentityError> {
        self.rename_draft()?;
        self.staged = Some(staged);
        Ok(())
    }

    fn rename_draft(&mut self) -> Result<(), IdentityError> {
        if let Some(found) = self.identity.cluster {
            let (dir, wanted) = (self.dir.clone(), ClusterId(0));
            return Err(IdentityError::OtherCluster { dir, found, wanted });
        }
        // The record of the file before must never stand beside this one.
        self.drop_staged()?;
        let (draft, path) = (self.dir.join(DRAFT), self.staged_path());
        self.fs.rename(&draft, &path).naming("rename into place", &path)?;
        self.fs.sync_dir(&self.dir).naming("sync the directory", &self.dir)?;
        Ok(())
    }

    /// Deletes the staged file, if there is one; a draft stays.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn drop_staged(&mut self) -> Result<(), IdentityError> {
        self.staged = None;
        Ok(remove(&*self.fs, &self.dir, &[RECORD, SNAPSHOT])?)
    }
}

/// Loads what is staged, and deletes what is not: halves, drafts, and anything in a directory that belongs to a cluster.
pub(super) fn load(fs: &dyn FileSystem, dir: &Path, is_empty: bool) -> Result<Option<Staged>, IdentityError> {
    let record = read_file(fs, &dir.join(RECORD), MAX_FILE_BYTES)?;
    let staged = record.and_then(|record| decode_staged(&record)).filter(|_| is_empty);
    let path = dir.join(SNAPSHOT);
    if staged.is_some() && fs.exists(&path).naming("look for", &path)? {
        remove(fs, dir, &[DRAFT, RECORD_DRAFT])?;
        return Ok(staged);
    }
    remove(fs, dir, &[RECORD, SNAPSHOT, DRAFT, RECORD_DRAFT])?;
    Ok(None)
}

fn remove(fs: &dyn FileSystem, dir: &Path, names: &[&str]) -> Result<(), IoFailure> {
    let mut is_changed = false;
    for path in names.iter().map(|name| dir.join(name)) {
        if fs.exists(&path).naming("look for", &path)? {
            fs.remove_file(&path).naming("delete", &path)?;
            is_changed = true;
        }
    }
    if is_changed { fs.sync_dir(dir).naming("sync the directory", dir) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::io;

    use outrigger_core::types::MemberId;

    use super::*;
    use crate::identity::Sha256;
    use crate::testing::*;

    fn open(fs: &SimFs) -> DataDir {
        DataDir::open(fs.shared(), &data_dir(), MemberId(11)).unwrap()
    }

    fn file(number: u8) -> Staged {
        let source = format!("backup {number}");
        Staged { sha256: Sha256([number; 32]), source, bytes: 3, keys: 2, revision: 9 }
    }

    fn stage(dir: &mut DataDir, number: u8) -> Result<(), IdentityError> {
        let (draft, path) = dir.draft_staged(3)?;
        draft.write_at(&[number; 3], 0).naming("write", &path)?;
        draft.sync_all().naming("sync", &path)?;
        dir.keep_staged(file(number))
    }

    fn left(fs: &SimFs) -> Vec<String> {
        let names = fs.list(&data_dir()).unwrap().into_iter().map(|entry| entry.name);
        names.filter(|name| name.starts_with("staged")).collect()
    }

    /// The file on the disk is always the one that the record tells.
    fn check(fs: &SimFs) -> Option<Staged> {
        let dir = open(fs);
        let staged = dir.staged().cloned();
        match &staged {
            Some(staged) => {
                assert_eq!(fs.bytes(&dir.staged_path()), [staged.sha256.0[0]; 3]);
                assert_eq!(left(fs), [RECORD, SNAPSHOT]);
            }
            None => assert!(left(fs).is_empty(), "{:?}", left(fs)),
        }
        staged
    }

    #[test]
    fn a_staged_file_outlives_a_power_cut_and_a_new_one_takes_its_place() {
        let fs = SimFs::new();
        let mut dir = open(&fs);
        stage(&mut dir, 1).unwrap();
        drop(dir);
        let fs = fs.crash(|| false);
        assert_eq!(check(&fs), Some(file(1)));
        stage(&mut open(&fs), 2).unwrap();
        assert_eq!(check(&fs.crash(|| false)), Some(file(2)));
    }

    #[test]
    fn a_crash_at_any_step_leaves_a_whole_file_or_none_and_no_other_ones_record() {
        let begun = SimFs::new();
        stage(&mut open(&begun), 1).unwrap();
        let mut seen = Vec::new();
        for stop in 0..60 {
            for lost in [true, false] {
                let fs = begun.copy();
                let mut dir = open(&fs);
                fs.set_faults(Faults { stop_at: Some(stop), ..Faults::default() });
                let is_done = stage(&mut dir, 2).is_ok();
                drop(dir);
                let staged = check(&if lost { fs.crash(|| false) } else { fs.kill() });
                assert!(!is_done || staged == Some(file(2)));
                seen.push(staged.map(|staged| staged.sha256.0[0]));
            }
        }
        for state in [Some(1), None, Some(2)] {
            assert!(seen.contains(&state), "{state:?} never happened");
        }
    }

    #[test]
    fn nothing_stays_staged_once_the_disk_belongs_to_a_cluster() {
        let fs = SimFs::new();
        let mut dir = open(&fs);
        stage(&mut dir, 1).unwrap();
        let (_, draft) = dir.draft_staged(3).unwrap();
        dir.set_cluster(CLUSTER).unwrap();
        assert_eq!(dir.staged(), None);
        assert!(matches!(dir.keep_staged(file(2)), Err(IdentityError::OtherCluster { .. })));
        assert!(fs.exists(&draft).unwrap(), "whoever writes it deletes it");
        drop(dir);
        assert_eq!(check(&fs), None);
    }

    #[test]
    fn a_full_disk_takes_no_file_and_keeps_no_part_of_it() {
        let fs = SimFs::new();
        let dir = open(&fs);
        fs.set_faults(Faults { allocate: Some(io::ErrorKind::StorageFull), ..Faults::default() });
        let Err(IdentityError::Io(failure)) = dir.draft_staged(1 << 30) else { panic!("taken") };
        assert!(failure.is_no_space() && left(&fs).is_empty());
    }
}

//! Damage to stored files, which survives restarts and power cuts.
//!
//! Each method returns `false`, and changes nothing, if the file or the offset does not exist.

use std::ops::Range;
use std::path::Path;

use super::SimFs;
use super::content::Content;

/// How durable bytes are damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Damage {
    /// This bit of a byte flips.
    Flip(u8),
    /// These bytes replace the stored ones.
    Holds(Vec<u8>),
}

impl SimFs {
    /// Damages a file's durable bytes, and drops its unsynced ones.
    pub fn damage(&self, path: &Path, offset: usize, damage: &Damage) -> bool {
        self.damage_with(path, |file| {
            match damage {
                Damage::Flip(bit) => *file.durable.get_mut(offset)? ^= 1 << (bit % 8),
                Damage::Holds(new) => file.durable.get_mut(offset..offset + new.len())?.copy_from_slice(new),
            }
            file.now.clone_from(&file.durable);
            Some(())
        })
    }

    /// Flips a bit, whether it is synced or not.
    pub fn flip(&self, path: &Path, offset: usize, bit: u8) -> bool {
        self.damage_with(path, |file| {
            for byte in std::iter::once(file.now.get_mut(offset)?).chain(file.durable.get_mut(offset)) {
                *byte ^= 1 << (bit % 8);
            }
            Some(())
        })
    }

    /// Fails every read that overlaps `range` with `EIO` until [`SimFs::heal`], even if the range is overwritten.
    pub fn fail_reads(&self, path: &Path, range: Range<usize>) -> bool {
        self.damage_with(path, |file| (range.start < file.now.len()).then(|| file.unreadable.push(range)))
    }

    /// Undoes [`SimFs::fail_reads`] for a whole file.
    pub fn heal(&self, path: &Path) -> bool {
        self.with_file(path, |file| Some(std::mem::take(&mut file.unreadable))).is_some()
    }

    /// Drops a file's bytes from offset `len` on.
    pub fn truncate(&self, path: &Path, len: usize) -> bool {
        self.damage_with(path, |file| {
            file.now.get(len)?;
            file.now.truncate(len);
            file.durable.truncate(len);
            Some(())
        })
    }

    /// Loses a file's name and content. Open handles find it empty, unlike after a deletion.
    pub fn lose(&self, path: &Path) -> bool {
        let inodes = &mut self.state().inodes;
        let Ok(at) = inodes.find(path) else { return false };
        let Ok(file) = inodes.file(at) else { return false };
        *file = Content::default();
        inodes.lose(at);
        true
    }

    /// Whether the file that has this name now was ever damaged.
    pub fn is_damaged(&self, path: &Path) -> bool {
        self.with_file(path, |file| Some(file.is_damaged)).unwrap_or(false)
    }

    fn damage_with(&self, path: &Path, damage: impl FnOnce(&mut Content) -> Option<()>) -> bool {
        self.with_file(path, |file| damage(file).map(|()| file.is_damaged = true)).is_some()
    }

    pub(super) fn with_file<T>(&self, path: &Path, act: impl FnOnce(&mut Content) -> Option<T>) -> Option<T> {
        let inodes = &mut self.state().inodes;
        act(inodes.file(inodes.find(path).ok()?).ok()?)
    }
}

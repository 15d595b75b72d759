//! The stored state as hashes, and the changes that are staged for the next cut.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::{Path, PathBuf};

use crate::entry::Entry;
use crate::layout::{FORMAT, Hash, Head};

/// The size of all files together. A failover writes them all, and the wrapper remembers a hash for each page.
pub const MAX_BYTES: u64 = 1 << 30;
/// The number of files, directories and links.
pub const MAX_COUNT: u64 = 100_000;
/// What the quota counts for a key beside its value: the name, and 80 bytes for the version.
const KEY_BYTES: u64 = 160;

/// Why the staged changes cannot be stored.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitError {
    /// See [`MAX_BYTES`].
    #[error("the files take {} MiB, over the limit of 1 GiB, and the largest is {largest:?}: remove or ignore some", bytes.div_ceil(1 << 20))]
    Bytes {
        /// The size that was found.
        bytes: u64,
        /// The path of the largest file.
        largest: PathBuf,
    },
    /// See [`MAX_COUNT`].
    #[error("there are {0} files and directories, over the limit of {MAX_COUNT}: remove or ignore some")]
    Count(u64),
    /// A full quota would also stop the election, so it is not even tried.
    #[error(
        "the stored files and their changes need {} MiB, over nine tenths of the quota of {} MiB: raise spec.consensus.quota (--quota-bytes)",
        needed.div_ceil(1 << 20), quota >> 20
    )]
    Quota {
        /// For the old and the new blocks together.
        needed: u64,
        /// The cluster's quota.
        quota: u64,
    },
}

/// The place of a block's content in the caller's buffer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// Its first byte.
    pub offset: u64,
    /// Its length.
    pub length: u32,
}

/// The new content of a block.
#[derive(Clone, Copy, Debug)]
pub struct Block {
    /// Its hash.
    pub hash: Hash,
    /// Where the caller keeps it.
    pub extent: Extent,
}

/// The next version of a path.
#[derive(Clone, Debug)]
pub struct Draft {
    /// Its metadata.
    pub entry: Entry,
    /// The blocks that differ from the stored ones.
    pub blocks: BTreeMap<u32, Block>,
}

/// The key that counts for a slot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    pub(crate) hash: Hash,
    pub(crate) cut: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub(crate) file: u64,
    pub(crate) entry: Entry,
    /// The entry, and then the blocks.
    pub(crate) slots: Vec<Slot>,
}

/// The stored state, and the changes since.
#[derive(Clone, Debug)]
pub struct Tree {
    pub(crate) head: Head,
    pub(crate) stored: BTreeMap<PathBuf, Stored>,
    /// `None` removes the path.
    pub(crate) staged: BTreeMap<PathBuf, Option<Draft>>,
    /// The number of slots of `stored`.
    pub(crate) slots: u64,
}

impl Tree {
    pub(crate) fn new(head: Head) -> Self {
        Self {
            head: Head { format: FORMAT, ..head },
            stored: BTreeMap::new(),
            staged: BTreeMap::new(),
            slots: 0,
        }
    }

    /// The head of the latest cut.
    #[must_use]
    pub const fn head(&self) -> &Head {
        &self.head
    }

    /// Whether there is something to store. The first cut is stored even if it is empty.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        !self.staged.is_empty() || self.head.cut == 0
    }

    /// Whether more than a change of this path's metadata is staged.
    #[must_use]
    pub fn has_new_content(&self, path: &Path) -> bool {
        let is_new = |draft: &Draft| !draft.blocks.is_empty() || !self.stored.contains_key(path);
        self.staged.get(path).is_some_and(|staged| staged.as_ref().is_none_or(is_new))
    }

    /// The latest entry of a path.
    #[must_use]
    pub fn entry(&self, path: &Path) -> Option<&Entry> {
        match self.staged.get(path) {
            Some(staged) => staged.as_ref().map(|draft| &draft.entry),
            None => self.stored.get(path).map(|stored| &stored.entry),
        }
    }

    /// The paths below a directory, at any depth.
    #[must_use]
    pub fn descendants(&self, path: &Path) -> BTreeSet<PathBuf> {
        let all = below(&self.stored, path).chain(below(&self.staged, path));
        all.filter(|path| self.entry(path).is_some()).cloned().collect()
    }

    /// Whether a block is stored with this content.
    #[must_use]
    pub fn has_block(&self, path: &Path, block_size: u32, number: u32, hash: Hash) -> bool {
        let stored = self.stored.get(path).filter(|stored| stored.entry.block_size == block_size);
        stored.and_then(|stored| stored.slots.get(number as usize + 1)).is_some_and(|slot| slot.hash == hash)
    }

    /// Takes out the latest version of a path, for more changes. [`Self::stage`] puts it back.
    pub fn take_draft(&mut self, path: &Path) -> Option<Draft> {
        let entry = self.entry(path)?.clone();
        Some(self.staged.remove(path).flatten().unwrap_or(Draft { entry, blocks: BTreeMap::new() }))
    }

    /// Sets the next version of a path. The parent must be a directory of the tree.
    pub fn stage(&mut self, path: &Path, mut draft: Draft) {
        draft.blocks.split_off(&draft.entry.blocks());
        if draft.blocks.is_empty() && self.stored.get(path).is_some_and(|stored| stored.entry == draft.entry)
        {
            self.staged.remove(path);
        } else {
            self.staged.insert(path.to_owned(), Some(draft));
        }
    }

    /// Removes a path, and all below it.
    pub fn remove(&mut self, path: &Path) {
        for path in self.descendants(path).into_iter().chain([path.to_owned()]) {
            if self.stored.contains_key(&path) {
                self.staged.insert(path, None);
            } else {
                self.staged.remove(&path);
            }
        }
    }

    /// Drops the staged changes, and returns their paths.
    pub fn discard(&mut self) -> Vec<PathBuf> {
        std::mem::take(&mut self.staged).into_keys().collect()
    }

    /// What the quota counts for the stored state.
    #[must_use]
    pub const fn quota_bytes(&self) -> u64 {
        self.head.bytes + self.slots * KEY_BYTES
    }

    /// Checks the state with the staged changes against the limits.
    ///
    /// # Errors
    /// The limit that is exceeded.
    pub fn check(&self, quota: u64) -> Result<(), LimitError> {
        let mut bytes = self.head.bytes;
        let mut count = self.head.count;
        let mut needed = self.quota_bytes();
        for (path, draft) in &self.staged {
            if let Some(stored) = self.stored.get(path) {
                bytes -= stored.entry.size;
                count -= 1;
            }
            if let Some(Draft { entry, blocks }) = draft {
                bytes += entry.size;
                count += 1;
                needed += KEY_BYTES
                    + blocks.values().map(|it| u64::from(it.extent.length) + KEY_BYTES).sum::<u64>();
            }
        }
        if bytes > MAX_BYTES {
            let paths = self.stored.keys().chain(self.staged.keys());
            let largest = paths.max_by_key(|path| self.entry(path).map(|entry| entry.size));
            return Err(LimitError::Bytes { bytes, largest: largest.cloned().unwrap_or_default() });
        }
        if count > MAX_COUNT {
            return Err(LimitError::Count(count));
        }
        // A tenth is left for other keys, and for the history between two compactions. A removal is always allowed.
        let is_too_much = needed > quota - quota / 10 && needed > self.quota_bytes();
        if is_too_much { Err(LimitError::Quota { needed, quota }) } else { Ok(()) }
    }
}

/// Paths are ordered by their components, so those below a directory follow it directly.
fn below<'a, T>(map: &'a BTreeMap<PathBuf, T>, directory: &'a Path) -> impl Iterator<Item = &'a PathBuf> {
    let after = map.range::<Path, _>((Bound::Excluded(directory), Bound::Unbounded));
    after.map(|(path, _)| path).take_while(move |path| path.starts_with(directory))
}

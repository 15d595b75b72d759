//! The stored state as hashes, and the changes that are staged for the next cut.
//!
//! A block's hash always describes the bytes that are stored or staged for it. So comparing a file with the tree is right at any time,
//! and losing track of a change costs time, never data.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use prost::Message as _;
use serde::{Deserialize, Serialize};

use crate::attributes::Attributes;
use crate::hashes::{Blocks, Hashes, Piece, trim};
use crate::layout::{BLOCK_BYTES, CHUNK_BYTES, ChunkId, FORMAT, FORMAT_2, Head, KEY_BYTES, Stored};
use crate::record::Entry;
use crate::root::Root;
use crate::table::{Extent, Table};

/// The number of files, directories and links.
pub const MAX_COUNT: u64 = 1_250_000;
/// The length of one file, with its holes.
pub const MAX_SIZE: u64 = 1 << 40;
/// The names of one file. Its entry must fit into a transaction.
pub const MAX_LINKS: usize = 2000;
/// The names and values of one file's extended attributes. Linux allows 64 KiB for a value. The entry must still fit into a transaction.
const MAX_ATTRIBUTE_BYTES: usize = 128 << 10;
/// The same for the directory itself, whose attributes are written with every head.
const MAX_ROOT_ATTRIBUTE_BYTES: usize = 4 << 10;
/// The log may take a quarter of the files' size, or this much.
const MIN_LOG_BYTES: u64 = 16 << 20;
/// What a record counts toward that beside its size, which bounds the number of keys.
const RECORD_WEIGHT: u64 = 8 << 10;
/// What a block takes in a record beside its bytes, including what LZ4 adds to bytes that it cannot compress.
const PATCH_BYTES: usize = 48;
const BLOCKS: usize = (CHUNK_BYTES / BLOCK_BYTES) as usize;

/// Why the staged changes cannot be stored.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitError {
    /// See [`MAX_BYTES`](outrigger_settings::files::MAX_BYTES).
    #[error("the files take {} MiB, over the limit of 25 GiB, and the largest is {largest:?}: remove or ignore some", bytes.div_ceil(1 << 20))]
    Bytes {
        /// The size that was found.
        bytes: u64,
        /// The path of the largest file.
        largest: PathBuf,
    },
    /// See [`MAX_COUNT`].
    #[error("there are {0} files and directories, over the limit of {MAX_COUNT}: remove or ignore some")]
    Count(u64),
    /// See [`MAX_SIZE`] and [`MAX_LINKS`].
    #[error("{0:?} is longer than 1 TiB, or has over {MAX_LINKS} hard links: remove or ignore it")]
    File(PathBuf),
    /// A file has too many extended attributes, or too large ones.
    #[error("the extended attributes of {path:?} take {bytes} bytes, over the limit of {limit}: remove some")]
    Attributes {
        /// The file.
        path: PathBuf,
        /// The size of their names and values.
        bytes: usize,
        /// What this file may have.
        limit: usize,
    },
    /// A full quota would also stop the election, so it is not even tried.
    #[error(
        "the stored files and their changes need {} MiB and other elections have {} MiB, together over nine tenths of the quota of {} MiB: \
         raise spec.consensus.quota (--quota-bytes)",
        needed.div_ceil(1 << 20), others >> 20, quota >> 20
    )]
    Quota {
        /// For the old and the new chunks together.
        needed: u64,
        /// What the files of other elections have reserved.
        others: u64,
        /// The cluster's quota.
        quota: u64,
    },
}

impl LimitError {
    /// Checks the extended attributes of the file at this path.
    ///
    /// # Errors
    /// If they are too large.
    pub fn check_attributes(path: &Path, attributes: Option<&Attributes>) -> Result<(), Self> {
        Self::check_size(path, attributes, MAX_ATTRIBUTE_BYTES)
    }

    fn check_size(path: &Path, attributes: Option<&Attributes>, limit: usize) -> Result<(), Self> {
        let bytes = attributes.map_or(0, Attributes::bytes);
        if bytes <= limit { Ok(()) } else { Err(Self::Attributes { path: path.to_owned(), bytes, limit }) }
    }
}

/// Keeps the staged bytes until they are stored.
pub trait Spool {
    /// Keeps these bytes.
    ///
    /// # Errors
    /// If there is no room.
    fn keep(&mut self, bytes: &[u8]) -> io::Result<Extent>;

    /// Appends bytes that were kept to `to`. They are those of a file from this offset on.
    ///
    /// # Errors
    /// If they cannot be read.
    fn read(&self, file: u64, offset: u64, extent: Extent, to: &mut Vec<u8>) -> io::Result<()>;

    /// Whether it keeps nothing, and reads the file itself again. What it returns is then compared with the hashes.
    fn reads_again(&self) -> bool {
        false
    }
}

/// The keys that have a chunk.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Chunk {
    /// Its key, unless only the log has it.
    pub(crate) base: Option<Stored>,
    /// The first cut after `base` whose record changes it.
    pub(crate) logged: Option<u64>,
}

/// A block from its byte `skipped` on.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Block {
    pub(crate) skipped: u64,
    pub(crate) extent: Extent,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Staged {
    /// The blocks replace the chunk's key. Otherwise they go into the log.
    pub(crate) is_whole: bool,
    pub(crate) has_entry: bool,
    pub(crate) blocks: BTreeMap<usize, Block>,
}

/// The stored state, and the changes since.
#[derive(Debug, Default)]
pub struct Tree {
    pub(crate) head: Head,
    /// It differs from the head's until the first cut of a new generation is stored.
    pub(crate) generation: u64,
    pub(crate) next_file: u64,
    /// The latest entries, stored or staged.
    pub(crate) entries: Table<u64, Entry>,
    /// How many of them need format 3.
    pub(crate) format_3_entries: u64,
    /// The directory itself, stored or staged.
    pub(crate) root: Root,
    pub(crate) chunks: Table<ChunkId, Chunk>,
    /// Those of the latest contents, stored or staged.
    pub(crate) hashes: Hashes,
    /// Its rows are large, and mostly used in order.
    pub(crate) staged: Table<ChunkId, Staged, 16>,
    pub(crate) removed: Table<u64, ()>,
    /// The chunks that need the log, by their first cut in it.
    pub(crate) logged: Table<(u64, ChunkId), ()>,
    pub(crate) log: VecDeque<Stored>,
    pub(crate) log_bytes: u64,
    /// The sums over the keys of the generation.
    pub(crate) checksum: u64,
    pub(crate) key_count: u64,
    pub(crate) stored_bytes: u64,
    /// What the quota counts for the previous generation, until it is replaced.
    pub(crate) previous_bytes: u64,
    /// The sum of the entries' sizes.
    pub(crate) bytes: u64,
    /// The size of the last [index](crate::index), and that of the keys since.
    pub(crate) index_bytes: u64,
    pub(crate) unindexed_bytes: u64,
}

impl Tree {
    /// An empty tree, whose first cut replaces the state of this head.
    #[must_use]
    pub fn after(head: Head) -> Self {
        let mut tree = Self { next_file: 1, ..Self::default() };
        tree.supersede(head);
        tree
    }

    /// Makes the first cut of this tree, which [is new](Self::is_new), replace the state of another head.
    pub fn supersede(&mut self, head: Head) {
        self.previous_bytes = if head.cut == 0 { 0 } else { head.share_of_quota() };
        self.generation = head.generation + 1;
        self.head = head;
    }

    /// Forgets what is stored, so that the next cut begins a generation. The caller must stage all contents again.
    #[cfg(test)]
    pub(crate) fn restart(&mut self) {
        let old = std::mem::take(self);
        *self = Self { next_file: old.next_file, root: old.root, ..Self::after(old.head) };
        for entry in old.entries.values() {
            self.set_entry(entry);
        }
    }

    /// The head of the latest cut.
    #[must_use]
    pub const fn head(&self) -> &Head {
        &self.head
    }

    /// Whether the next cut begins a generation.
    #[must_use]
    pub const fn is_new(&self) -> bool {
        self.generation != self.head.generation
    }

    /// Whether there is something to store. The first cut of a generation is stored even if it is empty.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        !self.staged.is_empty() || !self.removed.is_empty() || self.root != self.head.root || self.is_new()
    }

    /// The latest entries, by their numbers.
    #[must_use]
    pub const fn entries(&self) -> &Table<u64, Entry> {
        &self.entries
    }

    /// What is stored or staged about the directory itself.
    #[must_use]
    pub const fn root(&self) -> &Root {
        &self.root
    }

    /// Stages that.
    ///
    /// # Errors
    /// If its extended attributes are too large.
    pub fn set_root(&mut self, root: Root) -> Result<(), LimitError> {
        LimitError::check_size(Path::new("."), root.attributes.as_ref(), MAX_ROOT_ATTRIBUTE_BYTES)?;
        self.root = root;
        Ok(())
    }

    /// The size of the latest files, without their blocks of zeros.
    #[must_use]
    pub const fn data_bytes(&self) -> u64 {
        self.hashes.count * BLOCK_BYTES
    }

    /// How many keys the stored generation has.
    #[must_use]
    pub const fn key_count(&self) -> u64 {
        self.key_count
    }

    /// An upper bound of what the quota counts for the stored state and the staged changes together.
    #[must_use]
    pub fn needed_bytes(&self) -> u64 {
        self.previous_bytes + self.stored_bytes + self.staged_bytes()
    }

    /// An upper bound of what the quota counts for the staged changes.
    #[must_use]
    pub fn staged_bytes(&self) -> u64 {
        let of_chunk = |(id, staged): (ChunkId, Staged)| {
            let entry = (id.index == 0)
                .then(|| self.entries.get(&id.file))
                .flatten()
                .map_or(0, |it| it.encoded_len());
            let blocks: usize = staged.blocks.values().map(|block| block.extent.length + PATCH_BYTES).sum();
            (entry + blocks) as u64 + KEY_BYTES
        };
        self.staged.rows().map(of_chunk).sum()
    }

    /// Whether the latest files are smaller or fewer than the stored ones.
    #[must_use]
    pub fn has_shrunk(&self) -> bool {
        self.bytes < self.head.bytes || (self.entries.len() as u64) < self.head.count
    }

    /// The numbers that entries have had so far.
    #[must_use]
    pub const fn numbers(&self) -> Range<u64> {
        0..self.next_file
    }

    /// The number for a new entry.
    pub const fn new_file(&mut self) -> u64 {
        self.next_file += 1;
        self.next_file - 1
    }

    /// Sets a file's entry, after its contents are staged. If it has shrunk, they must include the rest of its last chunk.
    pub fn set_entry(&mut self, entry: Entry) {
        let file = entry.file;
        if self.entries.get(&file).as_ref() == Some(&entry) {
            return;
        }
        self.clear(file, entry.size.next_multiple_of(CHUNK_BYTES).max(CHUNK_BYTES)..u64::MAX);
        self.put_entry(entry);
        self.change_staged(ChunkId { file, index: 0 }, |staged| staged.has_entry = true);
    }

    /// Removes a file, or an empty directory.
    pub fn remove(&mut self, file: u64) {
        self.take_entry(file);
        while self.hashes.clear_first(ChunkId::all_of(file)).is_some() {}
        while self.staged.pop_first_in(ChunkId::all_of(file)).is_some() {}
        self.removed.insert(file, ());
    }

    /// Stages zeros for the chunks that lie wholly within a range. Returns whether that is a change.
    pub fn clear(&mut self, file: u64, range: Range<u64>) -> bool {
        let mut has_changed = false;
        for (id, _) in self.chunks.range(ChunkId::within(file, &range)) {
            let had_data = self.hashes.set(id, Blocks::default());
            has_changed |= had_data;
            // The first chunk keeps its key for the entry, so it need not be written again.
            if had_data || id.index > 0 {
                self.staged.insert(id, Staged { is_whole: true, ..Staged::default() });
            }
        }
        has_changed
    }

    /// Gives a loaded tree the hashes of its contents. A [new](Self::is_new) one has no use for them, because it stores everything.
    pub fn set_hashes(&mut self, hashes: Hashes) {
        if !self.is_new() {
            self.hashes = hashes;
        }
    }

    /// The entries, and the hashes for comparing their contents.
    pub const fn entries_and_hashes(&mut self) -> (&Table<u64, Entry>, &mut Hashes) {
        (&self.entries, &mut self.hashes)
    }

    /// Stages the blocks that differ, and returns whether there are any. With `is_fold`, the piece is a chunk that must leave the log.
    ///
    /// # Errors
    /// If the spool fails. The piece can then be staged again.
    pub fn stage(&mut self, piece: &Piece<'_>, is_fold: bool, spool: &mut impl Spool) -> io::Result<bool> {
        let id = piece.chunk();
        let mut hashes = self.hashes.of(id);
        let old_hash = |index: usize| hashes.get(index);
        let hashed = piece.blocks().map(|(index, content)| (index, content, self.hashes.hash(content)));
        let hashed: Vec<(usize, &[u8], u64)> = hashed.collect();
        let changed = hashed.iter().filter(|(index, _, hash)| *hash != old_hash(*index)).count();
        let is_whole = hashed.len() == BLOCKS && (is_fold || changed >= BLOCKS / 2);
        if changed == 0 && !is_whole {
            return Ok(false);
        }
        let old_size = self.entries.get(&piece.file).map_or(0, |entry| entry.size);
        let earlier = self.staged.get(&id);
        let mut blocks = Vec::new();
        for (index, content, hash) in hashed {
            if !is_whole && hash == old_hash(index) {
                continue;
            }
            // An append stores only what it adds to the last block.
            let length = old_size.saturating_sub(id.offset() + index as u64 * BLOCK_BYTES) as usize;
            let is_first =
                !is_whole && earlier.as_ref().is_none_or(|staged| !staged.blocks.contains_key(&index));
            let kept = content
                .get(..length)
                .filter(|kept| is_first && self.hashes.hash(trim(kept)) == old_hash(index));
            let skipped = kept.map_or(0, <[u8]>::len);
            let extent = spool.keep(content.get(skipped..).unwrap_or_default())?;
            blocks.push((index, hash, Block { skipped: skipped as u64, extent }));
        }
        self.change_staged(id, |staged| {
            if is_whole {
                *staged = Staged { is_whole, ..Staged::default() };
            }
            for (index, hash, block) in blocks {
                hashes.set(index, hash);
                if staged.is_whole && hash == 0 {
                    staged.blocks.remove(&index);
                } else {
                    staged.blocks.insert(index, block);
                }
            }
        });
        self.hashes.set(id, hashes);
        Ok(changed > 0)
    }

    /// The chunks that this cut should *fold*: store whole, so that the oldest records of the log can be deleted.
    ///
    /// They are a few more than the cut adds to the log, so the log stays near its limit and no cut takes long.
    #[must_use]
    pub fn due_folds(&self, quota: u64) -> Vec<ChunkId> {
        let limit = (self.data_bytes() / 4).max(MIN_LOG_BYTES).min(quota / 8);
        if self.log_bytes + self.log.len() as u64 * RECORD_WEIGHT <= limit {
            return Vec::new();
        }
        let is_added = |(id, staged): &(ChunkId, Staged)| {
            !staged.is_whole && self.chunks.get(id).is_none_or(|chunk| chunk.logged.is_none())
        };
        let count = self.staged.rows().filter(is_added).count() + 2;
        let oldest = self.logged.keys().map(|(_, id)| id);
        oldest.take(count).filter(|id| self.entries.contains_key(&id.file)).collect()
    }

    pub(crate) fn put_entry(&mut self, entry: Entry) {
        self.bytes += entry.size;
        self.format_3_entries += u64::from(entry.needs_format_3());
        if let Some(old) = self.entries.insert(entry.file, entry) {
            self.discount(&old);
        }
    }

    pub(crate) fn take_entry(&mut self, file: u64) {
        if let Some(old) = self.entries.remove(&file) {
            self.discount(&old);
        }
    }

    /// The earliest format that has all of the latest state.
    pub(crate) fn format(&self) -> u32 {
        let has_attributes = self.root.attributes.as_ref().is_some_and(|attributes| !attributes.is_empty());
        if has_attributes || self.format_3_entries > 0 { FORMAT } else { FORMAT_2 }
    }

    fn discount(&mut self, old: &Entry) {
        self.bytes -= old.size;
        self.format_3_entries -= u64::from(old.needs_format_3());
    }

    fn change_staged(&mut self, id: ChunkId, change: impl FnOnce(&mut Staged)) {
        let is_whole = self.is_new();
        if !self.chunks.contains_key(&id) {
            self.chunks.insert(id, Chunk::default());
        }
        self.staged.update(id, |staged| {
            staged.is_whole |= is_whole;
            change(staged);
        });
    }
}

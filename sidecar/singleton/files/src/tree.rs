//! The stored state as hashes, and the changes that are staged for the next cut.
//!
//! A block's hash always describes the bytes that are stored or staged for it. So comparing a file with the tree is right at any time,
//! and losing track of a change costs time, never data.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::ops::Range;
use std::path::PathBuf;

use prost::Message as _;

use crate::layout::{BLOCK_BYTES, CHUNK_BYTES, ChunkId, Head, KEY_BYTES, Stored};
use crate::record::Entry;

/// The size of all files together, without their holes. A failover writes them all.
pub const MAX_BYTES: u64 = 2 << 30;
/// The number of files, directories and links.
pub const MAX_COUNT: u64 = 100_000;
/// The length of one file, with its holes.
pub const MAX_SIZE: u64 = 1 << 40;
/// The names of one file. Its entry must fit into a transaction.
pub const MAX_LINKS: usize = 2000;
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
    /// See [`MAX_BYTES`].
    #[error("the files take {} MiB, over the limit of 2 GiB, and the largest is {largest:?}: remove or ignore some", bytes.div_ceil(1 << 20))]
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

/// The place of some bytes in a [`Spool`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// Its first byte.
    pub offset: u64,
    /// Its length.
    pub length: usize,
}

/// Keeps the staged bytes until they are stored.
pub trait Spool {
    /// Keeps these bytes.
    ///
    /// # Errors
    /// If there is no room.
    fn keep(&mut self, bytes: &[u8]) -> io::Result<Extent>;

    /// Appends bytes that were kept to `to`.
    ///
    /// # Errors
    /// If they cannot be read.
    fn read(&self, extent: Extent, to: &mut Vec<u8>) -> io::Result<()>;
}

/// Whole blocks of a file, within one chunk.
#[derive(Clone, Debug)]
pub struct Piece<'a> {
    /// The file's number.
    pub file: u64,
    /// Where they are in the file.
    pub range: Range<u64>,
    /// Their bytes. The rest of the range is zeros.
    pub data: &'a [u8],
}

impl Piece<'_> {
    /// Each block's index in the chunk, and its bytes without the zeros at its end.
    fn blocks(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let first = (self.range.start % CHUNK_BYTES / BLOCK_BYTES) as usize;
        let count = ((self.range.end - self.range.start) / BLOCK_BYTES) as usize;
        let contents = self.data.chunks(BLOCK_BYTES as usize).map(trim).chain(std::iter::repeat(&[][..]));
        (first..first + count).zip(contents)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Chunk {
    /// One for each block, and 0 for a block of zeros.
    hashes: Vec<u64>,
    /// Its key, unless only the log has it.
    pub(crate) base: Option<Stored>,
    /// The first cut after `base` whose record changes it.
    pub(crate) logged: Option<u64>,
}

/// A block from its byte `skipped` on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Block {
    pub(crate) skipped: u64,
    pub(crate) extent: Extent,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Staged {
    /// The blocks replace the chunk's key. Otherwise they go into the log.
    pub(crate) is_whole: bool,
    pub(crate) has_entry: bool,
    pub(crate) blocks: BTreeMap<usize, Block>,
}

/// The stored state, and the changes since.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    pub(crate) head: Head,
    /// It differs from the head's until the first cut of a new generation is stored.
    pub(crate) generation: u64,
    pub(crate) next_file: u64,
    /// The latest entries, stored or staged.
    pub(crate) entries: BTreeMap<u64, Entry>,
    pub(crate) chunks: BTreeMap<ChunkId, Chunk>,
    pub(crate) staged: BTreeMap<ChunkId, Staged>,
    pub(crate) removed: BTreeSet<u64>,
    /// The chunks that need the log, by their first cut in it.
    pub(crate) logged: BTreeSet<(u64, ChunkId)>,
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
    /// The number of blocks that are not zeros.
    data_blocks: u64,
    /// Its key is secret, so clients that choose the contents cannot make a change look like none.
    hasher: RandomState,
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
    pub fn restart(&mut self) {
        let old = std::mem::take(self);
        *self = Self { next_file: old.next_file, ..Self::after(old.head) };
        for entry in old.entries.into_values() {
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
        !self.staged.is_empty() || !self.removed.is_empty() || self.is_new()
    }

    /// The latest entries, by their numbers.
    #[must_use]
    pub const fn entries(&self) -> &BTreeMap<u64, Entry> {
        &self.entries
    }

    /// The size of the latest files, without their blocks of zeros.
    #[must_use]
    pub const fn data_bytes(&self) -> u64 {
        self.data_blocks * BLOCK_BYTES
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
        let of_chunk = |(id, staged): (&ChunkId, &Staged)| {
            let entry = self.entries.get(&id.file).filter(|_| id.index == 0).map_or(0, Entry::encoded_len);
            let blocks: usize = staged.blocks.values().map(|block| block.extent.length + PATCH_BYTES).sum();
            (entry + blocks) as u64 + KEY_BYTES
        };
        self.staged.iter().map(of_chunk).sum()
    }

    /// Whether the latest files are smaller or fewer than the stored ones.
    #[must_use]
    pub fn has_shrunk(&self) -> bool {
        self.bytes < self.head.bytes || (self.entries.len() as u64) < self.head.count
    }

    /// The number for a new entry.
    pub const fn new_file(&mut self) -> u64 {
        self.next_file += 1;
        self.next_file - 1
    }

    /// Sets a file's entry, after its contents are staged. If it has shrunk, they must include the rest of its last chunk.
    pub fn set_entry(&mut self, entry: Entry) {
        let file = entry.file;
        if self.entries.get(&file) == Some(&entry) {
            return;
        }
        self.clear(file, entry.size.next_multiple_of(CHUNK_BYTES).max(CHUNK_BYTES)..u64::MAX);
        self.bytes += entry.size;
        self.bytes -= self.entries.insert(file, entry).map_or(0, |old| old.size);
        self.staged_mut(ChunkId { file, index: 0 }).has_entry = true;
    }

    /// Removes a file, or an empty directory.
    pub fn remove(&mut self, file: u64) {
        self.bytes -= self.entries.remove(&file).map_or(0, |old| old.size);
        for (id, chunk) in self.chunks.range_mut(ChunkId::all_of(file)) {
            self.data_blocks -= chunk.data_blocks();
            chunk.hashes = Vec::new();
            self.staged.remove(id);
        }
        self.removed.insert(file);
    }

    /// Stages zeros for the chunks that lie wholly within a range. Returns whether that is a change.
    pub fn clear(&mut self, file: u64, range: Range<u64>) -> bool {
        let first = ChunkId { file, index: range.start.div_ceil(CHUNK_BYTES) };
        let mut has_changed = false;
        for (id, chunk) in self.chunks.range_mut(first..ChunkId::at(file, range.end).max(first)) {
            has_changed |= chunk.data_blocks() > 0;
            // The first chunk keeps its key for the entry, so it need not be written again.
            if chunk.data_blocks() > 0 || id.index > 0 {
                self.staged.insert(*id, Staged { is_whole: true, ..Staged::default() });
            }
            self.data_blocks -= chunk.data_blocks();
            chunk.hashes = Vec::new();
        }
        has_changed
    }

    /// Takes note of bytes that are stored already.
    pub fn learn(&mut self, piece: &Piece<'_>) {
        let id = ChunkId::at(piece.file, piece.range.start);
        for (index, content) in piece.blocks() {
            self.set_hash(id, index, self.hash(content));
        }
    }

    /// Stages the blocks that differ, and returns whether there are any. With `is_fold`, the piece is a chunk that must leave the log.
    ///
    /// # Errors
    /// If the spool fails. The piece can then be staged again.
    pub fn stage(&mut self, piece: &Piece<'_>, is_fold: bool, spool: &mut impl Spool) -> io::Result<bool> {
        let id = ChunkId::at(piece.file, piece.range.start);
        let old = self.chunks.get(&id);
        let old_hash = |index: usize| old.and_then(|chunk| chunk.hashes.get(index).copied()).unwrap_or(0);
        let hashed = piece.blocks().map(|(index, content)| (index, content, self.hash(content)));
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
            let is_first = !is_whole && earlier.is_none_or(|staged| !staged.blocks.contains_key(&index));
            let kept =
                content.get(..length).filter(|kept| is_first && self.hash(trim(kept)) == old_hash(index));
            let skipped = kept.map_or(0, <[u8]>::len);
            let extent = spool.keep(content.get(skipped..).unwrap_or_default())?;
            blocks.push((index, hash, Block { skipped: skipped as u64, extent }));
        }
        if is_whole {
            *self.staged_mut(id) = Staged { is_whole, ..Staged::default() };
        }
        for (index, hash, block) in blocks {
            self.set_hash(id, index, hash);
            let staged = self.staged_mut(id);
            if staged.is_whole && hash == 0 {
                staged.blocks.remove(&index);
            } else {
                staged.blocks.insert(index, block);
            }
        }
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
        let is_added = |(id, staged): &(&ChunkId, &Staged)| {
            !staged.is_whole && self.chunks.get(id).is_none_or(|chunk| chunk.logged.is_none())
        };
        let count = self.staged.iter().filter(is_added).count() + 2;
        let oldest = self.logged.iter().map(|(_, id)| *id);
        oldest.take(count).filter(|id| self.entries.contains_key(&id.file)).collect()
    }

    fn staged_mut(&mut self, id: ChunkId) -> &mut Staged {
        let is_whole = self.is_new();
        self.chunks.entry(id).or_default();
        self.staged.entry(id).or_insert(Staged { is_whole, ..Staged::default() })
    }

    fn hash(&self, content: &[u8]) -> u64 {
        if content.is_empty() { 0 } else { self.hasher.hash_one(content).max(1) }
    }

    fn set_hash(&mut self, id: ChunkId, index: usize, hash: u64) {
        if hash != 0 {
            let hashes = &mut self.chunks.entry(id).or_default().hashes;
            hashes.resize(hashes.len().max(index + 1), 0);
        }
        if let Some(old) = self.chunks.get_mut(&id).and_then(|chunk| chunk.hashes.get_mut(index)) {
            self.data_blocks += u64::from(hash != 0);
            self.data_blocks -= u64::from(std::mem::replace(old, hash) != 0);
        }
    }
}

impl Chunk {
    fn data_blocks(&self) -> u64 {
        self.hashes.iter().filter(|hash| **hash != 0).count() as u64
    }
}

/// Removes the zeros at the end.
fn trim(mut bytes: &[u8]) -> &[u8] {
    while let Some((rest, [0, 0, 0, 0, 0, 0, 0, 0])) = bytes.split_last_chunk() {
        bytes = rest;
    }
    while let [rest @ .., 0] = bytes {
        bytes = rest;
    }
    bytes
}

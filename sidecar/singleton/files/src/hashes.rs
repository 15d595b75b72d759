//! A hash of each block of the files. A block of zeros has none, like a hole.

use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;

use siphasher::sip::SipHasher13;

use crate::layout::{BLOCK_BYTES, CHUNK_BYTES, ChunkId};
use crate::table::Table;

/// The hash of a block whose contents are not known. No contents have it.
const UNKNOWN: u64 = 1;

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
    pub(crate) const fn chunk(&self) -> ChunkId {
        ChunkId::at(self.file, self.range.start)
    }

    /// Each block's index in the chunk, and its bytes without the zeros at its end.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let first = index_of(self.range.start);
        let count = ((self.range.end - self.range.start) / BLOCK_BYTES) as usize;
        let contents = self.data.chunks(BLOCK_BYTES as usize).map(trim).chain(std::iter::repeat(&[][..]));
        (first..first + count).zip(contents)
    }
}

/// The hashes of one chunk's blocks.
#[derive(Debug, Default)]
pub(crate) struct Blocks(Vec<u64>);

impl Blocks {
    pub(crate) fn get(&self, index: usize) -> u64 {
        self.0.get(index).copied().unwrap_or(0)
    }

    pub(crate) fn set(&mut self, index: usize, hash: u64) {
        if hash != 0 {
            self.0.resize(self.0.len().max(index + 1), 0);
        }
        if let Some(old) = self.0.get_mut(index) {
            *old = hash;
        }
    }
}

/// The hashes of all files.
#[derive(Debug)]
pub struct Hashes {
    /// It is secret, so clients that choose the contents cannot make a change look like none.
    pub(crate) key: [u64; 2],
    pub(crate) chunks: Table<ChunkId, Vec<u64>>,
    /// The number of blocks that are not zeros.
    pub(crate) count: u64,
}

impl Default for Hashes {
    fn default() -> Self {
        Self { key: [0, 1].map(|half| RandomState::new().hash_one(half)), chunks: Table::default(), count: 0 }
    }
}

impl Hashes {
    /// Takes note of these bytes, and returns the ranges of the blocks that had others.
    pub fn learn(&mut self, piece: &Piece<'_>) -> Vec<Range<u64>> {
        let (id, mut changed) = (piece.chunk(), Vec::<Range<u64>>::new());
        let mut blocks = self.of(id);
        for (index, content) in piece.blocks() {
            let (hash, start) = (self.hash(content), id.offset() + index as u64 * BLOCK_BYTES);
            if hash == blocks.get(index) {
                continue;
            }
            blocks.set(index, hash);
            match changed.last_mut().filter(|last| last.end == start) {
                Some(last) => last.end += BLOCK_BYTES,
                None => changed.push(start..start + BLOCK_BYTES),
            }
        }
        if !changed.is_empty() {
            self.set(id, blocks);
        }
        changed
    }

    /// Whether the block at this offset has these bytes, and zeros after them.
    #[must_use]
    pub fn describes(&self, file: u64, offset: u64, content: &[u8]) -> bool {
        self.of(ChunkId::at(file, offset)).get(index_of(offset)) == self.hash(trim(content))
    }

    /// Makes the block at this offset differ from any contents.
    pub fn forget(&mut self, file: u64, offset: u64) {
        let id = ChunkId::at(file, offset);
        let mut blocks = self.of(id);
        blocks.set(index_of(offset), UNKNOWN);
        self.set(id, blocks);
    }

    /// Whether a block of this chunk is still [forgotten](Self::forget).
    #[must_use]
    pub fn has_forgotten(&self, id: ChunkId) -> bool {
        self.of(id).0.contains(&UNKNOWN)
    }

    /// Takes note of zeros in the first of these chunks that had something else, and returns it.
    pub fn clear_first(&mut self, chunks: Range<ChunkId>) -> Option<ChunkId> {
        let (id, _) = self.chunks.first_in(chunks)?;
        self.set(id, Blocks::default());
        Some(id)
    }

    pub(crate) fn hash(&self, content: &[u8]) -> u64 {
        let [first, second] = self.key;
        if content.is_empty() {
            0
        } else {
            SipHasher13::new_with_keys(first, second).hash(content).max(UNKNOWN + 1)
        }
    }

    pub(crate) fn of(&self, id: ChunkId) -> Blocks {
        Blocks(self.chunks.get(&id).unwrap_or_default())
    }

    /// Returns whether the chunk had anything but zeros.
    pub(crate) fn set(&mut self, id: ChunkId, Blocks(hashes): Blocks) -> bool {
        let count = |hashes: &[u64]| hashes.iter().filter(|hash| **hash != 0).count() as u64;
        let added = count(&hashes);
        let old = if added > 0 { self.chunks.insert(id, hashes) } else { self.chunks.remove(&id) };
        self.count = self.count + added - old.as_deref().map_or(0, count);
        old.is_some()
    }
}

const fn index_of(offset: u64) -> usize {
    (offset % CHUNK_BYTES / BLOCK_BYTES) as usize
}

/// Removes the zeros at the end.
pub(crate) fn trim(mut bytes: &[u8]) -> &[u8] {
    while let Some((rest, [0, 0, 0, 0, 0, 0, 0, 0])) = bytes.split_last_chunk() {
        bytes = rest;
    }
    while let [rest @ .., 0] = bytes {
        bytes = rest;
    }
    bytes
}

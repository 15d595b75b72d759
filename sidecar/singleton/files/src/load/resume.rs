//! Which keys bring an earlier cut up to date.
//!
//! The new keys tell what they replace, and the log what was removed. If records of the log were deleted before they were read, the
//! names of all keys must be *listed* instead, which also shows garbage and keys that another client has deleted.

use std::ops::{Bound, Range};

use rangemap::RangeSet;

use super::Loader;
use crate::layout::{ChunkId, Head, Key, Keys, LoadError};
use crate::names::Names;
use crate::tree::Tree;

const FIRST_CHUNK: ChunkId = ChunkId { file: 0, index: 0 };

/// A range of keys to pass to the loader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    /// Their names.
    pub keys: Range<String>,
    /// Only those that were written since the earlier cut.
    pub is_new_only: bool,
}

#[derive(Debug)]
pub(super) struct Listing {
    /// The chunks that the listing has not reached begin here.
    next: Bound<ChunkId>,
    /// How many of the tree's records it has had.
    records: usize,
}

impl Default for Listing {
    fn default() -> Self {
        Self { next: Bound::Unbounded, records: 0 }
    }
}

impl Tree {
    /// Whether the state of this head may have grown out of the tree's.
    #[must_use]
    pub const fn precedes(&self, head: &Head) -> bool {
        !self.is_new()
            && self.head.origin == head.origin
            && self.generation == head.generation
            && self.head.cut <= head.cut
    }
}

impl Loader {
    /// Begins with a tree that [precedes](Tree::precedes) the head. The contents of the `stale` chunks are loaded again.
    #[must_use]
    pub fn resume(
        keys: Keys,
        (mut tree, names): (Tree, Names),
        head: Head,
        stale: RangeSet<ChunkId>,
    ) -> Self {
        let (since, first_new, log_start) = (tree.head.cut, tree.next_file, head.log_start);
        tree.next_file = head.next_file;
        tree.root = head.root.clone();
        tree.head = head;
        tree.trim_log(log_start);
        let mut loader =
            Self { has_head: true, tree, names, since, log_from: since + 1, ..Self::new(keys, 0) };
        loader.difference.first_new = first_new;
        // Each of these has a new key, or was removed. One with an old key is left to the new one or to the listing.
        let mut next = Bound::Unbounded;
        while let Some(((cut, id), ())) =
            loader.tree.logged.first_in((next, Bound::Excluded((log_start, FIRST_CHUNK))))
        {
            next = Bound::Excluded((cut, id));
            if loader.tree.chunks.get(&id).is_none_or(|chunk| chunk.base.is_none()) {
                loader.clear_chunk(id);
            }
        }
        stale.iter().for_each(|chunks| loader.make_stale(chunks));
        loader.stale = stale;
        let kept = loader.tree.log.partition_point(|record| record.cut < loader.log_from);
        for record in loader.tree.log.split_off(kept).into_iter().rev() {
            loader.tree.log_bytes -= record.bytes;
            loader.tree.count_out(record);
        }
        loader
    }

    /// Whether records that it would need are gone, so that it cannot do without a listing.
    #[must_use]
    pub const fn needs_listing(&self) -> bool {
        self.tree.head.log_start > self.since + 1
    }

    /// Takes the next name of the generation's keys. A listing precedes the values.
    pub fn list(&mut self, name: &[u8]) {
        let Some(key) = self.key_of(name).filter(|key| !self.is_wanted(*key)) else { return };
        match key {
            Key::Chunk { chunk, cut }
                if self.tree.chunks.get(&chunk).and_then(|it| it.base).is_some_and(|it| it.cut == cut) =>
            {
                self.clear_unlisted(Bound::Excluded(chunk));
                self.listing.next = Bound::Excluded(chunk);
            }
            Key::Log { cut, .. } if cut >= self.tree.head.log_start => self.listing.records += 1,
            Key::Chunk { .. } | Key::Log { .. } => self.discard(key),
        }
    }

    /// The listing is complete.
    ///
    /// # Errors
    /// If it lacked a record of the log.
    pub fn end_listing(&mut self) -> Result<(), LoadError> {
        self.clear_unlisted(Bound::Unbounded);
        let is_whole = self.listing.records == self.tree.log.len();
        if is_whole { Ok(()) } else { Err(LoadError::Damaged("a key of their log is missing".to_owned())) }
    }

    /// The keys that a resumed loader needs, in order.
    #[must_use]
    pub fn reads(&self) -> Vec<Read> {
        let name = |key: Key| self.keys.name(self.tree.generation, key);
        let chunk = |chunk: ChunkId| name(Key::Chunk { chunk, cut: 0 });
        let log = |cut: u64| name(Key::Log { cut, part: 0 });
        let new_files = chunk(ChunkId { file: self.difference.first_new, index: 0 })..log(0);
        let stale = self.stale.iter().map(|chunks| chunk(chunks.start)..chunk(chunks.end));
        let new_records =
            log(self.log_from.max(self.tree.head.log_start))..self.keys.generation(self.tree.generation + 1);
        let (mut reads, mut start) = (Vec::new(), self.keys.generation(self.tree.generation));
        for keys in stale.chain([new_files]) {
            let before = std::mem::replace(&mut start, keys.end.clone())..keys.start.clone();
            reads.extend([Read { keys: before, is_new_only: true }, Read { keys, is_new_only: false }]);
        }
        reads.push(Read { keys: start..new_records.start.clone(), is_new_only: true });
        reads.push(Read { keys: new_records, is_new_only: false });
        reads.retain(|read| !read.keys.is_empty());
        reads
    }

    fn make_stale(&mut self, chunks: &Range<ChunkId>) {
        // The last record may remove a file whose keys are still there.
        self.log_from = self.log_from.min(self.since);
        while let Some((id, chunk)) = self.tree.chunks.first_in(chunks.clone()) {
            self.log_from = self.log_from.min(chunk.logged.unwrap_or(u64::MAX));
            self.clear_chunk(id);
        }
        let mut next = Bound::Included(chunks.start);
        while let Some((id, _)) = self.tree.hashes.chunks.first_in((next, Bound::Excluded(chunks.end))) {
            next = Bound::Excluded(id);
            self.touch(id.file);
            self.difference.cleared.insert(id, ());
        }
    }

    fn clear_unlisted(&mut self, end: Bound<ChunkId>) {
        while let Some((id, chunk)) = self.tree.chunks.first_in((self.listing.next, end)) {
            self.listing.next = Bound::Excluded(id);
            if chunk.base.is_some() {
                self.clear_chunk(id);
            }
        }
    }

    /// The chunk is zeros, and the first one has no entry, unless a key that is yet to be read says otherwise.
    fn clear_chunk(&mut self, id: ChunkId) {
        self.forget_chunk(id);
        self.difference.cleared.insert(id, ());
        if id.index == 0 {
            self.remove_entry(id.file);
        }
    }
}

//! Turns staged changes into transactions, so that the keyspace holds a whole state after each.
//!
//! A cut writes new keys beside the old ones, moves the head, and deletes the keys that no longer count, which are called *garbage*. A
//! small cut does all that in one transaction. All garbage is deleted before the next cut begins, so a key that a dead writer has left
//! never becomes part of a later state.

use std::collections::VecDeque;
use std::io;

use prost::Message as _;

use crate::layout::{BLOCK_BYTES, CHUNK_BYTES, ChunkId, Head, Key, Keys, Stored};
use crate::record::{Patch, Record};
use crate::tree::{Chunk, Spool, Staged, Tree};
use crate::writer::{Operation, Transaction};

/// The members' default of `--max-txn-ops`, less one for the head. The tests use small transactions, to reach every case.
const MAX_OPERATIONS: usize = if cfg!(test) { 3 } else { 127 };
/// With the keys, this stays below the members' default of `--max-request-bytes`.
const MAX_VALUE_BYTES: usize = 1 << 20;
/// A record of the log ends once it has this size. One more chunk and one more entry still fit into a transaction.
const PART_BYTES: usize = if cfg!(test) { 6 << 10 } else { 256 << 10 };

/// The transactions that are left of a cut. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Cut {
    /// When the cut was taken, until it is complete.
    time: Option<i64>,
    record: Record,
    record_bytes: usize,
    parts: u64,
    /// A put that did not fit into the previous transaction.
    waiting: Option<(String, Vec<u8>)>,
    pub(crate) garbage: VecDeque<Operation>,
}

impl Cut {
    /// Stores the staged changes of a tree, which must not be changed until this cut has ended. `time` is in seconds since 1970.
    #[must_use]
    pub fn at(time: i64) -> Self {
        Self { time: Some(time), ..Self::default() }
    }

    /// Deletes what an interrupted first cut of a generation has left. It must precede the next such cut.
    #[must_use]
    pub fn before_generation(head: &Head, keys: &Keys) -> Self {
        let [_, end] = keys.generations();
        let garbage = [Operation::Delete { key: keys.generation(head.generation + 1), end }].into();
        Self { garbage, ..Self::default() }
    }

    /// The next transaction. It must succeed before the one after it is sent; if it fails, the tree must be restarted or dropped.
    ///
    /// # Errors
    /// If the spool fails. The kind is `InvalidData` if it has [read again](Spool::reads_again), and found other bytes.
    pub fn next(
        &mut self,
        tree: &mut Tree,
        keys: &Keys,
        spool: &impl Spool,
    ) -> io::Result<Option<Transaction>> {
        let mut transaction = Transaction::default();
        if let Some(time) = self.time {
            let mut bytes = 0;
            while let Some((key, value)) = self.next_put(tree, keys, spool)? {
                bytes += value.len();
                let count = transaction.operations.len();
                if count == MAX_OPERATIONS || (count > 0 && bytes > MAX_VALUE_BYTES) {
                    self.waiting = Some((key, value));
                    transaction.head = Some(tree.head.clone());
                    return Ok(Some(transaction));
                }
                transaction.operations.push(Operation::Put { key, value });
            }
            self.complete(tree, keys, time);
            transaction.head = Some(tree.head.clone());
            transaction.completes_cut = true;
        }
        let room = MAX_OPERATIONS - transaction.operations.len();
        transaction.operations.extend(self.garbage.drain(..room.min(self.garbage.len())));
        Ok((transaction.head.is_some() || !transaction.operations.is_empty()).then_some(transaction))
    }

    fn next_put(
        &mut self,
        tree: &mut Tree,
        keys: &Keys,
        spool: &impl Spool,
    ) -> io::Result<Option<(String, Vec<u8>)>> {
        if self.waiting.is_some() {
            return Ok(self.waiting.take());
        }
        let cut = tree.head.cut + 1;
        while self.record_bytes < PART_BYTES {
            if let Some((file, ())) = tree.removed.pop_first_in(..) {
                self.remove_file(tree, keys, file);
                continue;
            }
            let Some((id, staged)) = tree.staged.pop_first_in(..) else { break };
            let mut record = record_of(tree, id, &staged, spool)?;
            if !staged.is_whole {
                tree.note_logged(id, cut);
            } else if let Some(base) = tree.take_base(id) {
                let key = keys.name(tree.generation, Key::Chunk { chunk: id, cut: base.cut });
                self.garbage.push_back(Operation::Delete { key, end: String::new() });
            }
            if staged.is_whole && record != Record::default() {
                let (key, value) = (Key::Chunk { chunk: id, cut }, record.pack());
                tree.add_base(id, Stored::new(key, &value));
                return Ok(Some((keys.name(tree.generation, key), value)));
            }
            if staged.is_whole {
                // A chunk of zeros has no key. This patch cancels those that the log may still have for it.
                tree.chunks.remove(&id);
                record.patches.push(Patch::clearing(id));
            }
            self.record_bytes += record.encoded_len();
            self.record.entries.append(&mut record.entries);
            self.record.patches.append(&mut record.patches);
        }
        if std::mem::take(&mut self.record_bytes) == 0 {
            return Ok(None);
        }
        let (key, value) = (Key::Log { cut, part: self.parts }, std::mem::take(&mut self.record).pack());
        self.parts += 1;
        tree.add_record(Stored::new(key, &value));
        Ok(Some((keys.name(tree.generation, key), value)))
    }

    fn remove_file(&mut self, tree: &mut Tree, keys: &Keys, file: u64) {
        self.record.removed.push(file);
        self.record_bytes += size_of::<u64>();
        if !tree.drop_file(file) {
            return;
        }
        // One operation deletes all files up to the next one that stays.
        let next = tree.entries.first_in(file..).map_or(tree.next_file, |(next, _)| next);
        let first_key =
            |file: u64| keys.name(tree.generation, Key::Chunk { chunk: ChunkId { file, index: 0 }, cut: 0 });
        let end = first_key(next);
        if !matches!(self.garbage.back(), Some(Operation::Delete { end: previous, .. }) if *previous == end) {
            self.garbage.push_back(Operation::Delete { key: first_key(file), end });
        }
    }

    fn complete(&mut self, tree: &mut Tree, keys: &Keys, time: i64) {
        self.time = None;
        let cut = tree.head.cut + 1;
        // The log is deleted from its beginning, so a removal outlives the changes that it cancels.
        let log_start = tree.logged.first_in(..).map_or(cut, |((first, _), ())| first);
        if tree.trim_log(log_start) {
            let [key, end] = [0, log_start].map(|cut| keys.name(tree.generation, Key::Log { cut, part: 0 }));
            self.garbage.push_back(Operation::Delete { key, end });
        }
        if tree.is_new() {
            let [key, _] = keys.generations();
            self.garbage.push_back(Operation::Delete { key, end: keys.generation(tree.generation) });
            tree.previous_bytes = 0;
        }
        tree.head = Head {
            format: tree.format(),
            cut,
            time,
            bytes: tree.bytes,
            count: tree.entries.len() as u64,
            checksum: tree.checksum,
            next_file: tree.next_file,
            generation: tree.generation,
            log_start,
            root: tree.root.clone(),
            ..tree.head
        };
    }
}

fn record_of(tree: &Tree, id: ChunkId, staged: &Staged, spool: &impl Spool) -> io::Result<Record> {
    let mut record = Record::default();
    let has_entry = id.index == 0 && (staged.is_whole || staged.has_entry);
    record.entries.extend(has_entry.then(|| tree.entries.get(&id.file)).flatten());
    let hashes = spool.reads_again().then(|| tree.hashes.of(id));
    for (index, block) in &staged.blocks {
        let offset = id.offset() + *index as u64 * BLOCK_BYTES + block.skipped;
        let is_continued = |last: &Patch| last.offset + last.data.len() as u64 == offset;
        if !record.patches.last().is_some_and(is_continued) {
            record.patches.push(Patch { file: id.file, offset, ..Patch::default() });
        }
        if let Some(patch) = record.patches.last_mut() {
            patch.length += BLOCK_BYTES - block.skipped;
            let start = patch.data.len();
            spool.read(id.file, offset, block.extent, &mut patch.data)?;
            let content = patch.data.get(start..).unwrap_or_default();
            if hashes.as_ref().is_some_and(|hashes| hashes.get(*index) != tree.hashes.hash(content)) {
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
    }
    Ok(record)
}

impl Patch {
    /// The patch that removes a chunk. No other has this length without any data.
    #[must_use]
    pub const fn clearing(id: ChunkId) -> Self {
        Self { file: id.file, offset: id.offset(), length: CHUNK_BYTES, data: Vec::new() }
    }
}

/// The account of the generation's keys, which the writer and the loader keep in the same way.
impl Tree {
    /// A transaction that only changes how much of the quota is reserved.
    pub fn reserve(&mut self, bytes: u64) -> Transaction {
        self.head.reserved = bytes;
        Transaction { head: Some(self.head.clone()), ..Transaction::default() }
    }

    pub(crate) fn add_base(&mut self, id: ChunkId, stored: Stored) {
        self.chunks.update(id, |chunk| chunk.base = Some(stored));
        self.count_in(stored);
    }

    /// The chunk then needs neither its key nor the log.
    pub(crate) fn take_base(&mut self, id: ChunkId) -> Option<Stored> {
        let chunk = self.chunks.get(&id)?;
        self.chunks.insert(id, Chunk::default());
        if let Some(cut) = chunk.logged {
            self.logged.remove(&(cut, id));
        }
        chunk.base.inspect(|base| self.count_out(*base))
    }

    pub(crate) fn note_logged(&mut self, id: ChunkId, cut: u64) {
        if self.chunks.get(&id).is_none_or(|chunk| chunk.logged.is_none()) {
            self.chunks.update(id, |chunk| chunk.logged = Some(cut));
            self.logged.insert((cut, id), ());
        }
    }

    pub(crate) fn add_record(&mut self, stored: Stored) {
        self.log.push_back(stored);
        self.log_bytes += stored.bytes;
        self.count_in(stored);
    }

    /// Returns whether any of the file's chunks had a key.
    pub(crate) fn drop_file(&mut self, file: u64) -> bool {
        let mut had_keys = false;
        while let Some((id, _)) = self.chunks.first_in(ChunkId::all_of(file)) {
            had_keys |= self.take_base(id).is_some();
            self.chunks.remove(&id);
        }
        had_keys
    }

    /// Returns whether there were records before this cut.
    pub(crate) fn trim_log(&mut self, start: u64) -> bool {
        let count = self.log.len();
        while let Some(oldest) = self.log.front().copied().filter(|oldest| oldest.cut < start) {
            self.log.pop_front();
            self.log_bytes -= oldest.bytes;
            self.count_out(oldest);
        }
        self.log.len() < count
    }

    pub(crate) const fn count_in(&mut self, stored: Stored) {
        self.checksum = self.checksum.wrapping_add(stored.term);
        self.stored_bytes += stored.bytes;
        self.key_count += 1;
        self.unindexed_bytes += stored.bytes;
    }

    pub(crate) const fn count_out(&mut self, stored: Stored) {
        self.checksum = self.checksum.wrapping_sub(stored.term);
        self.stored_bytes -= stored.bytes;
        self.key_count -= 1;
    }
}

//! Turns staged changes into transactions, so that the keyspace holds a whole state after each.
//!
//! A small cut is one transaction, which overwrites the keys in place. A large cut has three stages: it writes new keys beside the old
//! ones, moves the head, and deletes the keys that no longer count, which are called *garbage*. All garbage is deleted before the next
//! cut begins, so a key that a dead writer has left never becomes part of a later state.

use std::collections::VecDeque;
use std::path::PathBuf;

use crate::layout::{Hash, Head, Key, Keys};
use crate::tree::{Block, Draft, Extent, Slot, Stored, Tree};

/// The members' default of `--max-txn-ops`, less one for the head. The tests use small transactions, to reach every case.
const MAX_OPERATIONS: usize = if cfg!(test) { 3 } else { 127 };
/// With the keys, this stays below the members' default of `--max-request-bytes`.
const MAX_VALUE_BYTES: usize = 1 << 20;

/// The value of a put.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// These bytes.
    Bytes(Box<[u8]>),
    /// The content of a staged block.
    Block(Extent),
}

impl Value {
    fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Block(extent) => extent.length as usize,
        }
    }
}

/// An operation of etcd's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Writes a key.
    Put {
        /// The key.
        key: String,
        /// Its value.
        value: Value,
    },
    /// Deletes a key or a range.
    Delete {
        /// The first key.
        key: String,
        /// The end of the range; empty for one key.
        end: String,
    },
}

/// One step of a cut. [`Writer`](crate::Writer) adds the conditions.
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    /// The operations.
    pub operations: Vec<Operation>,
    /// The head to write with them. A transaction that only deletes garbage has none, so that a full quota accepts it.
    pub(crate) head: Option<Head>,
    /// The changes are stored once this transaction has succeeded.
    pub completes_cut: bool,
}

impl Transaction {
    /// An operation on a key that is no part of the state. It may be applied more than once.
    #[must_use]
    pub fn beside_files(operation: Operation) -> Self {
        Self { operations: vec![operation], ..Self::default() }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Garbage {
    Key(Key),
    /// A file's keys from this slot on. One operation deletes a removed file's old entry together with the empty one that hides it.
    From {
        file: u64,
        slot: u32,
    },
}

/// The transactions that are left of a cut.
#[derive(Clone, Debug, Default)]
pub struct Cut {
    puts: VecDeque<(Key, Value)>,
    /// The heads before and after the cut, until it is complete.
    heads: Option<[Head; 2]>,
    is_small: bool,
    /// A head to write again before anything else.
    pub(crate) claim: Option<Head>,
    pub(crate) garbage: VecDeque<Garbage>,
}

impl Cut {
    /// The next transaction. It must succeed before the one after it is sent.
    pub fn next(&mut self, keys: &Keys) -> Option<Transaction> {
        let mut transaction = Transaction { head: self.claim.take(), ..Transaction::default() };
        if transaction.head.is_some() {
            return Some(transaction);
        }
        let mut bytes = 0;
        while transaction.operations.len() < MAX_OPERATIONS
            && self.puts.front().is_some_and(|(_, value)| bytes + value.len() <= MAX_VALUE_BYTES)
            && let Some((key, value)) = self.puts.pop_front()
        {
            bytes += value.len();
            transaction.operations.push(Operation::Put { key: keys.slot(key), value });
        }
        if let Some([before, after]) = self.heads.clone() {
            transaction.completes_cut = self.puts.is_empty();
            transaction.head = Some(if transaction.completes_cut { after } else { before });
            self.heads.take_if(|_| transaction.completes_cut);
            if !self.is_small {
                return Some(transaction);
            }
        }
        let deletes =
            self.garbage.drain(..self.garbage.len().min(MAX_OPERATIONS)).map(|garbage| match garbage {
                Garbage::Key(key) => Operation::Delete { key: keys.slot(key), end: String::new() },
                Garbage::From { file, slot } => Operation::Delete {
                    key: keys.slot(Key { file, slot, cut: 0 }),
                    end: keys.slot(Key { file: file + 1, slot: 0, cut: 0 }),
                },
            });
        transaction.operations.extend(deletes);
        (transaction.head.is_some() || !transaction.operations.is_empty()).then_some(transaction)
    }
}

impl Tree {
    /// Makes the staged changes the stored state, and returns the transactions that bring the keyspace there.
    ///
    /// If one of them fails, this tree must not be used again. `time` is in seconds since 1970.
    pub fn cut(&mut self, time: i64) -> Cut {
        let before = self.head.clone();
        self.head.cut += 1;
        self.head.time = time;
        let mut cut = Cut { is_small: self.fits_one_transaction(), ..Cut::default() };
        // Growing these would copy them, which doubles the memory that a VACUUM takes.
        let slots =
            self.staged.values().map(|draft| 2 + draft.as_ref().map_or(0, |it| it.blocks.len())).sum();
        cut.puts.reserve_exact(slots);
        cut.garbage.reserve_exact(slots);
        for (path, draft) in std::mem::take(&mut self.staged) {
            let mut stored = self.stored.remove(&path);
            self.head.bytes -= stored.as_ref().map_or(0, |stored| stored.entry.size);
            if let Some(old) = stored.take_if(|old| !continues(old, draft.as_ref())) {
                self.remove_file(old, &mut cut);
            }
            if let Some(draft) = draft {
                self.write_file(path, stored, draft, &mut cut);
            }
        }
        self.head.count = self.stored.len() as u64;
        cut.heads = Some([before, self.head.clone()]);
        cut
    }

    /// It may count too much, which only costs time.
    fn fits_one_transaction(&self) -> bool {
        let mut operations = 0;
        let mut bytes = 0;
        for (path, draft) in &self.staged {
            let old = self.stored.get(path);
            let kept = old.filter(|old| continues(old, draft.as_ref())).map_or(0, |old| old.entry.blocks());
            let blocks = draft.as_ref().map_or(0, |draft| draft.entry.blocks());
            operations +=
                usize::from(old.is_some_and(|old| !continues(old, draft.as_ref())) || blocks < kept);
            if let Some(draft) = draft {
                operations += 1 + draft.blocks.range(..kept).count() + blocks.saturating_sub(kept) as usize;
                bytes += draft.entry.encode(path).len();
                bytes += draft.blocks.values().map(|block| block.extent.length as usize).sum::<usize>();
            }
        }
        operations <= MAX_OPERATIONS && bytes <= MAX_VALUE_BYTES
    }

    fn remove_file(&mut self, mut old: Stored, cut: &mut Cut) {
        if !cut.is_small {
            cut.puts.push_back((
                Key { file: old.file, slot: 0, cut: self.head.cut },
                Value::Bytes(Box::default()),
            ));
        }
        self.truncate(&mut old, 0, cut);
    }

    fn truncate(&mut self, stored: &mut Stored, first: u32, cut: &mut Cut) {
        if stored.slots.len() <= first as usize {
            return;
        }
        cut.garbage.push_back(Garbage::From { file: stored.file, slot: first });
        for (slot, old) in (first..).zip(stored.slots.drain(first as usize..)) {
            self.head.checksum = self.head.checksum.wrapping_sub(old.hash.term(stored.file, slot));
            self.slots -= 1;
        }
    }

    fn write_file(
        &mut self,
        path: PathBuf,
        old: Option<Stored>,
        Draft { entry, blocks }: Draft,
        cut: &mut Cut,
    ) {
        let mut stored = old.unwrap_or_else(|| {
            self.head.next_file += 1;
            Stored { file: self.head.next_file - 1, entry: entry.clone(), slots: Vec::new() }
        });
        let slots = entry.blocks() + 1;
        self.truncate(&mut stored, slots, cut);
        if stored.slots.is_empty() {
            stored.slots.reserve_exact(slots as usize);
        }
        let encoded = entry.encode(&path);
        self.write_slot(
            &mut stored,
            0,
            Content { hash: Hash::of(&encoded), value: Value::Bytes(encoded.into()) },
            cut,
        );
        for (number, Block { hash, extent }) in blocks {
            self.fill(&mut stored, number + 1, cut);
            self.write_slot(&mut stored, number + 1, Content { hash, value: Value::Block(extent) }, cut);
        }
        self.fill(&mut stored, slots, cut);
        self.head.bytes += entry.size;
        self.stored.insert(path, Stored { entry, ..stored });
    }

    /// A database can grow by a page that SQLite never writes. Such a block is empty.
    fn fill(&mut self, stored: &mut Stored, end: u32, cut: &mut Cut) {
        for slot in u32::try_from(stored.slots.len()).unwrap_or(u32::MAX)..end {
            self.write_slot(
                stored,
                slot,
                Content { hash: Hash::of(&[]), value: Value::Bytes(Box::default()) },
                cut,
            );
        }
    }

    /// The slot exists, or is the next one.
    fn write_slot(
        &mut self,
        stored: &mut Stored,
        slot: u32,
        Content { hash, value }: Content,
        cut: &mut Cut,
    ) {
        let file = stored.file;
        let mut key = Key { file, slot, cut: self.head.cut };
        if let Some(old) = stored.slots.get_mut(slot as usize) {
            if old.hash == hash {
                return;
            }
            if cut.is_small {
                key.cut = old.cut;
            } else {
                cut.garbage.push_back(Garbage::Key(Key { cut: old.cut, ..key }));
            }
            self.head.checksum = self.head.checksum.wrapping_sub(old.hash.term(file, slot));
            *old = Slot { hash, cut: key.cut };
        } else {
            stored.slots.push(Slot { hash, cut: key.cut });
            self.slots += 1;
        }
        self.head.checksum = self.head.checksum.wrapping_add(hash.term(file, slot));
        cut.puts.push_back((key, value));
    }
}

struct Content {
    hash: Hash,
    value: Value,
}

/// Whether the stored blocks are of use for the next version.
fn continues(old: &Stored, draft: Option<&Draft>) -> bool {
    draft.is_some_and(|draft| draft.entry.block_size == old.entry.block_size)
}

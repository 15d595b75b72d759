//! Finds values in log entries that were not applied (ADR 14).
//!
//! Such an entry has no revision yet, and may not be committed. So its value is matched by key, length and checksum, and is not used if that is ambiguous.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::commands::command::{Command, KvOp, Put, Txn, TxnOp};
use super::state::view::View;
use crate::log::{Entry, EntryKind};
use crate::types::Index;
use crate::values::{Owner as _, ValueId};
use crate::wire::{self, Payload};

/// The checksum of every value that ends with its own CRC-32C. It cannot tell two such values apart.
const SELF_CHECKED_CRC: u32 = 0x4867_4bc7;

/// What identifies a put, without its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fingerprint {
    key_crc: u32,
    /// The length and checksum, or `None` if the put keeps the key's value.
    value: Option<(u32, u32)>,
}

/// An index of the puts in a range of the log. It holds no keys or values.
#[derive(Debug, Default)]
pub struct LoggedValues {
    puts: BTreeSet<(Fingerprint, Index)>,
    /// An entry adds at most one revision, except that each expired lease may add one.
    expired_leases: u64,
}

impl LoggedValues {
    /// Adds an entry's puts, from both branches of a transaction.
    pub fn add(&mut self, entry: &Entry) {
        if let Some(Payload::Expiry(expiry)) = payload(entry) {
            self.expired_leases += expiry.grants.len() as u64;
        }
        for put in puts(entry) {
            let value = (!put.ignore_value).then(|| (put.value.len() as u32, crc32c::crc32c(&put.value)));
            self.puts.insert((Fingerprint { key_crc: crc32c::crc32c(&put.key), value }, entry.index));
        }
    }

    /// Drops the entries up to this index.
    pub fn forget_through(&mut self, applied: Index) {
        self.puts.retain(|(_, index)| *index > applied);
    }

    /// The value, if any entry has it. `read` returns an entry, unless it is damaged.
    pub fn copy_of(&self, id: &ValueId, read: impl FnMut(Index) -> Option<Entry>) -> Option<Bytes> {
        only(id, self.candidates(id, Index(0), read))
    }

    /// The value, if applying the entries to this view may write it. May block.
    pub fn copy_after(
        &self,
        view: &View,
        applied: Index,
        id: &ValueId,
        read: impl FnMut(Index) -> Option<Entry>,
    ) -> Option<Bytes> {
        let revisions = u64::try_from(id.revision.checked_sub(view.revision().0)?).ok()?;
        let earliest = Index(applied.0.saturating_add(revisions.saturating_sub(self.expired_leases)));
        if self.indexes(id, None, earliest).next().is_none() {
            return only(id, self.candidates(id, earliest, read));
        }
        // The version may keep the bytes of an earlier one.
        let current = view.row(&id.key).map(|row| row.id()).filter(|it| (it.len, it.crc) == (id.len, id.crc));
        let current = current.and_then(|current| view.copy_of(&current).ok());
        only(id, self.candidates(id, applied.next(), read).chain(current))
    }

    fn indexes(
        &self,
        id: &ValueId,
        value: Option<(u32, u32)>,
        from: Index,
    ) -> impl Iterator<Item = Index> + use<'_> {
        let put = Fingerprint { key_crc: crc32c::crc32c(&id.key), value };
        self.puts.range((put, from)..=(put, Index(u64::MAX))).map(|(_, index)| *index)
    }

    fn candidates(
        &self,
        id: &ValueId,
        from: Index,
        read: impl FnMut(Index) -> Option<Entry>,
    ) -> impl Iterator<Item = Bytes> {
        self.indexes(id, Some((id.len, id.crc)), from)
            .filter_map(read)
            .flat_map(|entry| puts(&entry))
            .filter(|put| put.key == id.key && id.matches(&put.value))
            .map(|put| put.value)
    }
}

/// The bytes that all candidates have.
fn only(id: &ValueId, mut candidates: impl Iterator<Item = Bytes>) -> Option<Bytes> {
    let first = candidates.next().filter(|_| id.crc != SELF_CHECKED_CRC)?;
    candidates.all(|other| other == first).then_some(first)
}

fn payload(entry: &Entry) -> Option<Payload> {
    (entry.kind == EntryKind::Normal).then(|| wire::decode_payload(&entry.data)).flatten()
}

fn puts(entry: &Entry) -> Vec<Put> {
    let Some(Payload::Command { command, .. }) = payload(entry) else { return Vec::new() };
    let op = Command::from_bytes(&command).and_then(|command| command.op);
    if let Some(KvOp::Put(put)) = op {
        vec![put]
    } else if let Some(KvOp::Txn(txn)) = op {
        puts_of_txn(txn)
    } else {
        Vec::new()
    }
}

fn puts_of_txn(txn: Txn) -> Vec<Put> {
    let operations = txn.success.into_iter().chain(txn.failure).filter_map(|operation| operation.op);
    let puts = operations.flat_map(|op| match op {
        TxnOp::Put(put) => vec![put],
        TxnOp::Txn(inner) => puts_of_txn(inner),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) => Vec::new(),
    });
    puts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::Grant;
    use crate::mvcc::{KeySpace, TxnOperation};
    use crate::state_machine::StateMachine as _;
    use crate::types::{LeaseId, MemberId, ProposalId, Term};

    fn put(key: &'static str, value: &[u8]) -> Put {
        Put { key: key.into(), value: Bytes::copy_from_slice(value), ..Put::default() }
    }

    fn data(op: KvOp) -> Vec<u8> {
        let id = ProposalId { member: MemberId(1), boot: 1, nonce: 1, sequence: 1 };
        wire::encode_command(id, &Command::new(op).encode_to_bytes())
    }

    /// Whether `k` has this value at the revision, according to these entries after a state in which it is `old` at revision 2.
    fn finds(log: &[Vec<u8>], value: &[u8], revision: i64) -> bool {
        let mut state = KeySpace::default();
        state.apply_command(&Command::new(KvOp::Put(put("k", b"old"))));
        let entry = |index: Index| {
            let data = log[index.0 as usize - 11].clone().into();
            Entry { index, term: Term(1), kind: EntryKind::Normal, data, context: Bytes::new() }
        };
        let mut values = LoggedValues::default();
        (11..).take(log.len()).for_each(|index| values.add(&entry(Index(index))));
        let id = ValueId { key: "k".into(), revision, len: value.len() as u32, crc: crc32c::crc32c(value) };
        let found = values.copy_after(&state.view(), Index(10), &id, |index| Some(entry(index)));
        found.inspect(|found| assert_eq!(found, value)).is_some()
    }

    #[test]
    fn a_value_is_found_in_any_put_that_may_get_its_revision() {
        let (new, other) = (data(KvOp::Put(put("k", b"new"))), data(KvOp::Put(put("other", b"new"))));
        let keep = data(KvOp::Put(Put { ignore_value: true, ..put("k", b"") }));
        let branch = |op| vec![TxnOperation { op: Some(op) }];
        let inner = Txn { success: branch(TxnOp::Put(put("k", b"new"))), ..Txn::default() };
        let nested = data(KvOp::Txn(Txn { failure: branch(TxnOp::Txn(inner)), ..Txn::default() }));
        let expiry = wire::encode_expiry(Term(1), &[1, 2].map(|id| Grant { id: LeaseId(id), at: Index(1) }));
        for (case, log, value, revision, expected) in [
            ("a put", vec![new.clone()], b"new", 3, true),
            ("a nested branch", vec![nested], b"new", 3, true),
            ("another key", vec![other.clone()], b"new", 3, false),
            ("another value", vec![new.clone()], b"wen", 3, false),
            ("a later version", vec![new.clone(), other], b"new", 4, false),
            ("after two leases", vec![expiry, new.clone()], b"new", 5, true),
            ("kept from an entry", vec![new, keep.clone()], b"new", 4, true),
            ("kept from the state", vec![keep], b"old", 3, true),
            ("no entry", vec![], b"old", 3, false),
        ] {
            assert_eq!(finds(&log, value, revision), expected, "{case}");
        }
    }

    #[test]
    fn a_checksum_that_fits_two_values_finds_neither() {
        let checked = |text: &[u8]| [text, &crc32c::crc32c(text).to_le_bytes()].concat();
        assert!(!finds(&[data(KvOp::Put(put("k", &checked(b"one"))))], &checked(b"two"), 3));

        let [one, two] = [b"one", b"two"].map(|text| [&checked(text)[..], b"."].concat());
        let log = [&one, &two].map(|value| data(KvOp::Put(put("k", value))));
        assert!(finds(&log[..1], &one, 3));
        assert!(!finds(&log, &one, 3));
    }
}

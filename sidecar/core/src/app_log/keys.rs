//! Idempotency keys in the replicated state (ADR 28).
//!
//! A client that does not learn whether its command was applied sends it again with the same key. The log accepts the first command
//! with a key, and rejects every later one. Since that is decided here, it holds on every member, and through restarts and restores.
//!
//! The table is bounded, so an unknown key may be a new one or an expired one. [`KeyUse::fresh_below`] tells them apart for a call that
//! is still retrying.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use outrigger_mutants::mutant;
use prost::Message as _;

use super::results::{KeyResult, KeyResults};
use crate::tree::Tree;

/// A key is remembered until more than this many newer keys have been used.
pub const MAX_NEWER_KEYS: usize = 16_384;
/// The longest key.
pub const MAX_KEY_BYTES: usize = 256;

/// The idempotency key of one proposed command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyUse {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// Identifies the command, or all commands of a bulk call. 0 if the client does not ask for a check.
    #[prost(fixed64, tag = "2")]
    pub digest: u64,
    /// The command's position in a bulk call, from 1. 0 for a single command.
    #[prost(uint64, tag = "3")]
    pub position: u64,
    /// From [`Keys::fresh_below`]. Once the table has counted this many uses, an earlier attempt's key may have expired.
    #[prost(uint64, tag = "4")]
    pub fresh_below: u64,
}

/// A key whose commands are in the log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UsedKey {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// As in [`KeyUse`].
    #[prost(fixed64, tag = "2")]
    pub digest: u64,
    /// The number of its first command.
    #[prost(uint64, tag = "3")]
    pub first: u64,
    /// The number of its latest command, which decides when it expires.
    #[prost(uint64, tag = "4")]
    pub last: u64,
    /// How many commands of a bulk call are in the log. 0 for a single command.
    #[prost(uint64, tag = "5")]
    pub count: u64,
    /// How many uses the table had counted before the latest command.
    #[prost(uint64, tag = "6")]
    pub uses_before: u64,
    /// An administrator skipped one command of the bulk call, so it can never be completed.
    #[prost(bool, tag = "7")]
    pub is_skipped: bool,
}

/// A part of the table: in a log entry, a snapshot or a backup.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyRecords {
    /// Keys, oldest first.
    #[prost(message, repeated, tag = "1")]
    pub keys: Vec<UsedKey>,
    /// Results, oldest first.
    #[prost(message, repeated, tag = "2")]
    pub results: Vec<KeyResult>,
    /// As [`Keys::is_complete`].
    #[prost(bool, tag = "3")]
    pub is_complete: bool,
    /// How many uses the table has counted. Log entries leave it at 0.
    #[prost(uint64, tag = "4")]
    pub uses: u64,
}

/// The log accepts no command for this use of a key: it is a repeat, out of order, or too late to tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyRejected;

/// The newest keys, and some of their results. Cloning is O(1), and a clone never changes.
#[derive(Clone, Debug, Default)]
pub struct Keys {
    by_name: Tree<ByName>,
    by_age: Tree<ByAge>,
    results: KeyResults,
    uses: u64,
    is_complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ByName(Arc<UsedKey>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct ByAge(Arc<UsedKey>);

/// The one field of a `SessionCommand` that the log reads.
#[derive(prost::Message)]
struct BulkCommand {
    #[prost(bytes = "bytes", tag = "7")]
    bulk_key: Bytes,
}

impl Keys {
    /// The key with this name, unless it has expired.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<&UsedKey> {
        self.by_name.get(|known| known.0.name.as_ref().cmp(name)).map(|known| &*known.0)
    }

    /// The results that were stored with a save. Replicas compute newer ones again.
    #[must_use]
    pub const fn results(&self) -> &KeyResults {
        &self.results
    }

    /// Whether the table also has the keys from before feature level 4, which members kept only in memory.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Whether there is no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.len() == 0
    }

    /// Whether a format without keys would lose nothing.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.uses == 0 && self.results.is_empty() && !self.is_complete
    }

    /// The limit for a call that is certain to be new while fewer than `slack` keys follow the command `answered`.
    #[must_use]
    pub fn fresh_below(&self, answered: u64, slack: u64) -> u64 {
        let next = self.by_age.iter_from(|known| known.0.last <= answered).next();
        next.map_or(self.uses, |known| known.0.uses_before).saturating_add(slack)
    }

    /// The whole table, in parts of about `part_bytes`.
    pub fn records(&self, part_bytes: usize) -> impl Iterator<Item = KeyRecords> + Send + '_ {
        let state = KeyRecords { is_complete: self.is_complete, uses: self.uses, ..KeyRecords::default() };
        let keys = self.by_age.iter().map(|known| (*known.0).clone());
        parts(keys, self.results.iter().cloned(), part_bytes).chain((!self.is_unused()).then_some(state))
    }

    /// The log entries that would add these keys and results, without those that the table has or would drop at once.
    #[must_use]
    pub fn additions(&self, mut offered: KeyRecords, part_bytes: usize) -> Vec<KeyRecords> {
        offered.keys.retain(|key| self.get(&key.name).is_none());
        offered.results.retain(|result| self.results.get(result.first, result.position).is_none());
        let mut after = self.clone();
        after.remember(&offered);
        let keys = offered.keys.into_iter().filter(|key| after.get(&key.name).is_some());
        let is_kept = |result: &KeyResult| after.results.get(result.first, result.position).is_some();
        let completion = KeyRecords { is_complete: true, ..KeyRecords::default() };
        parts(keys, offered.results.into_iter().filter(is_kept), part_bytes)
            .chain((offered.is_complete && !self.is_complete).then_some(completion))
            .collect()
    }

    /// Adds a part of [`Keys::records`]. Returns false if no table could have had it.
    pub fn restore(&mut self, records: &KeyRecords) -> bool {
        (self.uses, self.is_complete) = (records.uses, records.is_complete);
        records.keys.iter().all(|key| self.is_addable(key) && self.insert(key.clone()))
            && records.results.iter().all(|result| self.results.insert(result))
    }

    /// Adds what a member has learned from its replica. Repeating it changes nothing.
    pub(crate) fn remember(&mut self, records: &KeyRecords) {
        for key in &records.keys {
            if self.is_addable(key) {
                // With `uses_before` at 0, a limit that starts from this key is too low, which only delays a call.
                self.insert(UsedKey { uses_before: 0, ..key.clone() });
                self.uses += 1;
            }
        }
        for result in &records.results {
            self.results.insert(result);
        }
        self.is_complete |= records.is_complete;
    }

    /// Records that the command with this number uses a key.
    pub(crate) fn record(&mut self, used: &KeyUse, number: u64) -> Result<(), KeyRejected> {
        let KeyUse { name, digest, position, fresh_below } = used;
        let first = match self.get(name) {
            None if *position <= 1 && (self.uses < *fresh_below || mutant!(KeyExpiryUnchecked)) => number,
            Some(known) if known.is_continued_by(used) || mutant!(KeyRepeatAccepted) => known.first,
            None | Some(_) => return Err(KeyRejected),
        };
        let key = UsedKey {
            name: name.clone(),
            digest: *digest,
            first,
            last: number,
            count: *position,
            uses_before: self.uses,
            is_skipped: false,
        };
        self.uses += 1;
        self.insert(key).then_some(()).ok_or(KeyRejected)
    }

    /// A skipped command is not applied, so its key is free again. The key of a bulk call stays, because its other commands are applied.
    pub(crate) fn skip(&mut self, number: u64, command: &Bytes) {
        let bulk_key = BulkCommand::decode(command.clone()).unwrap_or_default().bulk_key;
        let is_its_own = |key: &&UsedKey| key.count > 0 && (key.first..=key.last).contains(&number);
        if let Some(key) = self.get(&bulk_key).filter(is_its_own).cloned() {
            self.insert(UsedKey { is_skipped: true, ..key });
        } else if let Some(key) = self.by_age.get(|known| known.0.last.cmp(&number)).cloned()
            && !mutant!(KeyOutlivesSkip)
        {
            self.remove(&key.0);
        }
    }

    fn is_addable(&self, key: &UsedKey) -> bool {
        self.get(&key.name).is_none() && self.by_age.get(|known| known.0.last.cmp(&key.last)).is_none()
    }

    /// Adds or replaces a key, and drops the oldest one if the table is full. Returns false for an invalid name.
    fn insert(&mut self, key: UsedKey) -> bool {
        if !(1..=MAX_KEY_BYTES).contains(&key.name.len()) {
            return false;
        }
        // Copied: a part of a large buffer would keep all of it.
        let key = Arc::new(UsedKey { name: Bytes::copy_from_slice(&key.name), ..key });
        if let Some(ByName(replaced)) = self.by_name.insert(ByName(Arc::clone(&key))) {
            self.by_age.remove(|known| known.0.last.cmp(&replaced.last));
        }
        self.by_age.insert(ByAge(key));
        if self.by_age.len() > MAX_NEWER_KEYS + 1
            && let Some(ByAge(oldest)) = self.by_age.iter().next().cloned()
        {
            self.remove(&oldest);
        }
        true
    }

    fn remove(&mut self, key: &UsedKey) {
        self.by_name.remove(|known| known.0.name.cmp(&key.name));
        self.by_age.remove(|known| known.0.last.cmp(&key.last));
    }
}

impl KeyRecords {
    /// The protobuf encoding.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// `None` if the bytes do not decode.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).ok()
    }
}

impl UsedKey {
    /// Whether this is the next command of the same bulk call.
    fn is_continued_by(&self, used: &KeyUse) -> bool {
        let is_next = used.position == self.count + 1 || (used.position > 1 && mutant!(KeyPositionUnchecked));
        self.count > 0 && is_next && used.digest == self.digest && !self.is_skipped
    }
}

/// Packs the keys and then the results. A part ends with the item that takes it to `part_bytes`.
fn parts(
    mut keys: impl Iterator<Item = UsedKey>,
    mut results: impl Iterator<Item = KeyResult>,
    part_bytes: usize,
) -> impl Iterator<Item = KeyRecords> {
    /// An item's tag and length.
    const FRAMING_BYTES: usize = 4;
    std::iter::from_fn(move || {
        let mut part = KeyRecords::default();
        let mut bytes = 0;
        while bytes < part_bytes {
            if let Some(key) = keys.next() {
                bytes += key.encoded_len() + FRAMING_BYTES;
                part.keys.push(key);
            } else if let Some(result) = results.next() {
                bytes += result.encoded_len() + FRAMING_BYTES;
                part.results.push(result);
            } else {
                break;
            }
        }
        (bytes > 0).then_some(part)
    })
}

impl Ord for ByName {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.name.cmp(&other.0.name)
    }
}

impl PartialOrd for ByName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ByAge {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.last.cmp(&other.0.last)
    }
}

impl PartialOrd for ByAge {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

//! The key space as a list of versions: for files of another format, and from them.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::commands::span::Span;
use super::response::KvRefusal;
use super::state::row::{Mark, Meta, Row};
use super::state::size::cost_bytes;
use super::state::view::{NEVER_COMPACTED, View};
use super::values::read_ahead::with_values;
use crate::lease::{ATTACHMENT_BYTES, LEASE_BYTES, Lease};
use crate::types::LeaseId;
use crate::values::{Unreadable, ValueStore};

/// One write of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version<'a> {
    /// The revision of the write.
    pub revision: i64,
    /// Its number within the revision, from 0.
    pub sub: u32,
    /// The key.
    pub key: &'a [u8],
    /// What was written; `None` if the key was deleted.
    pub content: Option<Content<'a>>,
}

/// What a put wrote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content<'a> {
    /// The revision at which the key came into being.
    pub create_revision: i64,
    /// How often it was written since.
    pub version: i64,
    /// Its lease; 0 for none.
    pub lease: i64,
    /// Its value.
    pub value: Cow<'a, [u8]>,
}

/// Why versions make no key space.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// A version that no put could have written.
    #[error("the key {key:?} cannot stand as it does at revision {revision}")]
    Version {
        /// The key, as text.
        key: String,
        /// The revision of its write.
        revision: i64,
    },
    /// Two leases have one id.
    #[error("the lease {id:x} is there twice")]
    Lease {
        /// The id.
        id: i64,
    },
    /// A value cannot be stored.
    #[error("the volume has no room for its values: expand the volume")]
    NoSpace,
}

impl View {
    /// Every version that can still be read, and every write since the compacted revision, in the order of the writes. May block.
    pub fn versions(&self) -> impl Iterator<Item = Result<Version<'_>, Unreadable>> + Send {
        // The marks beside the rows, which are all over the memory.
        // A vector that grows would take up to three times as much while it is copied.
        let mut before = Vec::with_capacity(super::stored::rows_before(self).count());
        before.extend(super::stored::rows_before(self).map(|row| (row.mark(), row)));
        before.sort_unstable_by_key(|(mark, _)| *mark);
        with_values(before.into_iter().map(|(_, row)| row).chain(super::stored::rows_since(self)))
            .map(|(row, value)| Ok(version(row, value?)))
    }

    /// The version of every key that exists at a revision, in key order; 0 or less means the current revision. May block.
    ///
    /// # Errors
    /// [`KvRefusal::Compacted`], [`KvRefusal::FutureRevision`].
    pub fn versions_at(
        &self,
        revision: i64,
    ) -> Result<impl Iterator<Item = Result<Version<'_>, Unreadable>>, KvRefusal> {
        let rows = self.rows_between(Span::From(&[]), self.resolve(revision)?);
        Ok(with_values(rows).map(|(row, value)| Ok(version(row, value?))))
    }

    /// A key space of living keys alone, whose past is compacted; it stands at `revision`, which no version may exceed.
    ///
    /// # Errors
    /// [`ImportError`]. A key whose lease is not among `leases` stays, without it.
    pub fn of_versions<'a>(
        revision: i64,
        leases: impl IntoIterator<Item = Lease>,
        versions: impl IntoIterator<Item = Version<'a>>,
    ) -> Result<Self, ImportError> {
        let mut import = Import::new(revision);
        leases.into_iter().try_for_each(|lease| import.lease(lease))?;
        versions.into_iter().try_for_each(|version| import.version(&version))?;
        Ok(import.finish())
    }
}

/// [`View::of_versions`] for a stream: add all leases, then the live versions in revision order.
#[derive(Debug)]
pub struct Import {
    store: Option<Arc<dyn ValueStore>>,
    view: View,
    last: Mark,
}

impl Import {
    /// Starts an empty keyspace at `revision`, with everything before it compacted.
    #[must_use]
    pub fn new(revision: i64) -> Self {
        Self {
            view: View { revision, compacted: revision, ..View::default() },
            last: Mark::default(),
            store: None,
        }
    }

    /// Keeps the history from the revision `compacted` on, or all of it for 0.
    #[must_use]
    pub fn with_history(mut self, compacted: i64) -> Self {
        self.view.compacted = if compacted > 0 { compacted } else { NEVER_COMPACTED };
        self
    }

    /// Puts the values into a store instead of memory.
    #[must_use]
    pub fn storing(self, store: Option<Arc<dyn ValueStore>>) -> Self {
        Self { store, ..self }
    }

    /// Adds a lease.
    ///
    /// # Errors
    /// If its ID is in use.
    pub fn lease(&mut self, lease: Lease) -> Result<(), ImportError> {
        if self.view.leases.grant(lease) { Ok(()) } else { Err(ImportError::Lease { id: lease.id.0 }) }
    }

    /// Adds a key.
    ///
    /// # Errors
    /// If the version is invalid or out of order, the key exists, or the store is full.
    pub fn version(&mut self, version: &Version<'_>) -> Result<(), ImportError> {
        let row = next_row(&mut self.last, version, |lease| self.view.leases.get(lease).is_some());
        let has_history = self.view.compacted < self.view.revision;
        if self.install(row, version)?.is_none() || has_history { Ok(()) } else { Err(invalid(version)) }
    }

    /// Adds a deletion, or a version that a later one replaces.
    ///
    /// # Errors
    /// If the version is invalid or out of order, or the store is full.
    pub fn past(&mut self, version: &Version<'_>) -> Result<(), ImportError> {
        let row = past_row(&mut self.last, version);
        self.install(row, version).map(drop)
    }

    /// Returns the row that the new one replaces.
    fn install(&mut self, row: Option<Row>, version: &Version<'_>) -> Result<Option<Row>, ImportError> {
        let view = &mut self.view;
        let row = row.filter(|_| version.revision <= view.revision).ok_or_else(|| invalid(version))?;
        let row = match &self.store {
            Some(store) if !row.is_tombstone() && row.value_len() > store.max_inline_bytes() => {
                let value = version.content.as_ref().map_or(&[][..], |content| &content.value);
                let place = store.append(value).ok_or(ImportError::NoSpace)?;
                Row::put(row.mark(), row.key(), row.meta(), value, Some(place))
            }
            Some(_) | None => row,
        };
        // The writes of the compacted revision itself can still be watched.
        Ok(if version.revision >= view.compacted { view.install(row) } else { view.install_unlogged(&row) })
    }

    /// Returns the keyspace.
    #[must_use]
    pub fn finish(self) -> View {
        self.view
    }
}

/// A dry run of [`Import`] that keeps no keys or values. The caller must pass each key only once.
#[derive(Debug, Default)]
pub struct ImportCheck {
    leases: BTreeSet<LeaseId>,
    last: Mark,
    size_bytes: u64,
}

impl ImportCheck {
    /// Checks a lease.
    ///
    /// # Errors
    /// If its ID is in use.
    pub fn lease(&mut self, lease: Lease) -> Result<(), ImportError> {
        self.size_bytes += LEASE_BYTES;
        if self.leases.insert(lease.id) { Ok(()) } else { Err(ImportError::Lease { id: lease.id.0 }) }
    }

    /// Checks a key.
    ///
    /// # Errors
    /// If the version is invalid or out of order.
    pub fn version(&mut self, version: &Version<'_>) -> Result<(), ImportError> {
        let row = next_row(&mut self.last, version, |lease| self.leases.contains(&lease));
        let row = row.ok_or_else(|| invalid(version))?;
        self.size_bytes += cost_bytes(&row);
        if row.meta().lease != 0 {
            self.size_bytes += ATTACHMENT_BYTES + version.key.len() as u64;
        }
        Ok(())
    }

    /// Checks what [`Import::past`] takes.
    ///
    /// # Errors
    /// If the version is invalid or out of order.
    pub fn past(&mut self, version: &Version<'_>) -> Result<(), ImportError> {
        self.size_bytes += cost_bytes(&past_row(&mut self.last, version).ok_or_else(|| invalid(version))?);
        Ok(())
    }

    /// The [`View::size_bytes`] that the import would have.
    #[must_use]
    pub const fn size_bytes(&self) -> u64 {
        self.size_bytes
    }
}

fn invalid(version: &Version<'_>) -> ImportError {
    let key = String::from_utf8_lossy(version.key).into_owned();
    ImportError::Version { key, revision: version.revision }
}

fn version<'a>(row: &'a Row, value: Cow<'a, [u8]>) -> Version<'a> {
    let (key, Meta { create_revision, version, lease }) = (row.key(), row.meta());
    let content = Content { create_revision, version, lease, value };
    let Mark { revision, sub } = row.mark();
    Version { revision, sub, key, content: (!row.is_tombstone()).then_some(content) }
}

/// As [`next_row`], for the history, which has deletions and names leases that have ended.
fn past_row(last: &mut Mark, version: &Version<'_>) -> Option<Row> {
    if version.content.is_some() {
        return next_row(last, version, |_| true);
    }
    let mark = Mark { revision: version.revision, sub: version.sub };
    (std::mem::replace(last, mark) < mark).then(|| Row::tombstone(mark, version.key))
}

/// The row of a put that follows `last`; `None` if no put could have written it.
fn next_row(last: &mut Mark, version: &Version<'_>, is_granted: impl Fn(LeaseId) -> bool) -> Option<Row> {
    let Content { create_revision, version: number, lease, ref value } = *version.content.as_ref()?;
    let mark = Mark { revision: version.revision, sub: version.sub };
    if create_revision > version.revision || mark <= *last {
        return None;
    }
    *last = mark;
    let lease = if is_granted(LeaseId(lease)) { lease } else { 0 };
    let row = Row::put(mark, version.key, Meta { create_revision, version: number, lease }, value, None);
    row.is_valid().then_some(row)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::mvcc::{Command, Compact, DeleteRange, KeyRange, KeySpace, KvOp, LeaseGrant, Put};
    use crate::state_machine::StateMachine;
    use crate::types::{Index, Term};

    fn space(ops: Vec<KvOp>) -> KeySpace {
        let mut space = KeySpace::default();
        for (index, op) in (1..).zip(ops) {
            space.apply((Index(index), Term(1)), &Command::new(op).encode_to_bytes());
        }
        space
    }

    fn put(key: &'static str, value: &'static str, lease: i64) -> KvOp {
        KvOp::Put(Put { key: key.into(), value: value.into(), lease, ..Put::default() })
    }

    fn delete(key: &'static str) -> KvOp {
        let range = KeyRange { key: key.into(), end: Bytes::new() };
        KvOp::DeleteRange(DeleteRange { range, prev_kv: false })
    }

    #[test]
    fn what_can_still_be_read_is_listed_in_the_order_of_the_writes() {
        let compact = KvOp::Compact(Compact { revision: 4 });
        let ops = vec![
            put("b", "1", 0),
            put("a", "1", 0),
            put("b", "2", 0),
            put("a", "2", 0),
            delete("b"),
            compact,
        ];
        let view = space(ops).view();
        let text = |found: Version<'_>| {
            let value = found
                .content
                .map_or("gone".into(), |content| String::from_utf8_lossy(&content.value).into_owned());
            format!("{} {} {value}", found.revision, String::from_utf8_lossy(found.key))
        };
        let listed: Vec<_> = view.versions().map(Result::unwrap).map(text).collect();
        assert_eq!(listed, ["3 a 1", "4 b 2", "5 a 2", "6 b gone"]);
    }

    #[test]
    fn living_versions_make_a_key_space_that_goes_on_from_a_later_revision() {
        let grant = KvOp::LeaseGrant(LeaseGrant { id: 7, ttl_seconds: 60 });
        let before = space(vec![grant, put("a", "1", 7), put("b", "1", 0), put("a", "2", 7)]).view();
        let lease = Lease { id: LeaseId(7), ttl_seconds: 60, granted_at: Index(1) };
        let living = || before.versions().map(Result::unwrap).filter(|found| found.revision > 2);
        let after = View::of_versions(1000, [lease], living()).unwrap();
        assert_eq!((after.revision().0, after.compacted_revision().0, after.len()), (1000, 1000, 2));
        assert_eq!(after.leases().keys(LeaseId(7)).collect::<Vec<_>>(), [b"a"]);
        let kept: Vec<_> = after.versions().map(Result::unwrap).collect();
        assert_eq!(kept, living().collect::<Vec<_>>());
        // A snapshot of it is restored.
        let mut chunks = KeySpace::snapshot_chunks(&after).map(Ok);
        let restored = KeySpace::restore(&mut chunks).unwrap().view();
        assert_eq!(KeySpace::digest(&restored), KeySpace::digest(&after));
    }

    #[test]
    fn an_import_fails_instead_of_filling_the_memory_when_its_store_is_full() {
        #[derive(Debug)]
        struct Full;
        impl ValueStore for Full {
            fn max_inline_bytes(&self) -> usize {
                1
            }
            fn append(&self, _value: &[u8]) -> Option<crate::values::Place> {
                None
            }
        }
        let mut import = Import::new(9).storing(Some(Arc::new(Full)));
        for (revision, key, outcome) in [(2, &b"a"[..], Ok(())), (3, &b"bb"[..], Err(ImportError::NoSpace))] {
            let content = Some(Content { create_revision: 2, version: 1, lease: 0, value: key.into() });
            assert_eq!(import.version(&Version { revision, sub: 0, key, content }), outcome);
        }
    }

    #[test]
    fn versions_that_nothing_could_have_written_are_refused() {
        let content = Content { create_revision: 2, version: 1, lease: 0, value: b"v".into() };
        let good = Version { revision: 3, sub: 0, key: b"k", content: Some(content.clone()) };
        let refused = |versions: Vec<Version<'static>>| View::of_versions(9, [], versions).is_err();
        assert!(!refused(vec![good.clone()]));
        assert!(refused(vec![good.clone(), Version { revision: 4, ..good.clone() }]), "one key twice");
        assert!(refused(vec![Version { revision: 10, ..good.clone() }]), "beyond the revision");
        assert!(refused(vec![Version { content: None, ..good.clone() }]));
        assert!(refused(vec![Version { key: b"", ..good.clone() }]));
        assert!(refused(vec![Version {
            content: Some(Content { create_revision: 4, ..content.clone() }),
            ..good.clone()
        }]));
        assert!(refused(vec![Version {
            content: Some(Content { version: 0, ..content.clone() }),
            ..good.clone()
        }]));
    }
}

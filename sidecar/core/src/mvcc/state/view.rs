//! The state as it stood after a command: immutable, and cloned in O(1).
//!
//! Persistent trees hold the rows; a row is shared by the trees that it is in. `current` has the row of each living key. `log` has every
//! write since the compacted revision, in order: watchers resume from it, and compaction walks it.
//!
//! A key's history is a small tree of its replaced and deleted rows, ordered by their *end*, the write that ended them. A read at
//! revision R takes the first version that ends after R. The compaction of a write drops the one version that it ended.
//! Most keys have no history, so only those that do are in `replaced` if they live, or in `gone` if they were deleted.
//!
//! Rows that a compaction has dropped may still be there until they are swept; no reader ever sees them, because
//! every legal read is at or above the compacted revision, and they ended at or below it.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use super::alarms::Alarms;
use super::heads::{Heads, Keyed};
use super::row::{Mark, Row};
use super::size::Size;
use crate::app_log::AppLog;
use crate::auth::Auth;
use crate::lease::Leases;
use crate::level::Level;
use crate::mvcc::commands::auto_compact_command::HistorySummary;
use crate::mvcc::commands::span::Span;
use crate::mvcc::response::KvRefusal;
use crate::tree::{Tree, USUAL_ENTRIES, Unguided};
use crate::types::Revision;

/// The compacted revision of a store that was never compacted.
///
/// As in etcd, it is below every revision that a client can name, so that even a compaction at 0 is accepted once.
pub(in crate::mvcc) const NEVER_COMPACTED: i64 = -1;

/// A key with its newest row (in [`View::gone`] a tombstone) and its history; keys are ordered by themselves.
#[derive(Clone, Debug)]
pub(in crate::mvcc) struct Key {
    pub(in crate::mvcc) row: Row,
    pub(in crate::mvcc) history: Tree<Superseded>,
}

impl Keyed for Key {
    fn key(&self) -> &[u8] {
        self.row.key()
    }
}

pub(in crate::mvcc) type Keys = Tree<Key, Heads<USUAL_ENTRIES>>;

/// The row of a living key, ordered by the key.
#[derive(Clone, Debug)]
pub(in crate::mvcc) struct Living {
    pub(in crate::mvcc) row: Row,
}

impl Keyed for Living {
    fn key(&self) -> &[u8] {
        self.row.key()
    }
}

/// A row that was replaced or deleted, ordered by the write that ended it.
#[derive(Clone, Debug)]
pub(in crate::mvcc) struct Superseded {
    pub(in crate::mvcc) row: Row,
    pub(in crate::mvcc) end: Mark,
}

/// A row in the order of writes.
#[derive(Clone, Debug)]
pub(in crate::mvcc) struct Logged(pub(in crate::mvcc) Row);

impl Key {
    /// The row as it stood after the revision, which must not be compacted.
    pub(in crate::mvcc) fn row_at(&self, at: i64) -> Option<&Row> {
        if self.row.mark().revision <= at {
            return (!self.row.is_tombstone()).then_some(&self.row);
        }
        let after = Mark::start_of(at + 1);
        let ended = self.history.iter_from(|old| old.end < after).next()?;
        (ended.row.mark().revision <= at).then_some(&ended.row)
    }
}

macro_rules! ordered_by {
    ($name:ident, |$a:ident, $b:ident| $order:expr) => {
        impl Ord for $name {
            fn cmp(&self, other: &Self) -> Ordering {
                let ($a, $b) = (self, other);
                $order
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other).is_eq()
            }
        }

        impl Eq for $name {}
    };
}

ordered_by!(Key, |a, b| a.row.order_key(b.row.key()));
ordered_by!(Living, |a, b| a.row.order_key(b.row.key()));
ordered_by!(Superseded, |a, b| a.end.cmp(&b.end));
ordered_by!(Logged, |a, b| a.0.mark().cmp(&b.0.mark()));

/// The key space's state as it stood after a command. Cloning is O(1), and a clone never changes.
#[derive(Clone, Debug)]
pub struct View {
    /// This tree and the log have an entry of one pointer for nearly every row, so their nodes are wide to save memory.
    pub(in crate::mvcc) current: Tree<Living, Heads<32>>,
    pub(in crate::mvcc) replaced: Keys,
    pub(in crate::mvcc) gone: Keys,
    pub(in crate::mvcc) log: Tree<Logged, Unguided<64>>,
    pub(in crate::mvcc) leases: Leases,
    pub(in crate::mvcc) alarms: Alarms,
    /// The keys whose current value was declared lost.
    pub(in crate::mvcc) lost: Tree<Bytes>,
    pub(in crate::mvcc) app_log: AppLog,
    pub(in crate::mvcc) auth: Arc<Auth>,
    pub(in crate::mvcc) revision: i64,
    pub(in crate::mvcc) compacted: i64,
    /// Covers the writes below `compacted`; `None` unless the last compaction left a summary.
    pub(in crate::mvcc) summary: Option<Arc<HistorySummary>>,
    pub(in crate::mvcc) size: Size,
    /// The cluster's feature level. A snapshot stores it in the membership, not in the chunks.
    pub(in crate::mvcc) level: Level,
}

impl Default for View {
    fn default() -> Self {
        Self {
            current: Tree::default(),
            replaced: Tree::default(),
            gone: Tree::default(),
            log: Tree::default(),
            leases: Leases::default(),
            alarms: Alarms::default(),
            lost: Tree::default(),
            app_log: AppLog::default(),
            auth: Arc::default(),
            revision: 1,
            compacted: NEVER_COMPACTED,
            summary: None,
            size: Size::default(),
            level: Level::OLDEST,
        }
    }
}

impl View {
    /// The revision of the last write; 1 in an empty store.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        Revision(self.revision)
    }

    /// The revision of the last compaction, which is the oldest that can be read; 0 if there was none.
    #[must_use]
    pub fn compacted_revision(&self) -> Revision {
        Revision(self.compacted.max(0))
    }

    /// How many keys live.
    #[must_use]
    pub fn len(&self) -> usize {
        self.current.len()
    }

    /// Whether no key lives.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The size of keys, values and their history, leases, users and roles, in bytes, wherever they are stored. The quota limits it.
    ///
    /// It is for reports and alarms, never for deciding an apply: members sweep at different times, so they differ in it.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.size.bytes + self.leases.size_bytes() + self.auth.size_bytes()
    }

    /// The part of [`View::size_bytes`] that is in value files.
    #[must_use]
    pub const fn stored_bytes(&self) -> u64 {
        self.size.stored_bytes
    }

    /// The estimated memory of what [`View::size_bytes`] counts.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let rows = self.size.memory_bytes(self.current.len(), self.replaced.len() + self.gone.len());
        rows + self.leases.size_bytes() + self.auth.size_bytes()
    }

    /// How many superseded versions are kept.
    #[cfg(test)]
    pub(in crate::mvcc) fn history_len(&self) -> usize {
        self.superseded().count()
    }

    /// The replaced and deleted rows: first those of living keys, each part in the order of the keys.
    pub(in crate::mvcc) fn superseded(&self) -> impl Iterator<Item = &Superseded> + Send {
        self.replaced.iter().chain(self.gone.iter()).flat_map(|key| key.history.iter())
    }

    /// All leases.
    #[must_use]
    pub const fn leases(&self) -> &Leases {
        &self.leases
    }

    /// The alarms that clients raised.
    #[must_use]
    pub const fn alarms(&self) -> &Alarms {
        &self.alarms
    }

    /// The users and roles.
    #[must_use]
    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    /// The users and roles, for keeping them without the view. The pointer changes whenever they do.
    #[must_use]
    pub const fn shared_auth(&self) -> &Arc<Auth> {
        &self.auth
    }

    /// The same with the users and roles of another cluster, for a new one.
    #[must_use]
    pub fn with_auth(self, auth: Auth) -> Self {
        Self { auth: Arc::new(auth), ..self }
    }

    /// The same with the application's commands of another cluster, for a new one.
    #[must_use]
    pub fn with_app_log(self, app_log: AppLog) -> Self {
        Self { app_log, ..self }
    }

    /// The commands of the application.
    #[must_use]
    pub const fn app_log(&self) -> &AppLog {
        &self.app_log
    }

    /// The revision to read at: in a request, 0 means the newest one, and so does a negative one, as in etcd.
    pub(in crate::mvcc) fn resolve(&self, revision: i64) -> Result<i64, KvRefusal> {
        if revision > self.revision {
            return Err(KvRefusal::FutureRevision);
        }
        let at = if revision <= 0 { self.revision } else { revision };
        if at < self.compacted { Err(KvRefusal::Compacted) } else { Ok(at) }
    }

    /// The living row of the key.
    pub(in crate::mvcc) fn row(&self, key: &[u8]) -> Option<&Row> {
        self.current.find(key).map(|current| &current.row)
    }

    /// The key's row as it stood after the revision, which must not be compacted.
    pub(crate) fn row_at(&self, key: &[u8], at: i64) -> Option<&Row> {
        match self.row(key) {
            Some(row) => self.living_row_at(row, at),
            None => self.gone.find(key)?.row_at(at),
        }
    }

    /// As [`View::row_at`], for the key of a living row.
    pub(in crate::mvcc) fn living_row_at<'a>(&'a self, row: &'a Row, at: i64) -> Option<&'a Row> {
        if row.mark().revision <= at { Some(row) } else { self.replaced.find(row.key())?.row_at(at) }
    }

    /// The rows of the span as they stood after the revision, in the order of their keys.
    pub(in crate::mvcc) fn rows_between<'a>(
        &'a self,
        span: Span<'a>,
        at: i64,
    ) -> impl Iterator<Item = &'a Row> {
        let is_now = at >= self.revision;
        let mut living = within(&self.current, span).peekable();
        let mut gone = (!is_now).then(|| within(&self.gone, span).peekable());
        // Merges two sorted runs without a common key.
        let merged = std::iter::from_fn(move || {
            let Some(gone) = &mut gone else { return living.next().map(|living| Some(&living.row)) };
            let is_first = |key: &&Key| living.peek().is_none_or(|living| key.key() < living.key());
            match gone.next_if(is_first) {
                Some(key) => Some(key.row_at(at)),
                None => living.next().map(|living| self.living_row_at(&living.row, at)),
            }
        });
        // The filter comes last. Otherwise each part of a streamed range would search all further deleted keys for one that existed then.
        merged.flatten()
    }

    /// How many rows [`View::rows_between`] gives.
    ///
    /// Each page of a listing asks this at the first page's revision, so it reads only the writes since, unless the span has fewer keys.
    pub(in crate::mvcc) fn count_at(&self, span: Span<'_>, at: i64) -> usize {
        let living = rank_of(&self.current, span).len();
        if at >= self.revision {
            return living;
        }
        let since = Mark::start_of(at + 1);
        let writes = self.log.len() - self.log.rank(|logged| logged.0.mark() < since);
        if writes > self.rows_looked_at(span, at) {
            return self.rows_between(span, at).count();
        }
        let is_newest = |row: &&Row| {
            let newest = self.row(row.key()).or_else(|| Some(&self.gone.find(row.key())?.row));
            newest.is_some_and(|newest| newest.mark() == row.mark())
        };
        let changed = self.log_from(since).filter(|row| span.contains(row.key())).filter(is_newest);
        changed.fold(living, |count, row| {
            count + usize::from(self.row_at(row.key(), at).is_some()) - usize::from(!row.is_tombstone())
        })
    }

    /// How many keys [`View::rows_between`] looks at, with those that were deleted since.
    pub(in crate::mvcc) fn rows_looked_at(&self, span: Span<'_>, at: i64) -> usize {
        let gone = if at >= self.revision { 0 } else { rank_of(&self.gone, span).len() };
        rank_of(&self.current, span).len() + gone
    }

    /// The last `limit` living rows of the span, in the order of their keys.
    pub(in crate::mvcc) fn last_rows(&self, span: Span<'_>, limit: usize) -> impl Iterator<Item = &Row> {
        let places = rank_of(&self.current, span);
        let first = places.start.max(places.end.saturating_sub(limit));
        self.current.iter_at(first).take(places.end - first).map(|known| &known.row)
    }

    /// The rows written at or after the mark, tombstones too, in the order of writing.
    pub(crate) fn log_from(&self, mark: Mark) -> impl Iterator<Item = &Row> + Send + '_ {
        self.log.iter_from(move |logged| logged.0.mark() < mark).map(|logged| &logged.0)
    }
}

/// The entries of the span.
fn within<'a, T: Keyed, G>(keys: &'a Tree<T, G>, span: Span<'a>) -> impl Iterator<Item = &'a T> {
    keys.iter_from(move |known| known.key() < span.start())
        .take_while(move |known| !span.ends_before(known.key()))
}

/// The places of the span's keys among all.
fn rank_of<T: Keyed, G>(keys: &Tree<T, G>, span: Span<'_>) -> std::ops::Range<usize> {
    let is_before = |known: &T| known.key() < span.start();
    let start = keys.rank(is_before);
    let end = keys.rank(|known| is_before(known) || !span.ends_before(known.key()));
    start..end.max(start)
}

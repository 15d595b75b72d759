//! The one place that changes rows: installing a row into the trees, and the writer that makes rows for a command.
//!
//! Restoring a snapshot installs the same rows through the same function as applying commands does, which is why a
//! restored store equals a replayed one.

use crate::mvcc::commands::span::Span;
use crate::mvcc::state::row::{Mark, Meta, Row};
use crate::mvcc::state::size::Size;
use crate::mvcc::state::view::{Key, Keys, Living, Logged, Superseded, View};
use crate::mvcc::values::spill::Spill;
use crate::tree::Tree;
use crate::types::LeaseId;
use outrigger_mutants::mutant;

impl View {
    /// Puts a row (a version or a tombstone) into the trees, and the row that it replaces into the history.
    ///
    /// Gives back the replaced row.
    pub(in crate::mvcc) fn install(&mut self, row: Row) -> Option<Row> {
        let before = self.install_unlogged(&row);
        self.log.insert(Logged(row));
        before
    }

    /// Like [`View::install`], but without the order of writes: for a snapshot's rows from before its compaction.
    pub(in crate::mvcc) fn install_unlogged(&mut self, row: &Row) -> Option<Row> {
        if row.is_tombstone() { self.bury(row) } else { self.replace(row.key(), |_| row.clone()).1 }
    }

    /// Replaces a key's row with the one that `make` builds from it, in a single search; gives back both rows.
    fn replace(&mut self, key: &[u8], make: impl FnOnce(Option<&Row>) -> Row) -> (Row, Option<Row>) {
        // Keys often arrive in order, and always do from the compacted part of a snapshot.
        let is_after_all = self.current.last().is_some_and(|last| last.row.key() < key);
        let known = if is_after_all { None } else { self.current.find_mut(key) };
        let (row, before) = if let Some(known) = known {
            let row = make(Some(&known.row));
            let before = std::mem::replace(&mut known.row, row.clone());
            if let Some(known) = self.replaced.find_mut(key) {
                known.row = row.clone();
                retire(&mut known.history, &mut self.size, &before, row.mark());
            } else {
                let mut history = Tree::default();
                retire(&mut history, &mut self.size, &before, row.mark());
                keep(&mut self.replaced, &row, history);
            }
            (row, Some(before))
        } else {
            let row = make(None);
            keep(&mut self.replaced, &row, take_history(&mut self.gone, key));
            self.current.insert(Living { row: row.clone() });
            (row, None)
        };
        self.account(&row, before.as_ref());
        (row, before)
    }

    /// Removes a key from the living ones, and gives back its row.
    fn bury(&mut self, tombstone: &Row) -> Option<Row> {
        let living = self.current.take_expected(tombstone.key());
        let before = living.map(|Living { row }| {
            let mut history = take_history(&mut self.replaced, tombstone.key());
            retire(&mut history, &mut self.size, &row, tombstone.mark());
            keep(&mut self.gone, tombstone, history);
            row
        });
        self.account(tombstone, before.as_ref());
        before
    }

    /// Removes a key that has no history, and leaves no trace of it.
    pub(in crate::mvcc) fn erase(&mut self, key: &[u8]) {
        if let Some(Living { row }) = self.current.take(key) {
            take_history(&mut self.replaced, key);
            self.forget_loss(key);
            self.leases.reattach(key, LeaseId(row.meta().lease), LeaseId(0));
            self.size.remove(&row);
        }
    }

    fn account(&mut self, row: &Row, before: Option<&Row>) {
        self.forget_loss(row.key());
        let lease_of = |row: &Row| LeaseId(row.meta().lease);
        if self.revision > row.mark().revision && mutant!(LeasesNotRestored) {
            // A command's row is of the newest revision, a snapshot's mostly of an older one.
            self.size.add(row);
            return;
        }
        self.leases.reattach(row.key(), before.map_or(LeaseId(0), lease_of), lease_of(row));
        self.size.add(row);
    }

    /// Replaces a version with an equal one, whose value is stored elsewhere.
    pub(in crate::mvcc) fn substitute(&mut self, row: Row) {
        let (mark, key) = (row.mark(), row.key());
        let living = self.current.find_mut(key).map(|living| &mut living.row);
        let keys = if living.is_some() { &mut self.replaced } else { &mut self.gone };
        let in_history = keys.find_mut(key).and_then(|known| {
            if known.row.mark() == mark {
                return Some(&mut known.row);
            }
            let ended = known.history.iter_from(|old| old.end <= mark).next();
            let end = ended.filter(|old| old.row.mark() == mark)?.end;
            known.history.get_mut(|old| old.end.cmp(&end)).map(|old| &mut old.row)
        });
        // A living row with a history is in both trees, and counts once.
        let mut old = None;
        for slot in living.filter(|living| living.mark() == mark).into_iter().chain(in_history) {
            old = Some(std::mem::replace(slot, row.clone()));
        }
        if let Some(old) = old {
            self.size.remove(&old);
            self.size.add(&row);
        }
        if let Some(logged) = self.log.get_mut(|logged| logged.0.mark().cmp(&mark)) {
            logged.0 = row;
        }
    }

    /// Drops the version of the key that the write at `end` ended, if it is still there, and the history with its last one.
    pub(in crate::mvcc) fn forget_ended(&mut self, key: &[u8], end: Mark) {
        let is_end = |old: &Superseded| old.end.cmp(&end);
        // Looked up first: a missing row must not copy nodes that a view shares.
        let has_row =
            |keys: &&mut Keys| keys.find(key).is_some_and(|known| known.history.get(is_end).is_some());
        let Some(keys) = [&mut self.replaced, &mut self.gone].into_iter().find(has_row) else { return };
        let Some(known) = keys.find_mut(key) else { return };
        if let Some(ended) = known.history.remove(is_end) {
            self.size.remove(&ended.row);
        }
        if known.history.len() == 0 {
            take_history(keys, key);
        }
    }
}

/// Adds a key with its newest row, if it has a history.
fn keep(keys: &mut Keys, row: &Row, history: Tree<Superseded>) {
    if history.len() > 0 {
        keys.insert(Key { row: row.clone(), history });
    }
}

/// Removes a key, and returns its history. That is empty if the key is not there.
fn take_history(keys: &mut Keys, key: &[u8]) -> Tree<Superseded> {
    keys.take(key).map_or_else(Tree::default, |known| known.history)
}

/// Keeps a replaced row for reads below `end`; a row that began and ended within one revision is dropped, because no read finds
/// it.
fn retire(history: &mut Tree<Superseded>, size: &mut Size, row: &Row, end: Mark) {
    if row.mark().revision == end.revision {
        size.remove(row);
    } else {
        history.insert(Superseded { row: row.clone(), end });
    }
}

/// Makes the rows of one command, all at one revision.
#[derive(Debug)]
pub(in crate::mvcc) struct Writer<'a> {
    view: &'a mut View,
    spill: &'a mut Spill,
    next: Mark,
}

impl<'a> Writer<'a> {
    /// Begins a command's writes; the revision grows with the first.
    pub(in crate::mvcc) fn new(view: &'a mut View, spill: &'a mut Spill) -> Self {
        let next = Mark::start_of(view.revision + 1);
        Self { view, spill, next }
    }

    /// The state with this command's writes in it so far.
    pub(in crate::mvcc) fn view(&self) -> &View {
        self.view
    }

    fn mark(&mut self) -> Mark {
        let mark = self.next;
        self.next.sub += 1;
        if mutant!(SplitTransaction) {
            self.next = Mark::start_of(mark.revision + 1);
        }
        self.view.revision = mark.revision;
        mark
    }

    /// Writes a version of a key.
    pub(in crate::mvcc) fn put(&mut self, key: &[u8], value: &[u8], lease: i64) -> Option<Row> {
        let mark = self.mark();
        let first = Meta { create_revision: mark.revision, version: 1, lease };
        let place = self.spill.place(value);
        let (row, before) = self.view.replace(key, |before| {
            let meta = before.map(Row::meta).map_or(first, |before| Meta {
                create_revision: before.create_revision,
                version: before.version + 1,
                lease,
            });
            Row::put(mark, key, meta, value, place)
        });
        self.view.log.insert(Logged(row));
        before
    }

    /// Writes a version with the value of the key's current row, which cannot be read.
    pub(in crate::mvcc) fn put_sharing(&mut self, current: &Row, lease: i64) -> Option<Row> {
        let meta = Meta { version: current.meta().version + 1, lease, ..current.meta() };
        let row = current.sharing_value(self.mark(), meta);
        self.view.install(row)
    }

    /// Deletes the living keys of a span, and gives back their rows.
    pub(in crate::mvcc) fn delete(&mut self, span: Span<'_>) -> Vec<Row> {
        let rows: Vec<Row> = match span {
            Span::Point(key) => self.view.row(key).cloned().into_iter().collect(),
            Span::Between(..) | Span::From(_) => {
                self.view.rows_between(span, self.view.revision).cloned().collect()
            }
        };
        for row in &rows {
            let tombstone = Row::tombstone(self.mark(), row.key());
            self.view.install(tombstone);
        }
        rows
    }

    /// Deletes the keys of a lease that was revoked.
    pub(in crate::mvcc) fn delete_attached(&mut self, lease: LeaseId) {
        let keys: Vec<Vec<u8>> = self.view.leases.keys(lease).map(<[u8]>::to_vec).collect();
        for key in keys {
            self.delete(Span::Point(&key));
        }
    }
}

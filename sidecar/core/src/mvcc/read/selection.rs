//! A range's answer, read part by part, so that no answer is ever whole in memory; a sorted one keeps references to its rows.
//!
//! Whoever reads slowly may [pause](Selection::pause) between two parts. Then the answer keeps no old state in memory, and goes on
//! from the newest one, as of the same revision.

use std::ops::ControlFlow;

use bytes::{BufMut, Bytes, BytesMut};

use super::pair::{Fields, Pair};
use crate::mvcc::commands::command::Range;
use crate::mvcc::commands::span::Span;
use crate::mvcc::response::{KvRefusal, RangeResponse};
use crate::mvcc::state::row::Row;
use crate::mvcc::state::view::View;
use crate::values::Unreadable;

/// A range's answer, to be read part by part.
#[derive(Clone, Debug)]
pub struct Selection {
    pub(in crate::mvcc) rows: Rows,
    pub(in crate::mvcc) fields: Fields,
    pub(in crate::mvcc) more: bool,
    pub(in crate::mvcc) count: i64,
}

#[derive(Clone, Debug)]
pub(in crate::mvcc) enum Rows {
    One(Option<Row>),
    Listed(std::vec::IntoIter<Row>),
    Walk(Box<Walk>),
}

/// Rows in the order of their keys, looked up on demand; the start of the request's range is the next key.
#[derive(Clone, Debug)]
pub(in crate::mvcc) struct Walk {
    pub(in crate::mvcc) view: View,
    pub(in crate::mvcc) request: Range,
    pub(in crate::mvcc) at: i64,
    /// How many rows are left; the request's filters may leave out some of them.
    pub(in crate::mvcc) left: usize,
}

impl Walk {
    fn rows(&self) -> impl Iterator<Item = &Row> {
        let rows = self.view.rows_between(Span::of(&self.request.range), self.at);
        rows.filter(|row| passes(&self.request, row)).take(self.left)
    }

    fn next(&mut self, mut visit: impl FnMut(&Row) -> ControlFlow<()>) {
        let (mut given, mut last) = (0, None);
        let mut rows = self.rows();
        let stopped = rows.try_for_each(|row| {
            (given, last) = (given + 1, Some(row));
            visit(row)
        });
        let next = last.map(|row| after(row.key()));
        drop(rows);
        self.left = if stopped.is_break() { self.left - given } else { 0 };
        if let Some(next) = next {
            self.request.range.key = next;
        }
    }
}

/// No rows.
impl Default for Selection {
    fn default() -> Self {
        None.into()
    }
}

impl From<Option<Row>> for Selection {
    fn from(row: Option<Row>) -> Self {
        let count = i64::from(row.is_some());
        Self { rows: Rows::One(row), fields: Fields::All, more: false, count }
    }
}

impl From<Vec<Row>> for Selection {
    fn from(rows: Vec<Row>) -> Self {
        let count = to_i64(rows.len());
        Self { rows: Rows::Listed(rows.into_iter()), fields: Fields::All, more: false, count }
    }
}

impl Selection {
    /// Whether the limit cut off some pairs.
    #[must_use]
    pub const fn more(&self) -> bool {
        self.more
    }

    /// The number of keys in the range, whatever limit and filters say.
    #[must_use]
    pub const fn count(&self) -> i64 {
        self.count
    }

    /// How many rows are listed in memory, with 16 bytes each; the others are looked up on demand.
    #[must_use]
    pub fn listed_rows(&self) -> usize {
        match &self.rows {
            Rows::Listed(rows) => rows.len(),
            Rows::One(_) | Rows::Walk(_) => 0,
        }
    }

    /// Whether all pairs were given. If the request has filters, this may show only when [`Selection::next`] gives none.
    #[must_use]
    pub fn is_over(&self) -> bool {
        match &self.rows {
            Rows::One(row) => row.is_none(),
            Rows::Listed(rows) => rows.len() == 0,
            Rows::Walk(walk) => walk.left == 0,
        }
    }

    /// Gives the length of every pair that is left, as a [`KeyValue`](crate::mvcc::KeyValue) encodes it, in order.
    pub fn each_len(&self, mut visit: impl FnMut(usize)) {
        self.each(|pair| visit(pair.encoded_len()));
    }

    /// Gives every pair that is left, without consuming it.
    pub fn each(&self, mut visit: impl FnMut(&Pair<'_>)) {
        let mut visit = |row: &Row| visit(&Pair::of(row, self.fields));
        match &self.rows {
            Rows::One(row) => row.iter().for_each(&mut visit),
            Rows::Listed(rows) => rows.as_slice().iter().for_each(&mut visit),
            Rows::Walk(walk) => walk.rows().for_each(&mut visit),
        }
    }

    /// Gives the next pairs, in order, until `visit` breaks.
    pub fn next(&mut self, mut visit: impl FnMut(&Pair<'_>) -> ControlFlow<()>) {
        let fields = self.fields;
        let mut visit = |row: &Row| visit(&Pair::of(row, fields));
        match &mut self.rows {
            Rows::One(row) => drop(row.take().map(|row| visit(&row))),
            Rows::Listed(rows) => drop(rows.try_for_each(|row| visit(&row))),
            Rows::Walk(walk) => walk.next(visit),
        }
    }

    /// As [`Selection::next`], for a visitor that reads values.
    ///
    /// # Errors
    /// The visitor's first.
    pub fn read_next(
        &mut self,
        mut visit: impl FnMut(&Pair<'_>) -> Result<ControlFlow<()>, Unreadable>,
    ) -> Result<(), Unreadable> {
        let mut outcome = Ok(());
        self.next(|pair| {
            visit(pair).unwrap_or_else(|error| {
                outcome = Err(error);
                ControlFlow::Break(())
            })
        });
        outcome
    }

    /// Everything at once.
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn whole(mut self) -> Result<RangeResponse, Unreadable> {
        let mut kvs = Vec::new();
        self.read_next(|pair| {
            kvs.push(pair.to_key_value()?);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(RangeResponse { kvs, more: self.more, count: self.count })
    }

    /// As [`Selection::whole`], unless a value would have to be read from the disk.
    pub(in crate::mvcc) fn try_whole(mut self) -> Option<RangeResponse> {
        let (mut kvs, mut is_loaded) = (Vec::new(), true);
        self.next(|pair| {
            is_loaded = pair.try_load();
            if !is_loaded {
                return ControlFlow::Break(());
            }
            kvs.extend(pair.to_key_value());
            ControlFlow::Continue(())
        });
        is_loaded.then_some(RangeResponse { kvs, more: self.more, count: self.count })
    }

    /// Lets go of the state that the pairs are looked up in.
    #[must_use]
    pub fn pause(mut self) -> Paused {
        if let Rows::Walk(walk) = &mut self.rows {
            walk.view = View::default();
        }
        Paused(self)
    }
}

/// A range's answer between two of its parts.
#[derive(Clone, Debug)]
pub struct Paused(Selection);

impl Paused {
    /// Goes on in a newer state, as of the same revision.
    ///
    /// # Errors
    /// [`KvRefusal::Compacted`] if that revision cannot be read any more.
    pub fn resume(self, view: &View) -> Result<Selection, KvRefusal> {
        let Self(mut selection) = self;
        if let Rows::Walk(walk) = &mut selection.rows {
            walk.at = view.resolve(walk.at)?;
            walk.view = view.clone();
        }
        Ok(selection)
    }
}

/// The first key behind a key.
fn after(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.put_slice(key);
    next.put_u8(0);
    next.freeze()
}

pub(in crate::mvcc) fn to_i64(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Whether the row passes the filters; a bound of 0 means no bound, and a negative one is applied as it is.
pub(in crate::mvcc) fn passes(request: &Range, row: &Row) -> bool {
    if !request.has_filters() {
        return true;
    }
    let modified = row.mark().revision;
    let created = row.meta().create_revision;
    (request.min_mod_revision == 0 || modified >= request.min_mod_revision)
        && (request.max_mod_revision == 0 || modified <= request.max_mod_revision)
        && (request.min_create_revision == 0 || created >= request.min_create_revision)
        && (request.max_create_revision == 0 || created <= request.max_create_revision)
}

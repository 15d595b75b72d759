//! How a command or a read-only transaction gets the values that decide its outcome.
//!
//! All of them are read before anything is written, so a command that lacks one has changed nothing.

use std::cmp::Ordering;

use outrigger_mutants::mutant;

use crate::mvcc::state::row::Row;
use crate::mvcc::state::view::View;
use crate::state_machine::Supplied;
use crate::values::{NoCopy, Owner, Unreadable, Value};

/// Where values come from. [`NoCopy::NotNow`] means that the outcome is not decided.
#[derive(Debug)]
pub(in crate::mvcc) enum Reading<'a> {
    /// From any member.
    Repairing,
    /// From memory and the page cache.
    NonBlocking { bytes_left: usize },
    /// From this member's disk, or from what was fetched for the entry.
    Local(&'a Supplied),
    /// From nowhere: equal lengths and checksums count as equal values, and an ordering fails.
    ByChecksum,
    /// As [`Reading::ByChecksum`], but an ordering reads this member's disk, and takes the next of these results if that fails.
    Assuming(&'a [bool]),
    /// From nowhere: the first value that is needed counts as lost.
    Failing,
}

impl Reading<'_> {
    pub(super) fn value<'r>(&mut self, view: &View, row: &'r Row) -> Result<Value<'r>, Unreadable> {
        refuse_lost(view, row)?;
        let value = match self {
            Self::Repairing => return row.value(),
            Self::NonBlocking { bytes_left } => bytes_left.checked_sub(row.stored_len()).and_then(|left| {
                *bytes_left = left;
                row.try_value()
            }),
            Self::Local(supplied) => {
                let fetched = supplied.iter().find(|(id, _)| id.key == row.key());
                fetched.map(|(_, value)| Value::Read(value.clone())).or_else(|| row.local_value().ok())
            }
            Self::Assuming(_) => row.local_value().ok(),
            Self::ByChecksum | Self::Failing => return Err(row.unreadable(NoCopy::Lost)),
        };
        value.ok_or_else(|| {
            row.unreadable(if mutant!(FailsWithoutValue) { NoCopy::Lost } else { NoCopy::NotNow })
        })
    }

    pub(super) fn order(&mut self, view: &View, row: &Row, given: &[u8]) -> Result<Ordering, Unreadable> {
        Ok((*self.value(view, row)?).cmp(given))
    }

    /// The assumed result of the ordering that failed with this error. The last result also counts for all further ones.
    pub(super) fn assume(&mut self, error: Unreadable) -> Result<bool, Unreadable> {
        let Self::Assuming(results) = self else { return Err(error) };
        let (result, rest) = results.split_first().filter(|_| error.cause == NoCopy::NotNow).ok_or(error)?;
        if !rest.is_empty() {
            *results = rest;
        }
        Ok(*result)
    }

    const fn trusts_checksums(&self) -> bool {
        matches!(self, Self::ByChecksum | Self::Assuming(_))
    }

    pub(super) fn equals(&mut self, view: &View, row: &Row, given: &[u8]) -> Result<bool, Unreadable> {
        refuse_lost(view, row)?;
        // Values of different lengths or checksums differ, so every member gets this result with or without the value.
        if row.value_len() != given.len() {
            return Ok(false);
        }
        match self.order(view, row, given) {
            Ok(order) => Ok(order.is_eq()),
            Err(_) if !row.id().matches(given) => Ok(false),
            Err(_) if self.trusts_checksums() => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Checks that a put can keep the row's value.
    pub(super) fn keeps(&mut self, view: &View, row: &Row) -> Result<(), Unreadable> {
        if self.trusts_checksums() { refuse_lost(view, row) } else { self.value(view, row).map(drop) }
    }
}

/// A member that can still read a lost value must not use it: the others cannot.
fn refuse_lost(view: &View, row: &Row) -> Result<(), Unreadable> {
    if view.has_lost(row.key()) { Err(row.unreadable(NoCopy::Lost)) } else { Ok(()) }
}

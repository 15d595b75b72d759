//! Reads committed entries from a member's WAL, without keeping it from being released.

use bytes::Bytes;
use outrigger_core::applier::Applier;
use outrigger_core::log::Entry;
use outrigger_core::mvcc::View;
use outrigger_core::rebuild;
use outrigger_core::state_machine::StateMachine;
use outrigger_core::types::{Index, Term};
use outrigger_storage::{LogReader, ReadError};

use super::segment::{Link, pack};

/// The last entry that a member has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Its index.
    pub index: Index,
    /// Its term.
    pub term: Term,
    /// The revision after it.
    pub revision: i64,
}

impl Position {
    /// The applier's position.
    #[must_use]
    pub fn of(applier: &Applier<impl StateMachine<View = View>>) -> Self {
        Self { index: applier.applied(), term: applier.applied_term(), revision: applier.view().revision().0 }
    }
}

/// Committed entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tail {
    /// As in [`super::Batch::entries`].
    pub entries: Bytes,
    /// The entry to continue from.
    pub last: Link,
    /// The revision after it; 0 if more entries are applied.
    pub revision: i64,
    /// Whether an entry decides an earlier one.
    pub has_decisions: bool,
}

/// Why a member has no entries to hand out.
#[derive(Debug, thiserror::Error)]
pub enum TailError {
    /// It has not applied the entry to continue from.
    #[error("this member has not applied entry {0}")]
    Behind(u64),
    /// Its WAL lags behind its state.
    #[error("this member is still writing its WAL")]
    NotDurable,
    /// It has another entry at this index.
    #[error("entry {0} differs from the archived one, so the cluster's volumes were rolled back")]
    Forked(u64),
    /// The entries were released, or are damaged.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// The applied entries that follow `after`, up to about `max_bytes`. Without `after`, only names the last one. Blocks.
///
/// # Errors
/// [`TailError`].
pub fn tail(
    log: &LogReader,
    applied: Position,
    after: Option<Link>,
    max_bytes: usize,
) -> Result<Tail, TailError> {
    let nothing = |last| Tail { last, revision: applied.revision, ..Tail::default() };
    match after {
        Some(after) if after.index > applied.index.0 => return Err(TailError::Behind(after.index)),
        Some(after) if (after.index, after.term) == (applied.index.0, applied.term.0) => {
            return Ok(nothing(after));
        }
        Some(_) | None => {}
    }
    // While a snapshot is installed, the WAL may still have uncommitted entries below the applied index. Once it has the applied entry,
    // all earlier ones are committed too.
    let newest = entry(log, applied.index)?;
    if newest.term != applied.term {
        return Err(TailError::NotDurable);
    }
    let Some(after) = after else { return Ok(nothing(Link::to(&newest))) };
    if Link::to(&entry(log, Index(after.index))?) != after {
        return Err(TailError::Forked(after.index));
    }
    let entries = log.read(Index(after.index).next()..applied.index.next(), max_bytes)?;
    let last = entries.last().map_or(after, Link::to);
    Ok(Tail {
        entries: pack(&entries),
        last,
        revision: if last.index == applied.index.0 { applied.revision } else { 0 },
        has_decisions: entries.iter().any(|entry| rebuild::decision(entry).is_some()),
    })
}

fn entry(log: &LogReader, index: Index) -> Result<Entry, TailError> {
    match log.read(index..index.next(), 1) {
        Err(ReadError::Unavailable { .. }) => Err(TailError::NotDurable),
        read => read?.pop().ok_or(TailError::NotDurable),
    }
}

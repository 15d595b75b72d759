//! Reads committed entries from a member's WAL.

use std::ops::Range;

use bytes::Bytes;
use outrigger_core::applier::Applier;
use outrigger_core::log::Entry;
use outrigger_core::mvcc::{Command, DeclareLoss, View};
use outrigger_core::rebuild;
use outrigger_core::state_machine::StateMachine;
use outrigger_core::types::{Index, Term};
use outrigger_mutants::mutant;
use outrigger_storage::{LogReader, ReadError};

use super::segment::{Link, pack};

/// What a [`LookAhead`] reads at once.
const SCAN_BYTES: usize = 1 << 20;

/// The last entry that a member has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Its index.
    pub index: Index,
    /// Its term.
    pub term: Term,
    /// The revision after it.
    pub revision: i64,
    /// The last committed entry that its applier has received. One that still waits may have decided an applied one.
    pub received: Index,
}

impl Position {
    /// The applier's position.
    #[must_use]
    pub fn of(applier: &Applier<impl StateMachine<View = View>>) -> Self {
        Self {
            index: applier.applied(),
            term: applier.applied_term(),
            revision: applier.view().revision().0,
            received: applier.received(),
        }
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
    /// As in [`super::Batch::later_decisions`].
    pub later_decisions: Vec<Bytes>,
    /// Whether there are any of those, or an entry decides an earlier one.
    pub has_decisions: bool,
}

/// What [`tail`] has learned about one member's WAL. Keeping it between calls saves reading whole frames again.
#[derive(Debug, Default)]
pub struct LookAhead {
    scanned: Range<Index>,
    found: Vec<(Index, DeclareLoss)>,
    /// The WAL's entries up to here are known to be committed.
    committed: Index,
    /// The last entry that was handed out.
    last: Option<Link>,
}

impl LookAhead {
    /// The decisions for these entries that follow them, up to `received`.
    fn decisions_for(
        &mut self,
        entries: Range<Index>,
        log: &LogReader,
        received: Index,
    ) -> Result<Vec<Bytes>, TailError> {
        if !(self.scanned.start..=self.scanned.end).contains(&entries.end) {
            *self = Self { scanned: entries.end..entries.end, found: Vec::new(), ..*self };
        }
        while self.scanned.end <= received {
            let later = read(log, self.scanned.end..received.next(), SCAN_BYTES)?;
            self.scanned.end = later.last().ok_or(TailError::NotDurable)?.index.next();
            self.found
                .extend(later.iter().filter_map(|entry| Some((entry.index, rebuild::decision(entry)?))));
        }
        let found =
            self.found.iter().filter(|(at, loss)| *at >= entries.end && entries.contains(&Index(loss.entry)));
        Ok(found.map(|(_, loss)| Command::from(loss.clone()).encode_to_bytes()).collect())
    }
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
    look_ahead: &mut LookAhead,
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
    let newest = || {
        let newest = entry(log, applied.index)?;
        if newest.term == applied.term { Ok(newest) } else { Err(TailError::NotDurable) }
    };
    let Some(after) = after else { return Ok(nothing(Link::to(&newest()?))) };
    if look_ahead.committed.0 <= after.index {
        look_ahead.committed = newest()?.index;
    }
    if look_ahead.last != Some(after) && Link::to(&entry(log, Index(after.index))?) != after {
        return Err(TailError::Forked(after.index));
    }
    let end = look_ahead.committed.min(applied.index).next();
    let entries = log.read(Index(after.index).next()..end, max_bytes)?;
    let last = entries.last().map_or(after, Link::to);
    look_ahead.last = Some(last);
    let handed_out = Index(after.index).next()..Index(last.index).next();
    let mut later_decisions = look_ahead.decisions_for(handed_out, log, applied.received)?;
    later_decisions.retain(|_| !mutant!(DecisionArchivedLate));
    Ok(Tail {
        entries: pack(&entries),
        last,
        revision: if last.index == applied.index.0 { applied.revision } else { 0 },
        has_decisions: !later_decisions.is_empty()
            || entries.iter().any(|entry| rebuild::decision(entry).is_some()),
        later_decisions,
    })
}

fn entry(log: &LogReader, index: Index) -> Result<Entry, TailError> {
    read(log, index..index.next(), 1)?.pop().ok_or(TailError::NotDurable)
}

fn read(log: &LogReader, range: Range<Index>, max_bytes: usize) -> Result<Vec<Entry>, TailError> {
    match log.read(range, max_bytes) {
        Err(ReadError::Unavailable { .. }) => Err(TailError::NotDurable),
        read => Ok(read?),
    }
}

//! An archiver that reads the WAL of whichever member has just been compared, without changing the run.
//!
//! At the end, replaying from each base must give every state that a member had, wherever the archive ends.

use std::collections::BTreeMap;

use outrigger_core::types::{ClusterId, Index, Revision};
use outrigger_core::values::Values;
use outrigger_shell::archive::{
    ArchiveError, Batch, Link, LookAhead, Position, Replay, TailError, base, tail,
};

use super::World;
use super::observe::digest_with;
use super::process::Running;
use super::versions::NEWER;

const RULE: &str = "an archive restores the state that the cluster had";
const BATCH_BYTES: usize = 16 << 10;
/// Batches between two bases.
const BASE_EVERY: usize = 40;
/// Failed reads in a row that make a gap.
const MAX_FAILURES: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Archives(BTreeMap<ClusterId, Archive>);

#[derive(Debug, Default)]
struct Archive {
    cursor: Option<Link>,
    failures: u32,
    spans: Vec<Span>,
    states: BTreeMap<Index, (Revision, u64)>,
}

/// A base, and the batches that were read before the next one.
#[derive(Debug)]
struct Span {
    base: Vec<u8>,
    batches: Vec<Batch>,
    has_decisions: bool,
}

impl Archive {
    fn follow(&mut self, running: &Running) -> Result<(), TailError> {
        let (applied, mut look_ahead) = (Position::of(&running.applier), LookAhead::default());
        loop {
            let mut read = tail(&running.reader, &mut look_ahead, applied, self.cursor, BATCH_BYTES)?;
            if read.has_decisions {
                // The archive may end between an entry and its decision.
                read = tail(&running.reader, &mut look_ahead, applied, self.cursor, 1)?;
            }
            let after = self.cursor.replace(read.last).filter(|_| !read.entries.is_empty());
            let Some((after, span)) = after.zip(self.spans.last_mut()) else { return Ok(()) };
            span.batches.push(Batch {
                after,
                entries: read.entries,
                later_decisions: read.later_decisions,
                ..Batch::default()
            });
            span.has_decisions |= read.has_decisions;
        }
    }

    /// Notes a member's state. The error is an earlier one that it contradicts.
    fn see(&mut self, index: Index, state: (Revision, u64)) -> Result<(), String> {
        let known = *self.states.entry(index).or_insert(state);
        let before = self.states.range(..index).next_back().filter(|(_, before)| before.0 > state.0);
        let after =
            self.states.range(index..).find(|(at, _)| **at > index).filter(|(_, after)| after.0 < state.0);
        let other = before.or(after).or((known != state).then_some((&index, &known)));
        other.map_or(Ok(()), |(at, other)| Err(format!("{state:?} at {index}, but {other:?} at {at}")))
    }

    /// Restores each point from an archive that ends there, and again from the whole one.
    fn check(&self, span: &Span) -> Result<u64, ArchiveError> {
        let deciding = self.spans.iter().filter(|span| span.has_decisions).flat_map(|span| &span.batches);
        if span.has_decisions {
            self.replay(span, std::iter::empty())?;
        }
        self.replay(span, deciding)
    }

    /// Returns how many states were compared.
    fn replay<'a>(
        &self,
        span: &Span,
        mut deciding: impl Iterator<Item = &'a Batch>,
    ) -> Result<u64, ArchiveError> {
        let (mut replay, mut compared) = (Replay::start(span.base.as_slice(), Values::default(), NEWER)?, 0);
        deciding.try_for_each(|batch| replay.look_ahead(batch))?;
        for batch in &span.batches {
            if span.has_decisions {
                replay.look_ahead(batch)?;
            }
            for run in
                replay.unapplied(batch)?.split_inclusive(|entry| self.states.contains_key(&entry.index))
            {
                replay.apply(run.to_vec())?;
                let state = replay.state();
                let Some((_, expected)) = self.states.get(&state.applied()) else { continue };
                if digest_with(state, &state.view()) != *expected {
                    return Err(ArchiveError::Differs(state.applied().0));
                }
                compared += 1;
            }
        }
        Ok(compared)
    }
}

impl World {
    /// `digest` is that of the member's state.
    pub(super) fn archive_from(&mut self, running: &Running, digest: u64) {
        let archive = self.archives.0.entry(running.cluster).or_default();
        if let Err(what) = archive.see(running.view_index, (running.view.revision(), digest)) {
            return self.broken("a state never changes, and a revision never falls", what);
        }
        // Reading a member's own values could start a repair.
        let Some(truth) = self
            .replays
            .applier(running.cluster)
            .filter(|truth| truth.applied() >= running.applier.applied())
        else {
            return;
        };
        let is_new = archive.cursor.is_none();
        match running.values.inspect(|| archive.follow(running)) {
            Ok(()) => archive.failures = 0,
            Err(TailError::Behind(_) | TailError::NotDurable) => return,
            Err(error @ TailError::Forked(_)) => return self.broken(RULE, error.to_string()),
            Err(TailError::Read(_)) => {
                archive.failures += 1;
                archive.cursor = archive.cursor.filter(|_| archive.failures < MAX_FAILURES);
                return;
            }
        }
        if is_new || archive.spans.last().is_some_and(|span| span.batches.len() >= BASE_EVERY) {
            let mut base = Vec::new();
            match base::write(&truth.header(), &truth.view(), &mut base) {
                Ok(()) => archive.spans.push(Span { base, batches: Vec::new(), has_decisions: false }),
                Err(error) => self.broken(RULE, error.to_string()),
            }
        }
    }

    pub(super) fn check_archives(&mut self) {
        if self.violation.is_some() {
            return;
        }
        let batches =
            self.archives.0.values().flat_map(|archive| &archive.spans).flat_map(|span| &span.batches);
        self.coverage.add(
            "decision archived with its entry",
            batches.map(|batch| batch.later_decisions.len() as u64).sum(),
        );
        let checks =
            self.archives.0.values().flat_map(|archive| archive.spans.iter().map(|span| archive.check(span)));
        match checks.sum::<Result<u64, _>>() {
            Ok(compared) => self.coverage.add("archived state restored", compared),
            Err(error) => self.broken(RULE, outrigger_text::error_chain(&error)),
        }
    }
}

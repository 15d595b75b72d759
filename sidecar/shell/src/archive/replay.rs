//! Applies archived entries to a base, with the code that a member uses at its start.

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Range;

use outrigger_core::applier::{Applier, ApplyKind, ApplyTask, Output};
use outrigger_core::level::Level;
use outrigger_core::log::{Entry, HardState, Recovered};
use outrigger_core::mvcc::{Command, DeclareLoss, Event, KeySpace, KvOp};
use outrigger_core::node::NodeConfig;
use outrigger_core::rebuild::{self, Rebuild};
use outrigger_core::types::{ClusterId, Index, InstallEpoch, MemberId};
use outrigger_core::values::Values;
use outrigger_mutants::mutant;

use super::segment::{Batch, Link};
use super::{ArchiveError, base};
use crate::offline;

/// What one entry did.
#[derive(Debug, Default)]
pub struct Change {
    /// Its command, unless that was refused or a duplicate. The expiry of leases has none.
    pub command: Option<Command>,
    /// The keys that it wrote or deleted.
    pub events: Vec<Event>,
    /// The numbers of the application's commands in it.
    pub numbers: Range<u64>,
}

/// A state that follows an archive.
#[derive(Debug)]
pub struct Replay {
    cluster: ClusterId,
    applier: Applier<KeySpace>,
    rebuild: Rebuild,
    /// The checksum of the last entry. A base has none.
    checksum: Option<u32>,
    decisions: BTreeMap<u64, DeclareLoss>,
    /// An entry, and how many of its commands are applied.
    cut: Option<(u64, usize)>,
}

impl Replay {
    /// Restores a base. Blocks.
    ///
    /// # Errors
    /// When it is damaged, needs a newer version, or does not have the member's hash.
    pub fn start(mut file: impl Read, values: Values, understands: Level) -> Result<Self, ArchiveError> {
        let applier = base::read(&mut file, values)?;
        let header = applier.header();
        let cluster = header.cluster;
        // Every archived entry is committed.
        let hard_state = HardState { commit: Index(u64::MAX - 1), ..HardState::default() };
        let recovered = Recovered { hard_state, ..Recovered::default() };
        let config = NodeConfig { understands, ..offline::config(cluster, MemberId(0)) };
        let rebuild = Rebuild::new(config, recovered, Some(header))?;
        Ok(Self { cluster, applier, rebuild, checksum: None, decisions: BTreeMap::new(), cut: None })
    }

    /// The cluster of the base.
    #[must_use]
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The state.
    #[must_use]
    pub const fn state(&self) -> &Applier<KeySpace> {
        &self.applier
    }

    /// The number that the application's next command gets.
    #[must_use]
    pub fn next_command(&self) -> u64 {
        self.applier.view().app_log().last().number + 1
    }

    /// Applies only the first `commands` of the batch in this entry, with which the replay must end.
    pub const fn cut(&mut self, index: u64, commands: usize) {
        self.cut = Some((index, commands));
    }

    /// Notes the decisions in a batch, in log order and before the entries that they decide are applied.
    ///
    /// The archive has the values that the members had lost, so the replay would otherwise apply a transaction that failed in the cluster.
    ///
    /// # Errors
    /// When the batch does not decode.
    pub fn look_ahead(&mut self, batch: &Batch) -> Result<(), ArchiveError> {
        let entries = batch.unpack()?;
        let later = batch.later_decisions.iter().map(|command| DeclareLoss::of(command));
        let later =
            later.collect::<Option<Vec<_>>>().ok_or(ArchiveError::Damaged("a decision does not decode"))?;
        let decisions = entries.iter().filter_map(rebuild::decision).chain(later);
        for loss in decisions.filter(|_| !mutant!(ArchivedDecisionIgnored)) {
            self.decisions.entry(loss.entry).or_insert(loss);
        }
        Ok(())
    }

    /// The entries of a batch that are not applied yet.
    ///
    /// # Errors
    /// When the batch does not decode, or does not continue from the last applied entry.
    pub fn unapplied(&self, batch: &Batch) -> Result<Vec<Entry>, ArchiveError> {
        let applied = self.applier.applied().0;
        let known = applied.checked_sub(batch.after.index).ok_or(ArchiveError::Missing(applied))?;
        let mut entries = batch.unpack()?;
        if known > entries.len() as u64 {
            return Ok(Vec::new());
        }
        let link = entries.drain(..known as usize).next_back().map_or(batch.after, |entry| Link::to(&entry));
        if link.term != self.applier.applied_term().0 || self.checksum.is_some_and(|own| own != link.checksum)
        {
            return Err(ArchiveError::Unchained(applied));
        }
        Ok(entries)
    }

    /// Applies entries that [`Replay::unapplied`] returned.
    ///
    /// # Errors
    /// When one needs a newer version, or a scratch file cannot be read. The state must not be used then.
    pub fn apply(&mut self, entries: Vec<Entry>) -> Result<(), ArchiveError> {
        self.run(entries, false).map(drop)
    }

    /// As [`Replay::apply`] for one entry, and describes it.
    ///
    /// # Errors
    /// As [`Replay::apply`].
    pub fn explain(&mut self, entry: Entry) -> Result<Change, ArchiveError> {
        self.run(vec![entry], true)
    }

    fn run(&mut self, entries: Vec<Entry>, explains: bool) -> Result<Change, ArchiveError> {
        let Some(last) = entries.last().map(Link::to) else { return Ok(Change::default()) };
        let ApplyTask::Entries { mut items, .. } = self.rebuild.apply(entries)? else {
            return Err(ArchiveError::Differs(last.index));
        };
        if let Some((_, count)) = self.cut.filter(|(index, _)| *index == last.index)
            && let Some(ApplyKind::Command { command, .. }) = items.last_mut().map(|item| &mut item.kind)
            && let Some(Command { op: Some(KvOp::AppBatch(mut batch)), .. }) = Command::from_bytes(command)
        {
            batch.commands.truncate(count);
            *command = Command::new(KvOp::AppBatch(batch)).encode_to_bytes();
        }
        let (mut decoded, first_number) = (None, self.next_command());
        if explains
            && let Some(ApplyKind::Command { command, is_awaited, .. }) =
                items.last_mut().map(|item| &mut item.kind)
        {
            (decoded, *is_awaited) = (Command::from_bytes(command), true);
        }
        while let Some(due) = self.decisions.first_entry().filter(|due| *due.key() <= last.index) {
            self.applier.decide(due.remove());
        }
        self.applier.keep_events(explains);
        let applied = self.applier.apply(InstallEpoch(0), items);
        if applied.index.0 != last.index {
            return Err(ArchiveError::Differs(applied.index.next().0));
        }
        self.checksum = Some(last.checksum);
        let events = self.applier.take_events();
        while self.applier.tidy() {}
        let has_succeeded =
            matches!(applied.results.first(), Some((_, Output::Kv(answer))) if answer.result.is_ok());
        Ok(Change {
            command: decoded.filter(|_| has_succeeded),
            events,
            numbers: first_number..self.next_command(),
        })
    }
}

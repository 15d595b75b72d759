//! The applier: it applies committed entries and returns results and snapshot headers.
//!
//! It runs beside the node, so that a slow apply never stalls a heartbeat.

use outrigger_mutants::mutant;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::dedup_windows::Windows;
use crate::lease::{Grant, LeaseChange};
use crate::log::ConfState;
use crate::membership::Membership;
use crate::mvcc::{Answer, Command, DeclareLoss, KeySpace};
use crate::snapshot::SnapshotHeader;
use crate::state_machine::{ChunkSource, RestoreError, StateMachine};
use crate::types::{ClusterId, Index, InstallEpoch, MemberId, ProposalId, Term};
use crate::values::{ValueId, Values};

/// A task for the applier; tasks run in order.
#[derive(Clone, Debug)]
pub enum ApplyTask {
    /// Apply these entries.
    Entries {
        /// The install epoch that the entries belong to.
        epoch: InstallEpoch,
        /// In log order, without gaps.
        items: Vec<ApplyItem>,
    },
    /// Replace the state with that of a snapshot file, publish it, and answer with an [`Applied`] of the snapshot's index.
    Install {
        /// The epoch that begins with this snapshot. It stays the same if only the state is replaced, and the log is kept.
        epoch: InstallEpoch,
        /// The file's header.
        header: SnapshotHeader,
    },
    /// Write a snapshot of the present state from its view, on another thread.
    TakeSnapshot,
    /// Start the time of the leases as they stand now, on another thread, and answer with [`crate::event::Event::LeasesRead`].
    ReadLeases {
        /// The term of the leader that wants them, for the answer.
        term: Term,
        /// As [`crate::lease::Countdown::start`] takes it.
        tick: Duration,
        /// As [`crate::lease::Countdown::start`] takes it.
        extension: u64,
    },
}

impl ApplyTask {
    /// The epoch that begins with this task, if the task is an install.
    #[must_use]
    pub const fn begins(&self) -> Option<InstallEpoch> {
        match self {
            Self::Install { epoch, .. } => Some(*epoch),
            Self::Entries { .. } | Self::TakeSnapshot | Self::ReadLeases { .. } => None,
        }
    }

    /// Whether a later install, of epoch `newest`, replaces everything that this task would do.
    ///
    /// Such a task must be skipped: the node drops its results, and the file of an earlier install is purged once the later one
    /// is marked.
    #[must_use]
    pub fn is_superseded(&self, newest: InstallEpoch) -> bool {
        match self {
            Self::Entries { epoch, .. } | Self::Install { epoch, .. } => *epoch < newest,
            Self::TakeSnapshot | Self::ReadLeases { .. } => false,
        }
    }
}

/// One committed entry.
#[derive(Clone, Debug)]
pub struct ApplyItem {
    /// The entry's index.
    pub index: Index,
    /// The entry's term.
    pub term: Term,
    /// What the entry means to the applier.
    pub kind: ApplyKind,
}

/// What a committed entry means to the applier.
#[derive(Clone, Debug)]
pub enum ApplyKind {
    /// A command for the state machine.
    Command {
        /// The proposal's id, for the deduplication window and the answer.
        id: ProposalId,
        /// The command's bytes.
        command: Bytes,
        /// Whether the caller waits at this member; no other member needs the answer.
        is_awaited: bool,
    },
    /// A change of membership or configuration, which the node has already applied; snapshots need the result.
    Membership {
        /// The membership after the entry.
        membership: Arc<Membership>,
        /// The configuration after the entry.
        conf_state: Arc<ConfState>,
    },
    /// The end of these leases, whose time is over.
    Expiry(Vec<Grant>),
    /// An empty entry: a leader's first one, or a conf change that raft-rs refused.
    Empty,
}

/// What a proposal's caller gets once it is applied.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// The built-in key space's answer.
    Kv(Answer),
    /// An application's own answer.
    Opaque(Bytes),
    /// The deduplication window already has the command's id: the command was not applied now, and any first answer is gone.
    Duplicate,
}

impl From<Answer> for Output {
    fn from(answer: Answer) -> Self {
        Self::Kv(answer)
    }
}

impl From<Bytes> for Output {
    fn from(answer: Bytes) -> Self {
        Self::Opaque(answer)
    }
}

/// The result of a task.
#[derive(Clone, Debug)]
pub struct Applied {
    /// The install epoch of the task; the node drops results of an earlier epoch.
    pub epoch: InstallEpoch,
    /// The published view's index.
    pub index: Index,
    /// The answers to the proposals whose callers wait at this member.
    pub results: Vec<(ProposalId, Output)>,
    /// What became of leases, in order.
    pub leases: Vec<LeaseChange>,
}

/// The entry at which the applier waits for a value, or for a decision about it (ADR 15).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    /// The entry's index.
    pub index: Index,
    /// The value; `None` if the entry was held before this process started.
    pub value: Option<ValueId>,
    /// See [`Command::is_decided_by_checksums`].
    pub is_decided_by_checksums: bool,
    /// The members at this entry. Later ones start from a later state, so they never apply it.
    pub members: Vec<MemberId>,
}

/// The entries from a blocked one on. The node bounds them like any that wait for the applier.
#[derive(Debug, Default)]
pub struct Backlog {
    items: VecDeque<ApplyItem>,
    /// The entries that this member has promised to apply only as a later entry decides.
    held: BTreeSet<Index>,
    /// The first decision for each of these entries.
    decisions: BTreeMap<Index, Bytes>,
}

impl Backlog {
    fn extend(&mut self, items: Vec<ApplyItem>) {
        for item in &items {
            if let ApplyKind::Command { command, .. } = &item.kind
                && let Some(loss) = DeclareLoss::of(command)
            {
                self.decisions.entry(Index(loss.entry)).or_insert_with(|| command.clone());
            }
        }
        if self.items.is_empty() {
            self.items = items.into();
        } else {
            self.items.extend(items);
        }
    }
}

/// Owns the state machine; lives on a thread or task of its own.
#[derive(Debug)]
pub struct Applier<S: StateMachine> {
    state: S,
    index: Index,
    term: Term,
    membership: Arc<Membership>,
    conf_state: Arc<ConfState>,
    windows: Windows,
    backlog: Backlog,
    blocked: Option<Blocked>,
    supplied: Vec<(ValueId, Bytes)>,
}

impl<S: StateMachine<Answer: Into<Output>>> Applier<S> {
    /// Applies entries in order; items at or below the applied index are skipped (a snapshot covered them).
    ///
    /// Publish [`Applier::view`] with the returned index, and only then report the result to the node.
    ///
    /// It stops at a [blocked](Applier::blocked) entry, and keeps the rest for the next call.
    pub fn apply(&mut self, epoch: InstallEpoch, items: Vec<ApplyItem>) -> Applied {
        let mut results = Vec::with_capacity(items.len());
        self.backlog.extend(items);
        while let Some(ApplyItem { index, term, kind }) = self.backlog.items.pop_front() {
            if index <= self.index {
                continue;
            }
            match kind {
                ApplyKind::Command { id, command, is_awaited } => {
                    // An answer without a waiting caller is dropped at once: it may hold a view, and the next command would have
                    // to copy shared nodes.
                    match self.command((index, term), id, &command) {
                        Ok(output) => {
                            results.extend(output.filter(|_| is_awaited).map(|output| (id, output)))
                        }
                        Err(value) => {
                            self.block(index, value, &command);
                            let kind = ApplyKind::Command { id, command, is_awaited };
                            self.backlog.items.push_front(ApplyItem { index, term, kind });
                            break;
                        }
                    }
                }
                ApplyKind::Membership { membership, conf_state } => {
                    self.windows.retain(|id| membership.routes.contains_key(&id));
                    self.state.set_level(membership.level);
                    self.membership = membership;
                    self.conf_state = conf_state;
                }
                ApplyKind::Expiry(grants) => self.state.expire(&grants),
                ApplyKind::Empty => {}
            }
            self.index = index;
            self.term = term;
            self.blocked = None;
            self.supplied.clear();
        }
        self.backlog.decisions.retain(|index, _| *index > self.index);
        Applied { epoch, index: self.index, results, leases: self.state.take_lease_changes() }
    }

    /// The error is the value that the command waits for, if that is known.
    fn command(
        &mut self,
        at: (Index, Term),
        id: ProposalId,
        command: &[u8],
    ) -> Result<Option<Output>, Option<ValueId>> {
        if !self.membership.routes.contains_key(&id.member) {
            return Ok(None);
        }
        if !self.windows.is_new(id) && !mutant!(AppliedTwice) {
            return Ok(Some(Output::Duplicate));
        }
        let decision = self.backlog.decisions.get(&at.0).map(|decision| &**decision);
        if decision.is_none() && self.backlog.held.contains(&at.0) && !mutant!(HoldIgnored) {
            return Err(None);
        }
        let answer = self.state.try_apply(at, command, &self.supplied, decision)?;
        self.windows.note(id);
        Ok(Some(answer.into()))
    }

    fn block(&mut self, index: Index, value: Option<ValueId>, command: &[u8]) {
        self.blocked = Some(Blocked {
            index,
            value: value.or_else(|| self.blocked.take()?.value),
            is_decided_by_checksums: Command::from_bytes(command)
                .is_some_and(|command| command.is_decided_by_checksums()),
            members: self.membership.routes.keys().copied().collect(),
        });
    }
}

impl Applier<KeySpace> {
    /// Applies the blocked entry by checksum, and then the backlog. No member may continue from the resulting state.
    ///
    /// The entry's comparisons of unreadable values with `<` or `>` have these results, in order, and the last one repeats. Without
    /// results it stays blocked at the first of them. With `None` it fails there.
    pub fn force(&mut self, results: Option<&[bool]>) {
        let Some(blocked) = &self.blocked else { return };
        self.decide(DeclareLoss { entry: blocked.index.0, by_checksum: true, ..DeclareLoss::default() });
        if let Some(results) = results {
            self.state.assume(results.to_vec());
        }
        self.apply(InstallEpoch(0), Vec::new());
    }
}

impl<S: StateMachine> Applier<S> {
    /// The empty state of a joiner before its first snapshot.
    #[must_use]
    pub fn empty(cluster: ClusterId, state: S) -> Self {
        let membership = Arc::new(Membership { cluster, ..Membership::default() });
        Self {
            state,
            index: Index(0),
            term: Term(0),
            membership,
            conf_state: Arc::default(),
            windows: Windows::default(),
            backlog: Backlog::default(),
            blocked: None,
            supplied: Vec::new(),
        }
    }

    /// The state that a snapshot file holds.
    ///
    /// # Errors
    /// When the header's parts or a chunk do not decode, or the source of the chunks fails.
    pub fn restore(header: &SnapshotHeader, chunks: ChunkSource<'_>) -> Result<Self, RestoreError> {
        Self::restore_with(header, chunks, Values::default())
    }

    /// As [`Applier::restore`], with the member's value files.
    ///
    /// # Errors
    /// As [`Applier::restore`].
    pub fn restore_with(
        header: &SnapshotHeader,
        chunks: ChunkSource<'_>,
        values: Values,
    ) -> Result<Self, RestoreError> {
        let malformed = |reason: &str| RestoreError::Malformed { chunk: 0, reason: reason.to_string() };
        let membership =
            Membership::decode(&header.membership).ok_or_else(|| malformed("the header's membership"))?;
        let windows = Windows::decode(&header.windows).ok_or_else(|| malformed("the header's windows"))?;
        let state = S::restore_with(chunks, membership.level, values)?;
        Ok(Self {
            state,
            index: header.index,
            term: header.term,
            membership: Arc::new(membership),
            conf_state: Arc::new(header.conf_state.clone()),
            windows,
            backlog: Backlog::default(),
            blocked: None,
            supplied: Vec::new(),
        })
    }

    /// The entry at which the last [`Applier::apply`] stopped, if it did.
    #[must_use]
    pub const fn blocked(&self) -> Option<&Blocked> {
        self.blocked.as_ref()
    }

    /// Its command.
    #[must_use]
    pub fn blocked_command(&self) -> Option<Command> {
        let ApplyKind::Command { command, .. } = &self.backlog.items.front()?.kind else { return None };
        Command::from_bytes(command)
    }

    /// The last entry that is applied or waits in the backlog.
    #[must_use]
    pub fn received(&self) -> Index {
        self.backlog.items.back().map_or(self.index, |item| item.index.max(self.index))
    }

    /// The size of the commands that wait behind it.
    #[must_use]
    pub fn backlog_bytes(&self) -> u64 {
        let bytes = |item: &ApplyItem| {
            if let ApplyKind::Command { command, .. } = &item.kind { command.len() as u64 } else { 0 }
        };
        self.backlog.items.iter().map(bytes).sum()
    }

    /// Gives the blocked entry a value from another member.
    pub fn supply(&mut self, id: ValueId, value: Bytes) {
        self.supplied.push((id, value));
    }

    /// From now on, this entry is applied only as a later entry decides, even if its values can be read.
    pub fn hold(&mut self, index: Index) {
        self.backlog.held.insert(index);
    }

    /// Decides an entry without the log. No member may continue from the resulting state.
    pub fn decide(&mut self, loss: DeclareLoss) {
        self.backlog.decisions.insert(Index(loss.entry), Command::from(loss).encode_to_bytes());
    }

    /// Exchanges the waiting entries, to carry them over to the applier of an installed snapshot.
    pub fn replace_backlog(&mut self, backlog: Backlog) -> Backlog {
        std::mem::replace(&mut self.backlog, backlog)
    }

    /// A view of the present state, in O(1).
    pub fn view(&self) -> S::View {
        self.state.view()
    }

    /// See [`StateMachine::tidy`].
    pub fn tidy(&mut self) -> bool {
        self.state.tidy()
    }

    /// See [`StateMachine::keep_events`].
    pub fn keep_events(&mut self, is_watched: bool) {
        self.state.keep_events(is_watched);
    }

    /// See [`StateMachine::take_events`].
    pub fn take_events(&mut self) -> Vec<S::Event> {
        self.state.take_events()
    }

    /// Everything up to this index is applied.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.index
    }

    /// The term of the last applied entry.
    #[must_use]
    pub fn applied_term(&self) -> Term {
        self.term
    }

    /// The header of a snapshot of the present state; its chunks come from [`Applier::view`].
    #[must_use]
    pub fn header(&self) -> SnapshotHeader {
        let windows =
            if mutant!(WindowsNotInSnapshot) { Windows::default().encode() } else { self.windows() };
        SnapshotHeader {
            cluster: self.membership.cluster,
            index: self.index,
            term: self.term,
            conf_state: (*self.conf_state).clone(),
            membership: self.membership.encode(),
            windows,
        }
    }

    /// Which proposals were applied, encoded as a snapshot carries it.
    #[must_use]
    pub fn windows(&self) -> Bytes {
        self.windows.encode()
    }
}

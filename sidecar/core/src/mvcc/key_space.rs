//! The state machine itself: which command goes where, and what it answers.

use std::sync::Arc;

use bytes::Bytes;
use outrigger_mutants::mutant;

use super::apply::reading::Reading;
use super::apply::txn::{Path, check_put, check_txn, do_delete, do_put, do_txn};
use super::apply::write::Writer;
use super::commands::check::validate_within;
use super::commands::command::{Command, KvOp, LeaseRevoke};
use super::commands::loss_command::DeclareLoss;
use super::digest;
use super::history::compaction::Sweeper;
use super::read::answer::{Answer, OpAnswer};
use super::read::event::Event;
use super::response::KvRefusal;
use super::snapshot;
use super::state::row::Mark;
use super::state::view::View;
use super::values::spill::Spill;
use crate::auth::Principal;
use crate::lease::{Grant, Lease, LeaseChange};
use crate::level::Level;
use crate::state_machine::{ChunkSource, RestoreError, StateMachine, Supplied};
use crate::types::{Index, LeaseId, Term};
use crate::values::{NoCopy, Unreadable, ValueId, Values};

/// Writes that each command sweeps besides its own work. More would delay every put of a batch after a compaction.
const SWEEP_PER_COMMAND: usize = 8;
/// Further writes that a command sweeps for each of its own, so that the sweep always catches up.
const SWEEP_PER_WRITE: usize = 2;
/// Writes that a compaction itself sweeps, in about 10 ms: enough to finish the usual compaction of an idle store at once.
const SWEEP_PER_COMPACTION: usize = 4096;
/// Keys that one entry deletes with the leases that it ends, in about 10 ms; a lease alone may have more.
const MAX_EXPIRED_KEYS: usize = 4096;
/// Writes that one idle step sweeps, in about 0.5 ms, for which a put may have to wait.
const SWEEP_WHEN_IDLE: usize = 256;

/// The built-in state machine.
#[derive(Debug, Default)]
pub struct KeySpace {
    state: View,
    /// The entry of the last command: a lease is known by the entry that granted it.
    pub(super) index: Index,
    /// That entry's term.
    term: Term,
    sweeper: Sweeper,
    spill: Spill,
    /// What was written since the owner took the events last; `None` while nobody watches.
    events: Option<Vec<Event>>,
    /// What became of leases since the owner took the changes last.
    lease_changes: Vec<LeaseChange>,
    /// See [`KeySpace::assume`].
    assumed: Option<Vec<bool>>,
}

impl KeySpace {
    /// Gives the next command that is decided by checksum the results of its orderings of unreadable values.
    pub(crate) fn assume(&mut self, results: Vec<bool>) {
        self.assumed = Some(results);
    }

    /// Applies a command that is decoded already.
    pub fn apply_command(&mut self, command: &Command) -> Answer {
        self.apply_reading(command, &mut Reading::Local(&[]))
    }

    fn apply_reading(&mut self, command: &Command, reading: &mut Reading<'_>) -> Answer {
        let first_new = Mark::start_of(self.state.revision + 1);
        let writes_before = self.state.log.len();
        let result = validate_within(command, usize::MAX).and_then(|()| match &command.op {
            Some(op) => self.authorize(command.principal.as_ref(), op).and_then(|()| self.run(op, reading)),
            None => Err(KvRefusal::UnknownCommand),
        });
        self.keep_events_since(first_new);
        let is_compaction = matches!(command.op, Some(KvOp::Compact(_) | KvOp::AutoCompact(_)));
        let writes = self.state.log.len().saturating_sub(writes_before);
        self.sweep(if is_compaction {
            SWEEP_PER_COMPACTION
        } else {
            SWEEP_PER_COMMAND + writes * SWEEP_PER_WRITE
        });
        Answer { revision: self.state.revision, result }
    }

    /// Drops up to `budget` rows that a compaction has left behind, about 2 µs each, moves as many values to files, and says whether more remain.
    ///
    /// Each command does this, too; the owner may call it at any time.
    pub fn sweep(&mut self, budget: usize) -> bool {
        self.sweeper.sweep(&mut self.state, budget);
        self.spill.step(&mut self.state, budget);
        let has_commands = self.state.app_log.sweep(budget);
        self.sweeper.has_work() || self.spill.has_work() || has_commands
    }

    /// Keeps the events of the writes from this one on, if somebody watches.
    ///
    /// This comes before the sweep, which may drop what a compaction in the same batch has left behind.
    fn keep_events_since(&mut self, first_new: Mark) {
        if let Some(events) = &mut self.events {
            events.extend(self.state.log_from(first_new).map(|row| Event::of(&self.state, row)));
        }
    }

    /// The proposing member has checked the command too, but permissions may have changed since.
    fn authorize(&self, who: Option<&Principal>, op: &KvOp) -> Result<(), KvRefusal> {
        if (mutant!(PermissionNotRechecked) && who.is_some()) || (mutant!(AnonymousTrusted) && who.is_none())
        {
            return Ok(());
        }
        Ok(self.state.authorize(who, op)?)
    }

    pub(super) fn run(&mut self, op: &KvOp, reading: &mut Reading<'_>) -> Result<OpAnswer, KvRefusal> {
        let state = &mut self.state;
        state.alarms.permit(op)?;
        match op {
            KvOp::Put(put) => {
                check_put(state, put, reading)?;
                Ok(do_put(&mut Writer::new(state, &mut self.spill), put))
            }
            KvOp::DeleteRange(delete) => Ok(do_delete(&mut Writer::new(state, &mut self.spill), delete)),
            KvOp::Txn(txn) => {
                let path = Path::decide(state, txn, reading)?;
                check_txn(state, txn, &path, reading)?;
                Ok(do_txn(&mut Writer::new(state, &mut self.spill), txn, &path))
            }
            KvOp::Compact(compact) => {
                state.compact(compact.revision)?;
                self.sweeper.restart();
                Ok(OpAnswer::Done)
            }
            KvOp::AutoCompact(compact) => {
                state.auto_compact(compact)?;
                self.sweeper.restart();
                Ok(OpAnswer::Done)
            }
            KvOp::LeaseGrant(grant) => {
                let lease =
                    Lease { id: LeaseId(grant.id), ttl_seconds: grant.ttl_seconds, granted_at: self.index };
                if !state.leases.grant(lease) {
                    return Err(KvRefusal::LeaseExists);
                }
                self.lease_changes.push(LeaseChange::Granted(lease));
                Ok(OpAnswer::Done)
            }
            KvOp::LeaseRevoke(revoke) => {
                if self.end(LeaseId(revoke.id), LeaseChange::Revoked) {
                    Ok(OpAnswer::Done)
                } else {
                    Err(KvRefusal::LeaseNotFound)
                }
            }
            KvOp::SetAlarm(change) => state.alarms.set(change).map(|()| OpAnswer::Done),
            KvOp::AppCommand(command) => command.apply(self.term, &mut state.app_log).map(OpAnswer::Accepted),
            KvOp::AppBatch(batch) => batch.apply(self.term, &mut state.app_log).map(OpAnswer::Accepted),
            KvOp::RememberKeys(records) => {
                let mut keys = state.app_log.keys().clone();
                keys.remember(records);
                state.app_log.set_keys(keys);
                Ok(OpAnswer::Done)
            }
            KvOp::Amend(amend) => amend.apply(state, &mut self.spill, self.index).map(|()| OpAnswer::Done),
            KvOp::SkipApp(step) => step.apply(&mut state.app_log).map(|()| OpAnswer::Done),
            KvOp::DeclareLoss(loss) => {
                state.declare(loss);
                Ok(OpAnswer::Done)
            }
            KvOp::SetAppLimit(limit) => {
                state.app_log.set_limit(limit.bytes);
                Ok(OpAnswer::Done)
            }
            KvOp::SetAppVersion(set) => {
                set.apply(self.term, &mut state.app_log);
                Ok(OpAnswer::Done)
            }
            KvOp::SaveApp(step) => step.apply(&mut state.app_log).map(|()| OpAnswer::Done),
            KvOp::Auth(auth) => {
                Arc::make_mut(&mut state.auth).apply(auth.op.as_ref().ok_or(KvRefusal::UnknownCommand)?)?;
                Ok(OpAnswer::Done)
            }
        }
    }

    /// Fails a command for a lost value. The loss counts from here on, so the commands behind it need no decision of their own.
    fn fail(&mut self, command: &Command, loss: &DeclareLoss) -> Answer {
        // The level may have risen only after this entry, and a snapshot of a lower level cannot hold a loss.
        if self.state.level >= Level::THIRD {
            self.state.declare(loss);
        }
        match loss.lost.first().and_then(|version| self.state.row(&version.key)) {
            Some(row) => {
                Answer { revision: self.state.revision, result: Err(row.unreadable(NoCopy::Lost).into()) }
            }
            None => self.apply_reading(command, &mut Reading::Failing),
        }
    }

    /// Ends a lease and deletes its keys in one revision; false if there is none.
    fn end(&mut self, id: LeaseId, why: fn(Grant) -> LeaseChange) -> bool {
        let Some(lease) = self.state.leases.revoke(id) else { return false };
        Writer::new(&mut self.state, &mut self.spill).delete_attached(id);
        self.lease_changes.push(why(lease.grant()));
        true
    }
}

impl StateMachine for KeySpace {
    type View = View;
    type Event = Event;
    type Answer = Answer;

    /// A command that does not decode is refused like one from a newer version: its entry is committed, so every
    /// member has the same bytes and gives the same answer.
    fn apply(&mut self, (index, term): (Index, Term), command: &[u8]) -> Answer {
        (self.index, self.term) = (index, term);
        match prost::Message::decode(command) {
            Ok(command) => self.apply_command(&command),
            Err(_) => Answer { revision: self.state.revision, result: Err(KvRefusal::UnknownCommand) },
        }
    }

    fn try_apply(
        &mut self,
        at: (Index, Term),
        command: &[u8],
        supplied: &Supplied,
        decision: Option<&[u8]>,
    ) -> Result<Answer, ValueId> {
        let Some(decoded) = Command::from_bytes(command) else { return Ok(self.apply(at, command)) };
        (self.index, self.term) = at;
        let answer = match decision.and_then(DeclareLoss::of) {
            None => self.apply_reading(&decoded, &mut Reading::Local(supplied)),
            Some(loss) if loss.by_checksum => {
                let assumed = self.assumed.take();
                self.apply_reading(
                    &decoded,
                    &mut assumed.as_deref().map_or(Reading::ByChecksum, Reading::Assuming),
                )
            }
            Some(loss) => self.fail(&decoded, &loss),
        };
        match answer.result {
            Err(KvRefusal::Unreadable(Unreadable { id, cause: NoCopy::NotNow })) => Err(*id),
            Ok(_) | Err(_) => Ok(answer),
        }
    }

    fn set_level(&mut self, level: Level) {
        self.state.level = level;
    }

    /// Each lease that has keys gets a revision of its own. What would delete more than `MAX_EXPIRED_KEYS` keys together
    /// is left, which all members decide alike. So are all leases while the data is said to be corrupt.
    fn expire(&mut self, grants: &[Grant]) {
        if self.state.alarms.permit(&KvOp::LeaseRevoke(LeaseRevoke::default())).is_err() {
            return;
        }
        let first_new = Mark::start_of(self.state.revision + 1);
        let mut keys = 0;
        for grant in grants {
            if self.state.leases.get(grant.id).is_none_or(|lease| lease.grant() != *grant) {
                continue;
            }
            keys += self.state.leases.keys(grant.id).take(MAX_EXPIRED_KEYS).count();
            if keys > MAX_EXPIRED_KEYS {
                break;
            }
            self.end(grant.id, LeaseChange::Expired);
        }
        self.keep_events_since(first_new);
        self.sweep(SWEEP_PER_COMMAND);
    }

    fn take_lease_changes(&mut self) -> Vec<LeaseChange> {
        std::mem::take(&mut self.lease_changes)
    }

    fn view(&self) -> View {
        self.state.clone()
    }

    fn tidy(&mut self) -> bool {
        self.sweep(SWEEP_WHEN_IDLE)
    }

    fn keep_events(&mut self, is_watched: bool) {
        self.events = is_watched.then(Vec::new);
    }

    fn take_events(&mut self) -> Vec<Event> {
        self.events.take().unwrap_or_default()
    }

    fn snapshot_chunks(view: &View) -> Box<dyn Iterator<Item = Bytes> + Send + '_> {
        Box::new(view.chunks_referring(|_, _| false).map_while(Result::ok))
    }

    fn restore(chunks: ChunkSource<'_>) -> Result<Self, RestoreError> {
        Self::restore_with(chunks, Level::OLDEST, Values::default())
    }

    fn restore_with(chunks: ChunkSource<'_>, level: Level, values: Values) -> Result<Self, RestoreError> {
        let mut spill = Spill::new(values.store);
        let state = snapshot::restore(chunks, &values.files, &mut spill)?;
        // Nothing is left to sweep: a snapshot carries only what can still be read.
        Ok(Self { state: View { level, ..state }, spill, ..Self::default() })
    }

    fn digest(view: &View) -> u64 {
        digest::digest(view)
    }
}

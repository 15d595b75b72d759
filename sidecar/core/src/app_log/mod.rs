//! The log of an application's own commands: what an application's state machine, in a process of its own, is fed from.
//!
//! To apply a command is to keep it. The application of each member gets the commands later, in their order and at its own pace, so consensus
//! never waits for it. Their numbers begin at 1 and have no gaps; they belong to the state, not to raft's log, and a cluster that begins with a
//! snapshot counts on.
//!
//! So that the log does not grow for ever, one of the applications saves its state into it, in pieces. The commands before a saved state are then
//! dropped, and whoever lacks them begins with that state.

mod admission;
mod commands;
mod keys;
mod results;
mod saved;
mod skip;
mod versions;

use std::sync::Arc;

use bytes::Bytes;
use outrigger_mutants::mutant;

pub use self::admission::{MAX_RESERVE_BYTES, ReserveUse};
pub(crate) use self::admission::{Proposal, Rejected};
use self::commands::{Commands, Kept};
pub(crate) use self::keys::KeyRejected;
pub use self::keys::{KeyRecords, KeyUse, Keys, MAX_KEY_BYTES, MAX_NEWER_KEYS, UsedKey};
pub use self::results::{KeyResult, KeyResults};
pub use self::saved::AppSnapshot;
pub(crate) use self::skip::Blocked;
pub use self::skip::{Hold, SkipRefusal};
pub use self::versions::Versions;
use crate::types::{MemberId, Term};

/// What a command costs beside its bytes.
pub const COMMAND_BYTES: u64 = 128;
/// The most that the commands of a cluster may be allowed to cost, and as much again the application's state.
pub const MAX_LIMIT_BYTES: u64 = 256 << 20;

/// A place among the commands. Two states of one cluster that stand at the same position have the same history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The number of the last command; 0 before the first.
    pub number: u64,
    /// The term of its entry.
    pub term: Term,
}

/// The call that waits for a command's result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Caller {
    /// The member at which it waits.
    pub member: MemberId,
    /// Its number there.
    pub call: u64,
}

/// The time and the random seed of a command, which are the same on every member. Both are 0 in a command that was stored without them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// Milliseconds since the Unix epoch.
    pub time_millis: u64,
    /// Drawn by the member that proposed the command.
    pub seed: u64,
}

/// An applied command. Cloning shares its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// Its place.
    pub at: Position,
    /// Who waits for its result.
    pub caller: Caller,
    /// The application's bytes.
    pub command: Bytes,
    /// Its time is never earlier than that of the command before it.
    pub stamp: Stamp,
    /// Applications do not apply it: an administrator skipped it, or it is a rise of the version.
    pub skipped: bool,
}

impl Applied {
    /// The bytes that applications get: none for a skipped command.
    #[must_use]
    pub fn delivered(&self) -> Bytes {
        if self.skipped { Bytes::new() } else { self.command.clone() }
    }
}

impl From<Bytes> for Applied {
    fn from(command: Bytes) -> Self {
        Self { command, ..Self::default() }
    }
}

/// Why a step of saving the application's state is not done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaveRefusal {
    /// Another save was faster, or has taken over.
    #[error("another save of the application's state is in progress or complete")]
    Replaced,
    /// The state has more bytes than its limit.
    #[error("the application's state exceeds its size limit")]
    TooLarge,
}

/// How far a save has come; all zeros while there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SaveProgress {
    /// The save's number.
    pub save: u64,
    /// How many pieces it has.
    pub pieces: u64,
}

/// The commands that are kept, and the application's saved state. Cloning is O(1), and a clone never changes.
#[derive(Clone, Debug, Default)]
pub struct AppLog {
    /// Those up to `before` are dropped, though some may not be swept yet.
    commands: Commands,
    before: Position,
    last: Position,
    /// What the commands up to `before` have cost.
    dropped_bytes: u64,
    /// What the commands up to `last` have cost.
    end_bytes: u64,
    limit_bytes: u64,
    snapshot: Option<Arc<AppSnapshot>>,
    saving: Option<Arc<AppSnapshot>>,
    /// The time of the last command, which may be dropped.
    time_millis: u64,
    hold: Option<Hold>,
    blocked: Vec<Blocked>,
    is_stamped: bool,
    versions: Versions,
    keys: Arc<Keys>,
}

impl AppLog {
    /// The log of a new cluster that begins with what another one had: the application's state, and the commands after it. All count as its first
    /// term's. The times of the commands must not decrease.
    #[must_use]
    pub fn restored(snapshot: Option<AppSnapshot>, commands: impl IntoIterator<Item: Into<Applied>>) -> Self {
        let term = Term(1);
        let mut log = Self::default();
        if let Some(mut snapshot) = snapshot {
            snapshot.at.term = term;
            log.restore(snapshot.at, Some(snapshot), None);
        }
        for (number, command) in (log.last.number + 1..).zip(commands) {
            log.keep(Applied { at: Position { number, term }, ..command.into() });
        }
        log
    }

    /// The restored log, with the time of its last command, which may be in the saved state.
    #[must_use]
    pub fn with_time(mut self, time_millis: u64) -> Self {
        self.restore_time(time_millis);
        self
    }

    /// The time of the last command, in milliseconds since the Unix epoch; 0 if no command had one.
    #[must_use]
    pub const fn time_millis(&self) -> u64 {
        self.time_millis
    }

    /// Whether the log has ever had a stamp, a hold or a skipped command. Until then, its time is not stored.
    #[must_use]
    pub const fn is_stamped(&self) -> bool {
        self.is_stamped
    }

    /// The idempotency keys.
    #[must_use]
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Replaces the idempotency keys.
    pub fn set_keys(&mut self, keys: Keys) {
        // Every format that has keys also has the time.
        self.is_stamped |= !keys.is_empty();
        self.keys = Arc::new(keys);
    }

    /// Where the last command stands.
    #[must_use]
    pub const fn last(&self) -> Position {
        self.last
    }

    /// The last command that is dropped: those after it are there.
    #[must_use]
    pub const fn before(&self) -> Position {
        self.before
    }

    /// What the commands cost, in bytes.
    #[must_use]
    pub const fn size_bytes(&self) -> u64 {
        self.end_bytes - self.dropped_bytes
    }

    /// What the commands cost with the saved state, the one that is being saved, and the blocked commands.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        let states = self.snapshot.iter().chain(&self.saving);
        let blocked = self.blocked.iter().map(|blocked| cost_bytes(&blocked.command));
        self.size_bytes() + states.map(|state| state.size_bytes()).chain(blocked).sum::<u64>()
    }

    /// What the commands after this one cost.
    #[must_use]
    pub fn bytes_after(&self, number: u64) -> u64 {
        let first = self.kept_after(number).next();
        first.map_or(0, |first| self.end_bytes - first.end_bytes + cost_bytes(&first.applied.command))
    }

    /// What the commands may cost, and as much again the application's state; 0 until the leader has set it.
    #[must_use]
    pub const fn limit_bytes(&self) -> u64 {
        self.limit_bytes
    }

    /// The application's newest saved state.
    #[must_use]
    pub const fn snapshot(&self) -> Option<&Arc<AppSnapshot>> {
        self.snapshot.as_ref()
    }

    /// The state that is being saved.
    #[must_use]
    pub const fn saving(&self) -> Option<&Arc<AppSnapshot>> {
        self.saving.as_ref()
    }

    /// How far the state that is being saved has come.
    #[must_use]
    pub fn progress(&self) -> SaveProgress {
        self.saving.as_ref().map_or_else(SaveProgress::default, |saving| SaveProgress {
            save: saving.save,
            pieces: saving.pieces().len() as u64,
        })
    }

    /// Whether the other log, a former or later one of the same cluster, differs in anything, also in dropped commands that it still has in memory.
    #[must_use]
    pub fn differs(&self, other: &Self) -> bool {
        let known = |log: &Self| {
            let saved = log.snapshot.as_ref().map(|snapshot| snapshot.save);
            let first = log.first_in_memory();
            let last_skip = log.blocked.last().map(|blocked| blocked.id);
            (log.last, log.before, first, log.limit_bytes, saved, log.progress(), log.hold, last_skip)
        };
        let has_same_keys =
            Arc::ptr_eq(&self.keys, &other.keys) || (self.keys.is_unused() && other.keys.is_unused());
        known(self) != known(other) || self.versions != other.versions || !has_same_keys
    }

    fn kept_after(&self, number: u64) -> impl Iterator<Item = &Kept> + Send + '_ {
        let after = number.max(self.before.number);
        self.commands.iter_from(move |kept| kept.applied.at.number <= after)
    }

    /// The commands after the one of this number, in order; those that are dropped are left out.
    pub fn after(&self, number: u64) -> impl Iterator<Item = &Applied> + Send + '_ {
        self.kept_after(number).map(|kept| &kept.applied)
    }

    /// Whether the commands after this position are there, and those up to it are of this history.
    #[must_use]
    pub fn has(&self, position: Position) -> bool {
        position == self.before || self.command(position.number).is_some_and(|command| command.at == position)
    }

    /// The command with this number, unless it is dropped.
    #[must_use]
    pub fn command(&self, number: u64) -> Option<&Applied> {
        self.after(number.checked_sub(1)?).next().filter(|command| command.at.number == number)
    }

    /// Sets what the commands may cost. With a lower limit those go that are in the saved state; the others stay.
    pub(crate) fn set_limit(&mut self, bytes: u64) {
        self.limit_bytes = bytes;
        self.free_half();
    }

    /// Keeps a command; false if it does not follow the last one.
    pub(crate) fn keep(&mut self, applied: Applied) -> bool {
        let follows = applied.at.number == self.last.number + 1
            && applied.at.term >= self.last.term
            && applied.stamp.time_millis >= self.time_millis;
        if follows {
            self.time_millis = applied.stamp.time_millis;
            self.is_stamped |= applied.stamp != Stamp::default() || applied.skipped;
            self.last = applied.at;
            self.end_bytes += cost_bytes(&applied.command);
            self.commands.push(Kept { applied, end_bytes: self.end_bytes });
        }
        follows
    }

    /// Begins a log whose first commands are dropped, as a snapshot has it.
    pub(crate) fn restore(
        &mut self,
        before: Position,
        snapshot: Option<AppSnapshot>,
        saving: Option<AppSnapshot>,
    ) {
        (self.before, self.last) = (before, before);
        (self.snapshot, self.saving) = (snapshot.map(Arc::new), saving.map(Arc::new));
    }

    /// Takes the time of the last command from a snapshot or a backup.
    pub(crate) fn restore_time(&mut self, time_millis: u64) {
        (self.time_millis, self.is_stamped) = (self.time_millis.max(time_millis), true);
    }

    /// Adds bytes of a snapshot to the state that is saved, or to the one that is being saved; false if there is none.
    pub(crate) fn restore_piece(&mut self, is_saved: bool, piece: Bytes) -> bool {
        let state = if is_saved { &mut self.snapshot } else { &mut self.saving };
        state.as_mut().map(|state| Arc::make_mut(state).push(piece)).is_some()
    }

    /// Begins to save the application's state as it stood after this command. Who saves has seen another save so far and no further: that one
    /// stands still, and is given up.
    pub(crate) fn begin_save(
        &mut self,
        save: u64,
        number: u64,
        seen: SaveProgress,
    ) -> Result<(), SaveRefusal> {
        if self.progress().save == save {
            return Ok(());
        }
        let is_newer = self.snapshot.as_ref().is_none_or(|saved| saved.at.number < number);
        let stands_still = self.progress() == seen || mutant!(AppTakeoverUnchecked);
        let is_held = self.hold.is_some_and(|hold| hold.number <= number);
        let at =
            self.command(number).filter(|_| is_newer && stands_still && !is_held).map(|command| command.at);
        self.saving = Some(Arc::new(AppSnapshot::begin(at.ok_or(SaveRefusal::Replaced)?, save)));
        Ok(())
    }

    /// Adds the next piece of the state that is being saved; one that is there already is left alone.
    pub(crate) fn save_piece(&mut self, at: SaveProgress, piece: &[u8]) -> Result<(), SaveRefusal> {
        let limit = self.limit_bytes;
        let saving = self.saving.as_mut().filter(|saving| saving.save == at.save || mutant!(AppSavesMixed));
        let saving = saving.ok_or(SaveRefusal::Replaced)?;
        let pieces = saving.pieces().len() as u64;
        if pieces > at.pieces && !mutant!(AppPieceTwice) {
            return Ok(());
        }
        if pieces < at.pieces && !mutant!(AppPieceSkipped) {
            return Err(SaveRefusal::Replaced);
        }
        if saving.size_bytes() + piece.len() as u64 > limit {
            return Err(SaveRefusal::TooLarge);
        }
        Arc::make_mut(saving).push(Bytes::copy_from_slice(piece));
        Ok(())
    }

    /// The state is saved with all of its pieces. The commands up to the former saved state are dropped, because whoever has just begun with that
    /// one goes on by the commands after it; and of the others those that are not needed any more, until half of the space is free.
    pub(crate) fn end_save(&mut self, at: SaveProgress) -> Result<(), SaveRefusal> {
        if self.snapshot.as_ref().is_some_and(|saved| saved.save == at.save) {
            return Ok(());
        }
        let SaveProgress { save, pieces } = self.progress();
        if save != at.save || (pieces != at.pieces && !mutant!(AppSaveIncomplete)) {
            return Err(SaveRefusal::Replaced);
        }
        let Some(saved) = self.saving.take() else { return Err(SaveRefusal::Replaced) };
        if mutant!(AppDroppedEarly) {
            self.drop_up_to(saved.at.number);
        }
        let former = self.snapshot.replace(saved).map_or(0, |former| former.at.number);
        self.drop_up_to(former);
        self.free_half();
        Ok(())
    }

    /// Drops commands that are in the saved state, until half of the space is free.
    fn free_half(&mut self) {
        let too_many = self.end_bytes.saturating_sub(self.limit_bytes / 2);
        if let Some(newest) = self.snapshot.as_ref().map(|saved| saved.at.number)
            && too_many > self.dropped_bytes
        {
            let last = self.commands.iter_from(|kept| kept.end_bytes < too_many).next();
            self.drop_up_to(last.map_or(newest, |kept| kept.applied.at.number.min(newest)));
        }
    }

    fn drop_up_to(&mut self, number: u64) {
        let last = self.kept_after(number.saturating_sub(1)).next();
        if let Some(last) = last.filter(|last| last.applied.at.number == number) {
            (self.before, self.dropped_bytes) = (last.applied.at, last.end_bytes);
        }
    }

    /// Frees up to `budget` of the dropped commands, and says whether more remain.
    pub(crate) fn sweep(&mut self, budget: usize) -> bool {
        let dropped = self.before.number.saturating_add(1).saturating_sub(self.first_in_memory());
        let dropped = usize::try_from(dropped).unwrap_or(usize::MAX);
        self.commands.remove_oldest(dropped.min(budget));
        dropped > budget
    }

    /// Every log entry causes a sweep, so this avoids a search: the numbers have no gaps.
    fn first_in_memory(&self) -> u64 {
        self.last.number.saturating_sub(self.commands.len() as u64).saturating_add(1)
    }
}

const fn cost_bytes(command: &[u8]) -> u64 {
    command.len() as u64 + COMMAND_BYTES
}

#[cfg(test)]
mod tests;

//! What the log carries for an application's own state machine ([`crate::app_log`]).

use bytes::Bytes;
use outrigger_mutants::mutant;

use crate::app_log::{
    AppLog, Caller, Hold, KeyRejected, KeyUse, Position, Proposal, Rejected, ReserveUse, SaveProgress, Stamp,
};
use crate::mvcc::response::KvRefusal;
use crate::types::{MemberId, Term};

/// A command of an application's own state machine.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct AppCommand {
    /// The application's bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub command: Bytes,
    /// The member at which a caller waits for the result.
    #[prost(fixed64, tag = "2")]
    pub member: u64,
    /// The call's number there.
    #[prost(fixed64, tag = "3")]
    pub call: u64,
    /// When it was proposed, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub time_millis: u64,
    /// A random number for the application.
    #[prost(fixed64, tag = "5")]
    pub seed: u64,
    /// How far it may go beyond the limit.
    #[prost(enumeration = "ReserveUse", tag = "6")]
    pub reserve: i32,
    /// Its idempotency key. It needs feature level 4.
    #[prost(message, optional, boxed, tag = "7")]
    pub key: Option<Box<KeyUse>>,
}

/// Commands that share a log entry.
///
/// Either all get consecutive numbers, and the response has the last one's position, or none is accepted.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct AppBatch {
    /// The commands, in order.
    #[prost(message, repeated, tag = "1")]
    pub commands: Vec<AppCommand>,
}

/// A step of skipping a command.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct SkipApp {
    /// The id of the hold.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// What is done; `None` only if a newer version wrote a step that this version does not know.
    #[prost(oneof = "SkipStep", tags = "2, 3, 4")]
    pub step: Option<SkipStep>,
}

/// What one step of a skip does.
#[derive(Clone, PartialEq, Eq, ::prost::Oneof)]
pub enum SkipStep {
    /// Holds the command with this number.
    #[prost(uint64, tag = "2")]
    Hold(u64),
    /// Skips the held command at this time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    Skip(u64),
    /// Ends the hold without a skip. The value is unused.
    #[prost(bool, tag = "4")]
    Release(bool),
}

/// Sets what the commands of the application may cost; the leader proposes it.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct SetAppLimit {
    /// In bytes.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
}

/// Sets the application's version.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct SetAppVersion {
    /// The version never falls.
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// It is the choice of the first replica, and counts only while the log is unused.
    #[prost(bool, tag = "2")]
    pub is_initial: bool,
}

/// A step of saving the application's state, so that the commands before it can be dropped. A step that is proposed twice is done once.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct SaveApp {
    /// The save's number, which whoever saves has drawn at random.
    #[prost(fixed64, tag = "1")]
    pub save: u64,
    /// What is done; `None` only if a newer version wrote a step that this version does not know.
    #[prost(oneof = "SaveStep", tags = "2, 3, 4")]
    pub step: Option<SaveStep>,
}

/// What one step of a save does.
#[derive(Clone, PartialEq, Eq, ::prost::Oneof)]
pub enum SaveStep {
    /// Begins.
    #[prost(message, tag = "2")]
    Begin(SaveBegin),
    /// Adds bytes.
    #[prost(message, tag = "3")]
    Piece(SavePiece),
    /// The state is whole, with so many pieces.
    #[prost(uint64, tag = "4")]
    End(u64),
}

/// Begins a save, in place of one that stands still.
#[derive(Clone, Copy, PartialEq, Eq, ::prost::Message)]
pub struct SaveBegin {
    /// The last command that is in the state.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The save that was under way when this one was decided on; 0 if none was.
    #[prost(fixed64, tag = "2")]
    pub seen_save: u64,
    /// How many pieces it had.
    #[prost(uint64, tag = "3")]
    pub seen_pieces: u64,
}

/// The next bytes of the state.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct SavePiece {
    /// How many pieces came before.
    #[prost(uint64, tag = "1")]
    pub place: u64,
    /// The bytes.
    #[prost(bytes = "bytes", tag = "2")]
    pub data: Bytes,
}

const fn refusal(rejected: Rejected) -> KvRefusal {
    match rejected {
        Rejected::Full => KvRefusal::AppLogFull,
        Rejected::Blocked => KvRefusal::AppCommandSkipped,
    }
}

/// Records the keys of the commands, if `accept` accepts them. If one key is rejected, no command is accepted.
fn with_keys(
    log: &mut AppLog,
    commands: &[AppCommand],
    accept: impl FnOnce(&mut AppLog) -> Result<Position, Rejected>,
) -> Result<Position, KvRefusal> {
    if commands.iter().all(|command| command.key.is_none()) {
        return accept(log).map_err(refusal);
    }
    let mut keys = log.keys().clone();
    for (number, command) in (log.last().number + 1..).zip(commands) {
        if let Some(used) = &command.key {
            keys.record(used, number).map_err(|KeyRejected| KvRefusal::AppKeyRejected)?;
        }
    }
    let accepted = accept(log).map_err(refusal);
    if accepted.is_ok() || mutant!(KeyOfRefusedCommandKept) {
        log.set_keys(keys);
    }
    accepted
}

impl AppBatch {
    pub(in crate::mvcc) fn apply(&self, term: Term, log: &mut AppLog) -> Result<Position, KvRefusal> {
        // The sweep after each entry would not keep up with batches.
        log.sweep(4 * self.commands.len());
        with_keys(log, &self.commands, |log| {
            log.accept_all(term, self.commands.iter().map(AppCommand::proposal))
        })
    }
}

impl AppCommand {
    pub(in crate::mvcc) fn apply(&self, term: Term, log: &mut AppLog) -> Result<Position, KvRefusal> {
        with_keys(log, std::slice::from_ref(self), |log| log.accept(term, self.proposal()))
    }

    fn proposal(&self) -> Proposal<'_> {
        Proposal {
            command: &self.command,
            caller: Caller { member: MemberId(self.member), call: self.call },
            stamp: Stamp { time_millis: self.time_millis, seed: self.seed },
            reserve: self.reserve(),
        }
    }
}

impl SetAppVersion {
    pub(in crate::mvcc) fn apply(&self, term: Term, log: &mut AppLog) {
        if self.is_initial {
            log.start_at_version(self.version);
        } else {
            log.raise_version(term, self.version);
        }
    }
}

impl SkipApp {
    pub(in crate::mvcc) fn apply(&self, log: &mut AppLog) -> Result<(), KvRefusal> {
        match self.step {
            Some(SkipStep::Hold(number)) => log.begin_hold(Hold { id: self.id, number })?,
            Some(SkipStep::Skip(time_millis)) => log.skip(self.id, time_millis)?,
            Some(SkipStep::Release(_)) => log.release(self.id),
            None => return Err(KvRefusal::UnknownCommand),
        }
        Ok(())
    }
}

impl SaveApp {
    pub(in crate::mvcc) fn apply(&self, log: &mut AppLog) -> Result<(), KvRefusal> {
        let at = |pieces| SaveProgress { save: self.save, pieces };
        match &self.step {
            Some(SaveStep::Begin(SaveBegin { number, seen_save, seen_pieces })) => {
                let seen = SaveProgress { save: *seen_save, pieces: *seen_pieces };
                log.begin_save(self.save, *number, seen)?;
            }
            Some(SaveStep::Piece(SavePiece { place, data })) => log.save_piece(at(*place), data)?,
            Some(SaveStep::End(pieces)) => log.end_save(at(*pieces))?,
            None => return Err(KvRefusal::UnknownCommand),
        }
        Ok(())
    }

    /// Whether the step takes space; the last one frees some.
    pub(in crate::mvcc) const fn grows(&self) -> bool {
        !matches!(self.step, Some(SaveStep::End(_)))
    }
}

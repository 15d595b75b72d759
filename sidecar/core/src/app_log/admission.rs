//! Which commands the log accepts, and with what timestamp.
//!
//! A state over its limit cannot be saved, so no command is dropped and the log fills up. The reserve leaves room for the commands that shrink the state.

use bytes::Bytes;
use outrigger_mutants::mutant;

use super::{AppLog, Applied, Caller, Position, Stamp, cost_bytes};
use crate::types::Term;

/// The size of the reserve, unless half of the limit is less.
pub const MAX_RESERVE_BYTES: u64 = 4 << 20;

/// How much of the reserve a command may use. The numbers are stored in the WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ::prost::Enumeration)]
#[repr(i32)]
pub enum ReserveUse {
    /// The command must fit within the limit.
    Nothing = 0,
    /// For a small command that might shrink the state.
    FirstHalf = 1,
    /// For a command whose proposer says that it shrinks the state.
    All = 2,
}

/// A committed command before it has a number.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Proposal<'a> {
    pub(crate) command: &'a [u8],
    pub(crate) caller: Caller,
    /// As the proposing member set it; the time may be earlier than the last command's.
    pub(crate) stamp: Stamp,
    pub(crate) reserve: ReserveUse,
}

/// Why the log does not accept a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejected {
    Full,
    /// It is a copy of a recently skipped command.
    Blocked,
}

impl AppLog {
    /// What the commands may cost beyond [`AppLog::limit_bytes`].
    #[must_use]
    pub fn reserve_bytes(&self) -> u64 {
        (self.limit_bytes / 2).min(MAX_RESERVE_BYTES)
    }

    /// Whether this command may come next.
    #[must_use]
    pub fn has_room(&self, command: &[u8], reserve: ReserveUse) -> bool {
        self.fits(cost_bytes(command), reserve)
    }

    fn fits(&self, cost_bytes: u64, reserve: ReserveUse) -> bool {
        let extra = match reserve {
            ReserveUse::Nothing => 0,
            ReserveUse::FirstHalf => self.reserve_bytes() / 2,
            ReserveUse::All => self.reserve_bytes(),
        };
        self.size_bytes() + cost_bytes <= self.limit_bytes.saturating_add(extra)
    }

    /// Accepts all of these commands or none, and returns the position of the last.
    pub(crate) fn accept_all<'a>(
        &mut self,
        term: Term,
        mut proposals: impl Iterator<Item = Proposal<'a>> + Clone,
    ) -> Result<Position, Rejected> {
        let mut total_bytes = 0;
        for Proposal { command, stamp, reserve, caller: _ } in proposals.clone() {
            total_bytes += cost_bytes(command);
            if self.is_blocked(command, stamp.time_millis.max(self.time_millis)) {
                return Err(Rejected::Blocked);
            }
            if !self.fits(total_bytes, reserve) && !mutant!(AppBatchUnchecked) {
                return Err(Rejected::Full);
            }
        }
        proposals.try_fold(self.last, |_, proposal| self.accept(term, proposal))
    }

    /// Gives a command the next number, and a time that is not earlier than the last command's.
    pub(crate) fn accept(&mut self, term: Term, proposal: Proposal<'_>) -> Result<Position, Rejected> {
        let Proposal { command, caller, stamp, reserve } = proposal;
        let stamp = Stamp { time_millis: stamp.time_millis.max(self.time_millis), ..stamp };
        if self.is_blocked(command, stamp.time_millis) {
            return Err(Rejected::Blocked);
        }
        if !self.has_room(command, reserve) && !mutant!(AppLimitUnchecked) {
            return Err(Rejected::Full);
        }
        self.blocked.retain(|blocked| blocked.until_millis > stamp.time_millis);
        let at = Position { number: self.last.number + 1, term };
        // Copied: a part of a large buffer would keep all of it.
        let command = Bytes::copy_from_slice(command);
        self.keep(Applied { at, caller, command, stamp, skipped: false }).then_some(at).ok_or(Rejected::Full)
    }
}

#[cfg(test)]
mod tests;

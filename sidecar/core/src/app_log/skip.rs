//! Skips a command that no replica can apply.
//!
//! A skip is safe only if no replica has applied the command. So it takes two entries: a hold stops the delivery of the command on every member, and
//! the skip follows once every member has confirmed that its replica is still before it.

use std::sync::Arc;

use bytes::Bytes;

use super::{AppLog, Applied};

/// How long new copies of a skipped command are rejected, so that a client that still retries it cannot crash the replicas again.
const BLOCK_SECONDS: u64 = 600;
/// How many skipped commands are blocked at once; a further one replaces the oldest.
const MAX_BLOCKED: usize = 4;

/// While it stands, no member delivers this command or a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// A random number that ties the members' confirmations to this hold.
    pub id: u64,
    /// The command.
    pub number: u64,
}

/// A recently skipped command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Blocked {
    /// The id of its hold.
    pub(crate) id: u64,
    pub(crate) until_millis: u64,
    pub(crate) command: Bytes,
}

/// Why a command is not held or skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SkipRefusal {
    /// The number is 0, or after the last command.
    #[error("there is no command with this number: use the number that the status names")]
    NoSuchCommand,
    /// The command is in the saved state, or in the one that is being saved.
    #[error("a replica has applied the command and saved it: deploy a version that can apply it instead")]
    Saved,
    /// It was skipped before.
    #[error("the command is already skipped")]
    AlreadySkipped,
    /// Another command is held.
    #[error("another command is being skipped: try again when that has ended")]
    OtherHold,
    /// The hold was released or replaced.
    #[error("the hold on the command ended before the skip was committed: nothing was skipped, try again")]
    NotHeld,
}

impl AppLog {
    /// The hold that stands.
    #[must_use]
    pub const fn hold(&self) -> Option<Hold> {
        self.hold
    }

    /// Checks what the log knows; only the members know whether their replicas have applied the command.
    ///
    /// # Errors
    /// [`SkipRefusal`], if a hold on this command would be refused.
    pub fn check_skip(&self, number: u64) -> Result<(), SkipRefusal> {
        let command = self.command(number);
        if number == 0 || number > self.last.number {
            Err(SkipRefusal::NoSuchCommand)
        } else if command.is_some_and(|command| command.skipped) {
            Err(SkipRefusal::AlreadySkipped)
        } else if self.snapshot.iter().chain(&self.saving).any(|state| state.at.number >= number) {
            Err(SkipRefusal::Saved)
        } else if self.hold.is_some_and(|hold| hold.number != number) {
            Err(SkipRefusal::OtherHold)
        } else {
            Ok(())
        }
    }

    /// The numbers of the later commands with the same bytes, which a skip of this command covers too.
    #[must_use]
    pub fn copies(&self, number: u64) -> Vec<u64> {
        let Some(Applied { command, .. }) = self.command(number) else { return Vec::new() };
        let copies = self.after(number).filter(|later| !later.skipped && later.command == *command);
        copies.map(|copy| copy.at.number).collect()
    }

    /// Whether a command proposed at this time is rejected as a copy of a skipped one.
    #[must_use]
    pub fn is_blocked(&self, command: &[u8], time_millis: u64) -> bool {
        self.blocked.iter().any(|blocked| blocked.until_millis > time_millis && blocked.command == command)
    }

    /// The recently skipped commands, oldest first.
    pub(crate) fn blocked(&self) -> &[Blocked] {
        &self.blocked
    }

    /// Holds a command. An earlier hold on the same command is replaced.
    pub(crate) fn begin_hold(&mut self, hold: Hold) -> Result<(), SkipRefusal> {
        self.check_skip(hold.number)?;
        (self.hold, self.is_stamped) = (Some(hold), true);
        Ok(())
    }

    /// Ends the hold with this id, if it stands.
    pub(crate) fn release(&mut self, id: u64) {
        self.hold.take_if(|hold| hold.id == id);
    }

    /// Skips the held command and its copies, and ends the hold. Repeating a skip changes nothing.
    pub(crate) fn skip(&mut self, id: u64, time_millis: u64) -> Result<(), SkipRefusal> {
        if self.blocked.iter().any(|blocked| blocked.id == id) {
            return Ok(());
        }
        let Hold { number, .. } = self.hold.take_if(|hold| hold.id == id).ok_or(SkipRefusal::NotHeld)?;
        let command = self.command(number).ok_or(SkipRefusal::NoSuchCommand)?.command.clone();
        for number in std::iter::once(number).chain(self.copies(number)) {
            if let Some(kept) = self.commands.get_mut(number) {
                kept.applied.skipped = true;
            }
            Arc::make_mut(&mut self.keys).skip(number, &command);
        }
        let until_millis = time_millis.max(self.time_millis).saturating_add(BLOCK_SECONDS * 1000);
        self.block(Blocked { id, until_millis, command });
        Ok(())
    }

    /// Adds a recently skipped command.
    pub(crate) fn block(&mut self, blocked: Blocked) {
        if self.blocked.len() >= MAX_BLOCKED {
            self.blocked.remove(0);
        }
        self.blocked.push(blocked);
    }
}

#[cfg(test)]
mod tests;

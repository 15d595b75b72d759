//! The trait of a replicated state machine: the built-in key space, or (later) an application's own over a stream.
//!
//! A state machine applies every command; a refusal is deterministic, and a result like any other.

use bytes::Bytes;

use crate::lease::{Grant, LeaseChange};
use crate::level::Level;
use crate::types::{Index, Term};
use crate::values::{ValueId, Values};

/// Why a snapshot could not be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The bytes are not what this state machine writes.
    #[error("snapshot chunk {chunk} does not decode: {reason}")]
    Malformed {
        /// Counted from 0.
        chunk: usize,
        /// What did not fit.
        reason: String,
    },
    /// The source of the chunks failed.
    #[error("snapshot chunk {chunk} could not be read")]
    Source {
        /// Counted from 0.
        chunk: usize,
        /// The cause.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// Chunks of a snapshot as they come from disk, in order.
pub type ChunkSource<'a> =
    &'a mut dyn Iterator<Item = Result<Bytes, Box<dyn std::error::Error + Send + Sync>>>;

/// Values that were fetched for the entry that waits for them.
pub type Supplied = [(ValueId, Bytes)];

/// A deterministic state machine: equal commands in equal order give equal state and equal answers.
pub trait StateMachine: Sized + Send + 'static {
    /// An immutable view of the state, taken in O(1), that reads and snapshots use while applying goes on.
    type View: Clone + Send + Sync + 'static;
    /// The answer to an applied command.
    type Answer;
    /// A write, for whoever watches.
    type Event;

    /// Applies the command of the entry at this index, of this term. Never fails: a refusal is an answer.
    fn apply(&mut self, at: (Index, Term), command: &[u8]) -> Self::Answer;

    /// As [`StateMachine::apply`], for a member whose disk may be damaged. `decision` is the later command that decides this one.
    ///
    /// # Errors
    /// The value without which the outcome is unknown. The state is unchanged.
    fn try_apply(
        &mut self,
        at: (Index, Term),
        command: &[u8],
        _supplied: &Supplied,
        _decision: Option<&[u8]>,
    ) -> Result<Self::Answer, ValueId> {
        Ok(self.apply(at, command))
    }

    /// Sets the cluster's feature level, which applies to later commands and snapshots.
    fn set_level(&mut self, _level: Level) {}

    /// Ends those of these leases that still stand as they were granted; a state machine without leases has none to end.
    ///
    /// It may leave some for a later call, if ending all would take long.
    fn expire(&mut self, _grants: &[Grant]) {}

    /// What became of leases since the last call, in order.
    fn take_lease_changes(&mut self) -> Vec<LeaseChange> {
        Vec::new()
    }

    /// A view of the present state, in O(1).
    fn view(&self) -> Self::View;

    /// Does one short step of deferred work, such as dropping compacted history; `false` if nothing is left.
    ///
    /// Deferred work changes no answer, so nothing depends on when or whether this is called.
    fn tidy(&mut self) -> bool {
        false
    }

    /// Says before a batch whether its events are wanted; until then, and after [`StateMachine::take_events`], none are kept.
    fn keep_events(&mut self, _is_watched: bool) {}

    /// The events since [`StateMachine::keep_events`], in order.
    fn take_events(&mut self) -> Vec<Self::Event> {
        Vec::new()
    }

    /// The view's bytes in chunks of at most 256 KiB each, produced one at a time: the whole is never in memory.
    ///
    /// The chunks end early at a value that cannot be read, and [`StateMachine::restore`] then rejects them.
    fn snapshot_chunks(view: &Self::View) -> Box<dyn Iterator<Item = Bytes> + Send + '_>;

    /// Rebuilds the state from the chunks that [`StateMachine::snapshot_chunks`] gave.
    ///
    /// # Errors
    /// When a chunk does not decode, or its source fails.
    fn restore(chunks: ChunkSource<'_>) -> Result<Self, RestoreError>;

    /// As [`StateMachine::restore`], at the snapshot's feature level and with the member's value files.
    ///
    /// # Errors
    /// As [`StateMachine::restore`].
    fn restore_with(chunks: ChunkSource<'_>, level: Level, _values: Values) -> Result<Self, RestoreError> {
        let mut state = Self::restore(chunks)?;
        state.set_level(level);
        Ok(state)
    }

    /// A digest of the state: equal applied index ⇒ equal digest on every member.
    fn digest(view: &Self::View) -> u64;
}

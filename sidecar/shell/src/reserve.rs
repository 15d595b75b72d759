//! Disk space that a member keeps in reserve, so that it survives a full disk: two segments for the log, one
//! snapshot, and room for that snapshot to move values out of sparse files.
//!
//! The log's thread calls this after each append and while it is idle.

use outrigger_mutants::mutant;
use std::time::Duration;

use outrigger_core::mvcc::View;
use outrigger_storage::snapshot_store::{SnapshotStore, StoreError};
use outrigger_storage::{WriteError, Writer};

use crate::founding::Failure;

/// The time between two attempts to complete the reserve on a full disk.
pub const RETRY: Duration = Duration::from_secs(1);

/// What the next snapshot of this state may write, with value files of `file_bytes`.
///
/// The snapshot only refers to stored values. But a sparse file can be deleted only after its live values were copied: each
/// snapshot on a full disk moves up to three files, and what it gains is room for the next one.
#[must_use]
pub fn needed_bytes(view: &View, file_bytes: u64) -> u64 {
    let stored_bytes = view.stored_bytes();
    let snapshot_bytes = view.size_bytes() - stored_bytes + view.app_log().total_bytes();
    snapshot_bytes + stored_bytes.min(3 * file_bytes)
}

/// The state of the disk and of the reserve.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The disk is too full for the reserve.
    pub is_full: bool,
    /// The log has no spare segment left. What remains of the present one is for the entries that free space, and for terms and votes.
    pub is_log_full: bool,
    /// How much a full log may take before it is measured again. It holds the largest request, and leaves a quarter of the segment.
    pub log_allowance_bytes: u64,
    /// The log has used a part of its reserve, and only a new snapshot can free space for it.
    pub is_snapshot_due: bool,
    /// The error, if the reserve has just become incomplete; an empty text, if it has just become complete again.
    pub news: Option<String>,
}

/// The state of the reserve, and when to try again to complete it.
#[derive(Debug)]
pub struct Reserve {
    segment_bytes: u64,
    /// The size of a snapshot's header and checksums, which come on top of the state.
    overhead_bytes: u64,
    /// Bytes reserved for a snapshot, as far as known.
    reserved_bytes: u64,
    /// When to try a full disk again; `None` while the disk is not known to be full.
    ask_again: Option<Duration>,
    /// The log's room when a snapshot was last requested to free space.
    room_at_request: u64,
}

impl Reserve {
    /// A reserve of unknown state; snapshots may take `overhead_bytes` on top of the state.
    #[must_use]
    pub const fn new(segment_bytes: u64, overhead_bytes: u64) -> Self {
        Self { segment_bytes, overhead_bytes, reserved_bytes: 0, ask_again: None, room_at_request: u64::MAX }
    }

    /// The most that a snapshot of `state_bytes` of state may take on the disk.
    #[must_use]
    pub const fn snapshot_bytes(&self, state_bytes: u64) -> u64 {
        state_bytes.saturating_add(state_bytes / 16).saturating_add(self.overhead_bytes)
    }

    /// Reports that a snapshot was written or failed, maybe in the reserve: the reserve's size is then unknown.
    pub const fn was_used(&mut self) {
        self.reserved_bytes = 0;
    }

    /// Reports that space was freed: a full disk is tried again at once.
    pub fn may_have_room(&mut self, now: Duration) {
        self.ask_again = self.ask_again.map(|_| now);
    }

    /// When to call [`Reserve::keep`] again in any case; `None` if the reserve is complete, as far as known.
    #[must_use]
    pub const fn wakes_at(&self) -> Option<Duration> {
        self.ask_again
    }

    /// Completes the reserve, if the disk has the room.
    ///
    /// A full disk is tried once per [`RETRY`]. `now` is the time since any fixed moment. `state_bytes` is from [`needed_bytes`], or 0
    /// while the state is unknown.
    ///
    /// # Errors
    /// When a call to the disk fails for another reason than a lack of space.
    pub fn keep(
        &mut self,
        now: Duration,
        (writer, snapshots): (&mut Writer, &SnapshotStore),
        state_bytes: u64,
    ) -> Result<Found, Failure> {
        let least = self.snapshot_bytes(state_bytes);
        // The state has shrunk, or the reserve is from a time when the values were in the snapshot.
        if state_bytes > 0 && self.reserved_bytes / 2 > least {
            snapshots.trim_reserve(least + least / 8)?;
            self.reserved_bytes = snapshots.reserved()?;
        }
        let is_complete = writer.usage().is_reserve_complete && self.reserved_bytes >= least;
        let is_waiting = self.ask_again.is_some_and(|at| now < at);
        let is_waiting = is_waiting || (self.ask_again.is_some() && mutant!(DiskNotAskedAgain));
        if is_waiting || (is_complete && self.ask_again.is_none()) {
            return Ok(self.found(writer, None));
        }
        self.reserved_bytes = snapshots.reserved()?;
        let missing = match writer.restore_reserve() {
            Err(error @ WriteError::NoSpace(_)) => Some(text_of(&error)),
            Err(error) => return Err(error.into()),
            Ok(()) => match self.reserve_snapshot(snapshots, state_bytes) {
                Err(error) if error.is_no_space() => Some(text_of(&error)),
                Err(error) => return Err(error.into()),
                Ok(()) => None,
            },
        };
        let news = match (&missing, self.ask_again) {
            (Some(text), None) => Some(text.clone()),
            (None, Some(_)) => Some(String::new()),
            (Some(_), Some(_)) | (None, None) => None,
        };
        self.ask_again = missing.map(|_| now + RETRY);
        Ok(self.found(writer, news))
    }

    /// Reserves a little more than is needed, so that a growing state does not enlarge the reserve all the time.
    ///
    /// If the disk has no room for more, it reserves exactly what is needed.
    fn reserve_snapshot(&mut self, snapshots: &SnapshotStore, state_bytes: u64) -> Result<(), StoreError> {
        let least = self.snapshot_bytes(state_bytes);
        if self.reserved_bytes >= least {
            return Ok(());
        }
        match snapshots.reserve(least + least / 8) {
            Err(error) if error.is_no_space() => snapshots.reserve(least)?,
            other => other?,
        }
        self.reserved_bytes = snapshots.reserved()?;
        Ok(())
    }

    /// Decides whether a snapshot is due.
    ///
    /// On a full disk the log uses up its spare segments. A snapshot is requested when that begins, and again after
    /// each half segment more. An earlier snapshot would only use up its own reserve.
    fn found(&mut self, writer: &Writer, news: Option<String>) -> Found {
        if self.ask_again.is_none() {
            self.room_at_request = u64::MAX;
            return Found { news, ..Found::default() };
        }
        let usage = writer.usage();
        let (room, half_a_segment) = (usage.room_bytes, self.segment_bytes / 2);
        let mut is_snapshot_due = false;
        if usage.is_reserve_complete {
            self.room_at_request = u64::MAX;
        } else if room < self.room_at_request.saturating_sub(half_a_segment) {
            self.room_at_request = room;
            is_snapshot_due = true;
        }
        let is_log_full = room < self.segment_bytes;
        let log_allowance_bytes =
            if is_log_full && room >= half_a_segment { self.segment_bytes / 4 } else { 0 };
        Found { is_full: true, is_log_full, log_allowance_bytes, is_snapshot_due, news }
    }
}

/// An error with its causes.
fn text_of(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

//! Maintenance of the log: release of segments below the newest durable snapshot, recycling and zeroing.
//!
//! Segments are released oldest first, and the directory is synced after each. Otherwise a crash could bring back an
//! older segment while a newer one stays deleted, and the hole between them would be corruption. The first frame of
//! every later segment repeats what the released ones held besides entries.

use outrigger_core::types::Index;

use crate::recovery::torn::drop_copies;
use crate::spare::zero;
use crate::writer::{WriteError, Writer};

/// How far ahead of the log's end the segment in use is kept zeroed.
const ZERO_AHEAD_BYTES: u64 = 16 << 20;

/// Nothing is zeroed while the average frame is larger: writing its blocks twice costs more than the sync saves.
const LARGE_FRAME_BYTES: u64 = 64 << 10;

/// Whether preparing is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preparation {
    /// There is more to do: call again when the log is idle.
    More,
    /// Nothing to do until more is written.
    Done,
}

/// What a release did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Released {
    /// The number of segments released.
    pub segments: usize,
    /// The first index held now; the one after the last if none is.
    pub first_index: Index,
}

/// The log's size, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogUsage {
    /// Segments in use.
    pub segments: usize,
    /// Bytes of their files.
    pub segment_bytes: u64,
    /// Bytes of the spare segments.
    pub spare_bytes: u64,
    /// Whether the reserve of spares is complete.
    pub is_reserve_complete: bool,
    /// Bytes that can be appended without asking the disk for space: the rest of the segment in use, and the spares.
    pub room_bytes: u64,
}

impl Writer {
    /// Releases the segments whose entries are all below `below`.
    ///
    /// The segment in use always stays. So do all entries above the newest snapshot whose mark is durable, even if
    /// `below` is higher.
    ///
    /// # Errors
    /// Fatal, as [`Writer::append`]'s.
    pub fn release(&mut self, below: Index) -> Result<Released, WriteError> {
        self.guarded(|writer| writer.release_below(below))
    }

    fn release_below(&mut self, below: Index) -> Result<Released, WriteError> {
        let limit = self.state.tail.mark.map_or(Index(0), |mark| mark.index.next().min(below));
        let mut released = 0;
        loop {
            // Remove the segment from the readers' index before its file is removed. A reader that already holds the
            // file can go on: the contents stay until no reader holds it.
            let segment = {
                let mut index = self.shared.lock();
                if index.releasable(limit) == 0 { None } else { index.segments.pop_front() }
            };
            let Some(segment) = segment else { break };
            let keep = if segment.is_damaged { 0 } else { self.setup.spare_segments };
            self.spares.retire(&segment.path, segment.file, keep)?;
            drop_copies(&*self.setup.fs, &self.setup.dir, segment.number)?;
            released += 1;
        }
        self.spares.reclaim();
        Ok(Released { segments: released, first_index: self.shared.lock().first() })
    }

    /// Does one step of at most a few milliseconds towards the next segment.
    ///
    /// The steps are: zero ahead of the log's end, complete the spares, and zero the next spare once the segment in use
    /// is half full. The log's thread calls this whenever it is idle. An append does missing steps itself, and then
    /// takes longer.
    ///
    /// # Errors
    /// After [`WriteError::NoSpace`] the writer stays usable: the reserve is incomplete, call again later. All other
    /// errors are fatal.
    pub fn prepare_spare(&mut self) -> Result<Preparation, WriteError> {
        self.retryably(Self::prepare_step)
    }

    fn prepare_step(&mut self) -> Result<Preparation, WriteError> {
        let end = self.end.end;
        let wants_zeros = self.mean_frame_bytes <= LARGE_FRAME_BYTES;
        let mut wants_zeroed_spare = wants_zeros;
        if wants_zeros && let Some(active) = &mut self.active {
            // Nothing is written after the end yet, so zeros there cannot damage anything.
            let zeroed = active.zeroed_until.max(end);
            if zeroed < active.size && zeroed - end < ZERO_AHEAD_BYTES {
                active.zeroed_until = zero(&*active.file, &active.path, zeroed, active.size)?;
                return Ok(Preparation::More);
            }
            wants_zeroed_spare = end > active.size / 2;
        }
        self.spares.reclaim();
        if self.spares.count() < self.setup.spare_segments {
            self.spares.create()?;
            return Ok(Preparation::More);
        }
        if wants_zeroed_spare && !self.spares.is_next_zeroed() && self.spares.zero_slice()? {
            return Ok(Preparation::More);
        }
        Ok(Preparation::Done)
    }

    /// Completes the reserve of spares.
    ///
    /// [`Writer::prepare_spare`] does too, but only when the log is idle.
    ///
    /// # Errors
    /// After [`WriteError::NoSpace`] the writer stays usable, but only requests that free space should be accepted
    /// until a later call succeeds. All other errors are fatal.
    pub fn restore_reserve(&mut self) -> Result<(), WriteError> {
        self.retryably(Self::fill_spares)
    }

    fn fill_spares(&mut self) -> Result<(), WriteError> {
        self.spares.reclaim();
        while self.spares.count() < self.setup.spare_segments {
            self.spares.create()?;
        }
        Ok(())
    }

    /// Runs a step that may find the disk full; any other failure closes the writer.
    fn retryably<T>(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<T, WriteError>,
    ) -> Result<T, WriteError> {
        if self.poisoned {
            return Err(WriteError::Poisoned);
        }
        let result = step(self);
        self.poisoned = match &result {
            Ok(_) | Err(WriteError::NoSpace(_)) => false,
            Err(
                WriteError::Io(_)
                | WriteError::Poisoned
                | WriteError::TooLarge { .. }
                | WriteError::BatchOrder { .. }
                | WriteError::Contradiction { .. },
            ) => true,
        };
        result
    }

    /// The log's size.
    #[must_use]
    pub fn usage(&self) -> LogUsage {
        let segments = self.shared.lock().segments.len();
        let rest = self.active.as_ref().map_or(0, |active| active.size.saturating_sub(self.end.end));
        LogUsage {
            segments,
            segment_bytes: segments as u64 * self.setup.segment_size_bytes,
            spare_bytes: self.spares.bytes(),
            is_reserve_complete: self.spares.count() >= self.setup.spare_segments,
            room_bytes: rest + self.spares.bytes(),
        }
    }
}

//! Finds and records damage in the WAL of a running member.
//!
//! The writer leaves a damaged segment with its next frame. The segment is released like any other, once a marked snapshot
//! covers its entries, and the first frame of the next segment repeats the term and the vote.

use std::ops::Range;
use std::path::PathBuf;

use outrigger_core::log::Entry;
use outrigger_core::types::Index;

use super::{LogReader, ReadError};
use crate::fs::{File as _, IoFailure, Naming, OpenMode, Uncached};
use crate::index::Marked;
use crate::segment::{BLOCK_BYTES, BlockReader, FIRST_FRAME_OFFSET, SegmentHeader};

/// What one step of a scan reads, unless a frame is larger.
const STEP_BYTES: u64 = 1 << 20;

/// The damaged segments that the WAL still has.
#[derive(Debug)]
pub struct WalDamage {
    /// Their number.
    pub segments: usize,
    /// The last entry that a snapshot must cover before they can be released.
    pub through: Option<Index>,
    /// One error for each segment that was found damaged since the last call.
    pub new: Vec<ReadError>,
}

impl LogReader {
    /// The snapshot of the newest durable mark.
    #[must_use]
    pub fn marked(&self) -> Option<Marked> {
        self.shared.lock().marked
    }

    /// What scans and reads for followers have found. Does not access the disk.
    #[must_use]
    pub fn take_damage(&self) -> WalDamage {
        let index = self.shared.lock();
        let segments = index.segments.iter().filter(|segment| segment.is_damaged).count();
        WalDamage {
            segments,
            through: index.damaged_through(),
            new: std::mem::take(&mut self.shared.new_damage()),
        }
    }

    /// As [`LogReader::read`], but returns no entries if they are released, overwritten or damaged. Damage is recorded, and the
    /// follower gets a snapshot after the repair.
    ///
    /// # Errors
    /// When a valid frame does not decode, which is fatal.
    pub fn read_for_follower(&self, range: Range<Index>, max_bytes: usize) -> Result<Vec<Entry>, ReadError> {
        match self.read(range, max_bytes) {
            read @ (Ok(_) | Err(ReadError::Record { .. })) => read,
            Err(error) => {
                self.record_damage(error);
                Ok(Vec::new())
            }
        }
    }

    /// Returns whether the error shows damage. A segment leaves the index before its file is removed, so a release is no damage.
    fn record_damage(&self, error: ReadError) -> bool {
        let path = match &error {
            ReadError::Io(failure) if failure.is_exhaustion() => return false,
            ReadError::Io(IoFailure { path, .. }) | ReadError::Corruption { path, .. } => path,
            ReadError::Compacted { .. } | ReadError::Unavailable { .. } | ReadError::Record { .. } => {
                return false;
            }
        };
        let mut index = self.shared.lock();
        let segment = index.segments.iter_mut().find(|segment| segment.path == *path);
        if segment.is_some_and(|segment| !std::mem::replace(&mut segment.is_damaged, true)) {
            self.shared.new_damage().push(error);
        }
        true
    }
}

/// A pass over the frames that were durable at its start. It opens each file by name, as a restart would.
#[derive(Debug)]
pub struct WalScan {
    /// The segments that remain, newest first.
    segments: Vec<SegmentScan>,
}

#[derive(Debug)]
struct SegmentScan {
    number: u64,
    path: PathBuf,
    offset: u64,
    /// The end of its frames. The rest only has to be readable.
    end: u64,
}

impl WalScan {
    /// Starts at the oldest segment.
    #[must_use]
    pub fn new(wal: &LogReader) -> Self {
        let index = wal.shared.lock();
        let segments = index.segments.iter().rev().map(|segment| SegmentScan {
            number: segment.number,
            path: segment.path.clone(),
            offset: FIRST_FRAME_OFFSET,
            end: segment.end,
        });
        Self { segments: segments.collect() }
    }

    /// Verifies the next frames and returns their size, or `None` at the end of the pass. Blocks.
    pub fn step(&mut self, wal: &LogReader) -> Option<u64> {
        let segment = self.segments.last_mut()?;
        let start = segment.offset;
        let is_done = segment.step(wal).unwrap_or_else(|error| wal.record_damage(error));
        let bytes = segment.offset - start;
        if is_done {
            self.segments.pop();
        }
        Some(bytes)
    }
}

impl SegmentScan {
    /// Returns whether the file has ended.
    fn step(&mut self, wal: &LogReader) -> Result<bool, ReadError> {
        let path = &self.path;
        let corrupt = |offset| ReadError::Corruption { path: path.clone(), offset };
        let file = Uncached(wal.fs.open(path, OpenMode::Read).naming("open", path)?);
        let len = file.len().naming("measure", path)?;
        if self.offset == FIRST_FRAME_OFFSET && !wal.shared.lock().headerless.contains(path) {
            let mut block = [0; BLOCK_BYTES as usize];
            file.read_at(&mut block, 0).naming("read", path)?;
            if SegmentHeader::decode(&block).ok_or_else(|| corrupt(0))?.file_bytes > len {
                return Err(corrupt(len));
            }
        }
        let mut reader = BlockReader::new(&file);
        let (place, until) = (wal.place(self.number), self.offset + STEP_BYTES);
        if self.offset >= self.end {
            let count = reader.at(self.offset, STEP_BYTES as usize).naming("read", path)?.len() as u64;
            self.offset += count;
            return Ok(count < STEP_BYTES);
        }
        while self.offset < until.min(self.end) {
            let frame = reader.frame(&place, self.offset).naming("read", path)?;
            self.offset += frame.ok_or_else(|| corrupt(self.offset))?.0.bytes();
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests;

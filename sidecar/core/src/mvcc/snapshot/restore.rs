//! Gives a snapshot's chunks to the reader of its format.

use super::super::state::view::View;
use super::super::values::spill::Spill;
use super::read::{Restoring, UNKNOWN_KIND};
use super::{Kind, format_of, legacy};
use crate::state_machine::{ChunkSource, RestoreError};
use crate::values::ValueFiles;

const INCOMPLETE: &str = "the snapshot ends without its last chunk";

/// Rebuilds a view, checking that every row could have been written where it stands.
pub(in crate::mvcc) fn restore(
    chunks: ChunkSource<'_>,
    files: &ValueFiles,
    spill: &mut Spill,
) -> Result<View, RestoreError> {
    let mut chunks = chunks.peekable();
    let format = chunks.peek().and_then(|header| format_of(header.as_ref().ok()?));
    if let Some(mut reader) = format.and_then(legacy::Reader::of) {
        let count = feed(&mut chunks, |byte, records| reader.chunk(byte, records, files, spill))?;
        return reader.finish().ok_or_else(|| malformed(count, INCOMPLETE));
    }
    let mut restoring = Restoring::default();
    let count = feed(&mut chunks, |byte, records| {
        restoring.chunk(Kind::of(byte).ok_or(UNKNOWN_KIND)?, records, files, spill)
    })?;
    restoring.finish().ok_or_else(|| malformed(count, INCOMPLETE))
}

/// Gives the first byte and the records of each chunk to `read`, and returns how many chunks there were.
fn feed(
    chunks: ChunkSource<'_>,
    mut read: impl FnMut(u8, &[u8]) -> Result<(), &'static str>,
) -> Result<usize, RestoreError> {
    let mut count = 0;
    for chunk in chunks {
        let chunk = chunk.map_err(|source| RestoreError::Source { chunk: count, source })?;
        let (byte, records) = chunk.split_first().ok_or_else(|| malformed(count, "the chunk is empty"))?;
        read(*byte, records).map_err(|reason| malformed(count, reason))?;
        count += 1;
    }
    Ok(count)
}

fn malformed(chunk: usize, reason: &str) -> RestoreError {
    RestoreError::Malformed { chunk, reason: reason.to_owned() }
}

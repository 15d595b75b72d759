//! Which files make up the log: segments linked backwards by their seals, from the newest one that began.
//!
//! A segment *began* if its first frame validates: nothing is acknowledged in a segment before that frame is synced. A
//! segment that did not begin is left over from a crash and is not part of the log. If a later segment's seal names it,
//! the log is corrupt.

use std::path::PathBuf;
use std::sync::Arc;

use super::report::OpenError;
use crate::fs::{File, Naming, OpenMode};
use crate::record::{Preamble, Record, Seal, records};
use crate::segment::{
    BLOCK_BYTES, BlockReader, FIRST_FRAME_OFFSET, MIN_SEGMENT_SIZE_BYTES, Place, SegmentHeader,
    parse_file_name,
};
use crate::writer::Setup;

/// A segment's file and its beginning.
#[derive(Debug)]
pub(super) struct Probed {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
    pub(super) len: u64,
    pub(super) header: Option<SegmentHeader>,
    /// The first frame's preamble, when that frame validates.
    pub(super) preamble: Option<Preamble>,
}

/// The log's segments, oldest first, and the segments that are not part of it.
#[derive(Debug, Default)]
pub(super) struct Chain {
    pub(super) segments: Vec<Probed>,
    /// Older segments that never began, and that no later segment names.
    pub(super) void: Vec<Probed>,
    /// Newer segments, which never began.
    pub(super) after: Vec<Probed>,
}

impl Chain {
    pub(super) fn rotten_headers(&self) -> Vec<PathBuf> {
        self.segments.iter().filter(|segment| segment.header.is_none()).map(|s| s.path.clone()).collect()
    }
}

/// Opens every segment, and looks at its header and its first frame.
pub(super) fn probe_all(setup: &Setup) -> Result<Vec<Probed>, OpenError> {
    let mut numbers = Vec::new();
    for entry in setup.fs.list(&setup.dir).naming("list", &setup.dir)? {
        let Some((member, number)) = parse_file_name(&entry.name) else { continue };
        if member != setup.member {
            let path = setup.dir.join(entry.name);
            return Err(OpenError::OtherMember { path, found: member, expected: setup.member });
        }
        numbers.push(number);
    }
    numbers.sort_unstable();
    let mut probed = Vec::new();
    let mut may_hold_unsynced = true;
    // Newest first: only the newest frame may be unsynced, and it is in the newest segment that began. That segment and
    // the newer ones are read from the disk itself; the older ones may come from the cache.
    for number in numbers.into_iter().rev() {
        let path = super::segment_path(setup, number);
        let file = setup.fs.open(&path, OpenMode::ReadWrite).naming("open", &path)?;
        if may_hold_unsynced {
            file.settle().naming("sync", &path)?;
        }
        let segment = probe(setup, number, path, file)?;
        may_hold_unsynced = may_hold_unsynced && segment.preamble.is_none();
        probed.push(segment);
    }
    probed.reverse();
    Ok(probed)
}

fn probe(setup: &Setup, number: u64, path: PathBuf, file: Arc<dyn File>) -> Result<Probed, OpenError> {
    let len = file.len().naming("measure", &path)?;
    let mut reader = BlockReader::for_stretch(&*file, 2 * BLOCK_BYTES);
    let block = reader.at(0, BLOCK_BYTES as usize).naming("read", &path)?;
    if let Some(version) = SegmentHeader::other_version(block) {
        return Err(OpenError::Version { path, version });
    }
    // A valid header with another number was written to the wrong file: treat it as missing.
    let header = SegmentHeader::decode(block).filter(|header| header.segment == number);
    if let Some(header) = header {
        if header.cluster != setup.cluster {
            return Err(OpenError::OtherCluster { path, found: header.cluster, expected: setup.cluster });
        }
        if header.member != setup.member {
            return Err(OpenError::OtherMember { path, found: header.member, expected: setup.member });
        }
    }
    refuse_cut_file(&path, len, header.as_ref())?;
    let place = Place { cluster: setup.cluster, member: setup.member, segment: number };
    let preamble = match reader.frame(&place, FIRST_FRAME_OFFSET).naming("read", &path)? {
        None => None,
        Some((_, payload)) => Some(first_preamble(payload, &path)?),
    };
    Ok(Probed { number, path, file, len, header, preamble })
}

/// Rejects a segment file that is too short.
///
/// A segment's space is allocated before the file gets its name, so no crash leaves a shorter file. A file truncated
/// between two frames would look like a log that ends there.
fn refuse_cut_file(
    path: &std::path::Path,
    len: u64,
    header: Option<&SegmentHeader>,
) -> Result<(), OpenError> {
    let least = header.map_or(MIN_SEGMENT_SIZE_BYTES, |header| header.file_bytes);
    if len >= least {
        return Ok(());
    }
    Err(OpenError::Corruption {
        path: path.to_path_buf(),
        offset: len,
        reason: format!(
            "the file ends there, though it was created with {least} bytes: it was truncated externally"
        ),
    })
}

fn first_preamble(payload: &[u8], path: &std::path::Path) -> Result<Preamble, OpenError> {
    let misplaced = || OpenError::Contradiction {
        path: path.to_path_buf(),
        offset: FIRST_FRAME_OFFSET,
        source: crate::state::Contradiction::PreamblePlace,
    };
    let unreadable =
        |source| OpenError::Record { path: path.to_path_buf(), offset: FIRST_FRAME_OFFSET, source };
    match records(payload).next().ok_or_else(misplaced)?.map_err(unreadable)? {
        Record::Preamble(preamble) => Ok(preamble),
        Record::Entry(_)
        | Record::HardState(_)
        | Record::ConfState(..)
        | Record::Mark(_)
        | Record::Seeds(_) => Err(misplaced()),
    }
}

/// Links the segments by their seals.
pub(super) fn link(setup: &Setup, mut probed: Vec<Probed>) -> Result<Chain, OpenError> {
    let mut chain = Chain::default();
    let Some(newest) = probed.iter().rposition(|segment| segment.preamble.is_some()) else {
        chain.after = probed;
        return Ok(chain);
    };
    chain.after = probed.split_off(newest + 1);
    let mut wanted = probed.last().map(|segment| segment.number);
    let mut missing = None;
    while let Some(segment) = probed.pop() {
        if wanted != Some(segment.number) {
            refuse_lost_segment(&segment, missing.as_ref())?;
            chain.void.push(segment);
            continue;
        }
        let Some(preamble) = &segment.preamble else {
            return Err(OpenError::Corruption {
                path: segment.path,
                offset: FIRST_FRAME_OFFSET,
                reason: "its first frame does not validate, though a later segment continues from it"
                    .to_owned(),
            });
        };
        let Seal { segment: previous, .. } = preamble.seal;
        wanted = probed.iter().any(|older| older.number == previous).then_some(previous);
        missing = (wanted.is_none() && previous != 0).then(|| super::segment_path(setup, previous));
        chain.segments.push(segment);
    }
    chain.segments.reverse();
    Ok(chain)
}

/// Rejects a segment that began but is not linked: the segment between it and the log is lost.
fn refuse_lost_segment(segment: &Probed, missing: Option<&PathBuf>) -> Result<(), OpenError> {
    match (&segment.preamble, missing) {
        (None, _) => Ok(()),
        (Some(_), Some(path)) => Err(OpenError::Missing { path: path.clone(), older: segment.path.clone() }),
        (Some(_), None) => Err(OpenError::Corruption {
            path: segment.path.clone(),
            offset: 0,
            reason: "it holds frames, but no later segment continues from it".to_owned(),
        }),
    }
}

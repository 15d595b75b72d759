//! A snapshot as it is sent to another member: in format version 1, with all values in it.
//!
//! If the snapshot refers to value files, these bytes are produced while they are read, so sending takes no disk space.
//! A damaged value that no member supplies is left out, and the receiver repairs it when it can.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use outrigger_core::mvcc::{ExpandedChunk, StoredValue};
use outrigger_core::types::MemberId;
use outrigger_core::values::{NO_FILE, NoCopy, ValueFile, ValueFiles, ValueId};

use super::format::{self, CHUNK_HEAD_BYTES, TRAILER_BYTES};
use super::reader::{Chunks, SnapshotReader};
use super::{SnapshotId, SnapshotInfo, SnapshotStore, StoreError};

/// An open snapshot, which stays readable if the store purges it.
#[derive(Debug)]
pub struct Outgoing {
    reader: SnapshotReader,
    info: SnapshotInfo,
    /// `None` if the file is sent as it is.
    expansion: Option<Expansion>,
}

/// The chunks with their values.
#[derive(Debug)]
struct Expanded {
    reader: SnapshotReader,
    files: ValueFiles,
    chunks: Chunks,
    /// Decided before the first byte is sent, because the length depends on it.
    omitted: BTreeSet<ValueId>,
    queue: VecDeque<ExpandedChunk>,
}

impl Expanded {
    fn new(reader: &SnapshotReader, files: ValueFiles) -> Self {
        Self {
            reader: reader.clone(),
            files,
            chunks: reader.chunks(),
            omitted: BTreeSet::new(),
            queue: VecDeque::new(),
        }
    }

    /// The same chunks from their start.
    fn rewound(&self) -> Self {
        Self { omitted: self.omitted.clone(), ..Self::new(&self.reader, self.files.clone()) }
    }

    /// The next chunk, without the values that were omitted before or that `omits` selects.
    fn next(
        &mut self,
        mut omits: impl FnMut(StoredValue<'_>) -> bool,
    ) -> Result<Option<ExpandedChunk>, StoreError> {
        while self.queue.is_empty() {
            let Some(chunk) = self.chunks.next().transpose()? else { break };
            let expanded = ExpandedChunk::of(&chunk, &self.files, |value| {
                if omits(value) {
                    self.omitted.insert(value.id());
                }
                !self.omitted.is_empty() && self.omitted.contains(&value.id())
            });
            self.queue = expanded.ok_or_else(|| self.reader.damaged(0, "a row does not decode"))?.into();
        }
        Ok(self.queue.pop_front())
    }
}

/// Produces the file's bytes in order.
#[derive(Debug)]
struct Expansion {
    preface: Bytes,
    expanded: Expanded,
    /// The part that was produced last, and its offset.
    part: Bytes,
    offset: u64,
    /// The CRC-32C up to the end of that part.
    crc: u32,
    chunks: u64,
    payload_bytes: u64,
}

impl Expansion {
    fn new(expanded: Expanded, preface: Bytes) -> Self {
        let crc = crc32c::crc32c(&preface);
        Self { part: preface.clone(), preface, expanded, offset: 0, crc, chunks: 0, payload_bytes: 0 }
    }

    /// The bytes from `offset` to the end of their chunk. `offset` must be inside the file.
    fn part_at(&mut self, offset: u64) -> Result<Bytes, StoreError> {
        if offset < self.offset {
            *self = Self::new(self.expanded.rewound(), self.preface.clone());
        }
        while offset >= self.offset + self.part.len() as u64 {
            let mut part = Vec::new();
            if let Some(chunk) = self.expanded.next(|_| false)? {
                let bytes = match chunk.read() {
                    Ok(bytes) => bytes,
                    Err(error) => {
                        self.expanded.queue.push_front(chunk);
                        return Err(error.into());
                    }
                };
                format::put_chunk(&mut part, self.chunks, &bytes);
                self.chunks += 1;
                self.payload_bytes += chunk.bytes() as u64;
            } else {
                format::put_trailer(&mut part, self.chunks, self.payload_bytes, self.crc);
            }
            self.crc = crc32c::crc32c_append(self.crc, &part);
            self.offset += self.part.len() as u64;
            self.part = part.into();
        }
        Ok(self.part.slice((offset - self.offset) as usize..))
    }
}

impl SnapshotStore {
    /// Opens a finished snapshot for another member. This reads its rows, and the values in damaged files.
    ///
    /// # Errors
    /// When there is none, or it does not validate.
    pub fn outgoing(&self, id: SnapshotId, to: MemberId) -> Result<Outgoing, StoreError> {
        let reader = self.open(id)?;
        let mut files = self.values_of(&reader)?.files;
        // The references to the shared handle tell whether the keyspace has rows without values.
        files
            .entry(NO_FILE)
            .and_modify(|file| *file = Arc::new(ValueFile { id: NO_FILE, source: Arc::clone(&file.source) }));
        let mut refers_to_values = files.len() > 1;
        let mut may_omit =
            reader.chunks().next().transpose()?.is_some_and(|header| ExpandedChunk::may_omit(&header));
        let unchanged = |reader: SnapshotReader| Outgoing { info: reader.info(), reader, expansion: None };
        // A received snapshot lists no value files, but its rows may lack values.
        if !refers_to_values && !may_omit {
            return Ok(unchanged(reader));
        }
        let mut preface = Vec::new();
        format::put_preface(&mut preface, format::SELF_CONTAINED, self.cluster, id, reader.header());
        let mut len = (preface.len() + TRAILER_BYTES) as u64;
        let mut expanded = Expanded::new(&reader, files);
        let mut may_fetch = true;
        let mut omits = |value: StoredValue<'_>| {
            refers_to_values = true;
            if !may_omit || !value.is_suspect() {
                return false;
            }
            let read = if may_fetch { value.check() } else { value.read_local().map(drop) };
            // A transfer waits for unreachable members only once.
            may_fetch &= read != Err(NoCopy::NotNow);
            if read.is_ok() {
                return false;
            }
            // The install discards the receiver's copy, which may be the last one.
            let has_copy = self.values().peers().and_then(|peers| peers.has_copy(to, &value.id()));
            may_omit = has_copy.is_some();
            has_copy == Some(false)
        };
        while let Some(chunk) = expanded.next(&mut omits)? {
            len += (CHUNK_HEAD_BYTES + chunk.bytes()) as u64;
        }
        if !refers_to_values {
            return Ok(unchanged(reader));
        }
        // A file ends with its own checksum, so the checksum of the whole is the same for every valid file.
        let info = SnapshotInfo { len, ..reader.info() };
        let expansion = Some(Expansion::new(expanded.rewound(), preface.into()));
        Ok(Outgoing { reader, info, expansion })
    }
}

impl Outgoing {
    /// The ID, length and checksum of what is sent.
    #[must_use]
    pub const fn info(&self) -> SnapshotInfo {
        self.info
    }

    /// Reads up to `max_bytes` from `offset` on; fewer only at the end.
    ///
    /// Unless `offset` follows the last read, this may have to read all values before it.
    ///
    /// # Errors
    /// When the disk fails or the snapshot is damaged.
    pub fn read_range(&mut self, offset: u64, max_bytes: usize) -> Result<Bytes, StoreError> {
        let Some(expansion) = &mut self.expansion else { return self.reader.read_range(offset, max_bytes) };
        let count = self.info.len.saturating_sub(offset).min(max_bytes as u64) as usize;
        let mut bytes = BytesMut::with_capacity(count);
        while bytes.len() < count {
            let mut part = expansion.part_at(offset + bytes.len() as u64)?;
            part.truncate(count - bytes.len());
            bytes.extend_from_slice(&part);
        }
        Ok(bytes.freeze())
    }
}

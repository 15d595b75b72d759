//! Reading a finished snapshot: its header and chunks for restoring, or its raw bytes for a peer.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::fs::{File, IoFailure, Naming, OpenMode, Uncached};

use super::format::{
    CHUNK_HEAD_BYTES, MAX_CHUNK_BYTES, PREFACE_BYTES, Preface, TRAILER_BYTES, Trailer, WITH_VALUE_FILES,
    chunk_crc, decode_list,
};
use super::{SnapshotId, SnapshotInfo, SnapshotStore, StoreError, ValueList};

/// An open snapshot, which stays readable if the store purges it.
#[derive(Clone, Debug)]
pub struct SnapshotReader {
    path: PathBuf,
    file: Arc<dyn File>,
    info: SnapshotInfo,
    header: Bytes,
    trailer: Trailer,
    /// CRC-32C of the preface and the header.
    start_crc: u32,
    /// Whether the first chunk lists value files.
    pub(super) has_list: bool,
}

impl SnapshotReader {
    pub(super) fn open(store: &SnapshotStore, id: SnapshotId, path: &Path) -> Result<Self, StoreError> {
        let file = match store.fs.open(path, OpenMode::Read) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(StoreError::NotFound { path: path.to_path_buf() });
            }
            Err(source) => {
                return Err(IoFailure { operation: "open", path: path.to_path_buf(), source }.into());
            }
        };
        Self::of_file(store, id, path, file)
    }

    /// The same snapshot, validated again and read from the disk instead of the page cache.
    ///
    /// # Errors
    /// When its header or trailer does not validate there.
    pub fn uncached(self, store: &SnapshotStore) -> Result<Self, StoreError> {
        Self::of_file(store, self.info.id, &self.path, Arc::new(Uncached(self.file)))
    }

    fn of_file(
        store: &SnapshotStore,
        id: SnapshotId,
        path: &Path,
        file: Arc<dyn File>,
    ) -> Result<Self, StoreError> {
        let damaged = |offset, reason| StoreError::Damaged { path: path.to_path_buf(), offset, reason };
        let len = file.len().naming("measure", path)?;
        let start = read(&*file, path, 0, PREFACE_BYTES)?;
        let preface = Preface::decode(&start).ok_or_else(|| damaged(0, "its preface does not validate"))?;
        let start = read(&*file, path, 0, PREFACE_BYTES + preface.header_bytes)?;
        preface.check(&start, store.cluster, id, path)?;
        let end = len
            .checked_sub(TRAILER_BYTES as u64)
            .filter(|end| *end >= start.len() as u64)
            .ok_or_else(|| damaged(len, "it ends before its trailer"))?;
        let trailer = Trailer::decode(&read(&*file, path, end, TRAILER_BYTES)?)
            .ok_or_else(|| damaged(end, "its trailer does not validate"))?;
        let start_crc = crc32c::crc32c(&start);
        let header = Bytes::from(start).slice(PREFACE_BYTES..);
        let info = SnapshotInfo { id, len, crc: trailer.file_crc() };
        let has_list = preface.version == WITH_VALUE_FILES;
        Ok(Self { path: path.to_path_buf(), file, info, header, trailer, start_crc, has_list })
    }

    /// The header as it was given to the writer.
    #[must_use]
    pub const fn header(&self) -> &Bytes {
        &self.header
    }

    /// The snapshot's id, length and checksum.
    #[must_use]
    pub const fn info(&self) -> SnapshotInfo {
        self.info
    }

    /// The chunks in order, each checked.
    ///
    /// The last item is an error unless the whole file validates. So restore into a new state, and use it only if the
    /// iterator ends without an error.
    #[must_use]
    pub fn chunks(&self) -> Chunks {
        let offset = (PREFACE_BYTES + self.header.len()) as u64;
        Chunks {
            reader: self.clone(),
            offset,
            number: 0,
            payload_bytes: 0,
            crc: self.start_crc,
            is_done: false,
        }
    }

    /// The value files that the chunks refer to.
    pub(super) fn value_list(&self) -> Result<ValueList, StoreError> {
        if !self.has_list {
            return Ok(ValueList::default());
        }
        let list = self.chunks().step()?.and_then(|chunk| decode_list(&chunk));
        list.ok_or_else(|| self.damaged(0, "its list of value files does not decode"))
    }

    /// Raw bytes of the file: up to `max_bytes` from `offset` on, fewer at the file's end.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn read_range(&self, offset: u64, max_bytes: usize) -> Result<Bytes, StoreError> {
        let count = self.info.len.saturating_sub(offset).min(max_bytes as u64) as usize;
        Ok(Bytes::from(read(&*self.file, &self.path, offset, count)?))
    }

    pub(super) fn damaged(&self, offset: u64, reason: &'static str) -> StoreError {
        StoreError::Damaged { path: self.path.clone(), offset, reason }
    }
}

/// See [`SnapshotReader::chunks`].
#[derive(Clone, Debug)]
pub struct Chunks {
    reader: SnapshotReader,
    offset: u64,
    number: u64,
    payload_bytes: u64,
    crc: u32,
    is_done: bool,
}

impl Iterator for Chunks {
    type Item = Result<Bytes, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_done {
            return None;
        }
        let mut chunk = self.step().transpose();
        if self.reader.has_list && self.number == 1 && matches!(chunk, Some(Ok(_))) {
            chunk = self.step().transpose();
        }
        // Stop after the first error: it is enough to reject the snapshot.
        self.is_done = !matches!(chunk, Some(Ok(_)));
        chunk
    }
}

impl Chunks {
    fn step(&mut self) -> Result<Option<Bytes>, StoreError> {
        let end = self.reader.info.len - TRAILER_BYTES as u64;
        if self.offset == end {
            return self.finish().map(|()| None);
        }
        let (file, path) = (&*self.reader.file, &self.reader.path);
        let head = read(file, path, self.offset, CHUNK_HEAD_BYTES)?;
        let mut fields = crate::codec::Fields::new(&head);
        let (Some(len), Some(crc)) = (fields.u32(), fields.u32()) else {
            return Err(self.reader.damaged(self.offset, "it ends inside a chunk"));
        };
        let room = end.saturating_sub(self.offset + CHUNK_HEAD_BYTES as u64);
        if len == 0 || len as usize > MAX_CHUNK_BYTES || u64::from(len) > room {
            return Err(self.reader.damaged(self.offset, "a chunk's length is impossible"));
        }
        let bytes = read(file, path, self.offset + CHUNK_HEAD_BYTES as u64, len as usize)?;
        if bytes.len() != len as usize || chunk_crc(self.number, &bytes) != crc {
            return Err(self.reader.damaged(self.offset, "a chunk does not validate"));
        }
        self.crc = crc32c::crc32c_append(crc32c::crc32c_append(self.crc, &head), &bytes);
        self.offset += (CHUNK_HEAD_BYTES + bytes.len()) as u64;
        self.number += 1;
        self.payload_bytes += bytes.len() as u64;
        Ok(Some(Bytes::from(bytes)))
    }

    fn finish(&self) -> Result<(), StoreError> {
        let trailer = &self.reader.trailer;
        let tail = read(&*self.reader.file, &self.reader.path, self.offset, TRAILER_BYTES - 8)?;
        let crc = crc32c::crc32c_append(self.crc, &tail);
        if trailer.chunks != self.number || trailer.payload_bytes != self.payload_bytes || trailer.crc != crc
        {
            return Err(self.reader.damaged(self.offset, "the trailer does not match the data before it"));
        }
        Ok(())
    }
}

fn read(file: &dyn File, path: &Path, offset: u64, count: usize) -> Result<Vec<u8>, IoFailure> {
    let mut bytes = vec![0; count];
    let read = file.read_at(&mut bytes, offset).naming("read", path)?;
    bytes.truncate(read);
    Ok(bytes)
}

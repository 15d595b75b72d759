//! Turns a large snapshot into value files and a snapshot that refers to them, while it arrives.
//!
//! The values are then written once, and never take their space twice. The progress is only in memory, so a later stream resumes it, but
//! a later process does not.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use outrigger_core::mvcc::with_stored_values;

use super::format::{
    self, CHUNK_HEAD_BYTES, LIST_ENTRY_BYTES, MAX_CHUNK_BYTES, PREFACE_BYTES, Preface, SELF_CONTAINED,
    TRAILER_BYTES, Trailer, WITH_VALUE_FILES,
};
use super::room::Room;
use super::values::ReceivedFiles;
use super::writer::SYNC_EVERY_BYTES;
use super::{SnapshotStore, StoreError, TEMPORARY, Transfer};
use crate::codec::Fields;
use crate::fs::{File, Naming};

const BUFFER_BYTES: usize = 256 << 10;

/// The length and checksum of a part of a file.
#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    len: u64,
    crc: u32,
}

impl Sum {
    fn add(&mut self, bytes: &[u8]) {
        *self = Self { len: self.len + bytes.len() as u64, crc: crc32c::crc32c_append(self.crc, bytes) };
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct Unpacking {
    pub(super) transfer: Transfer,
    /// What has arrived and is unpacked, and what has arrived after it.
    unpacked: Sum,
    pending: BytesMut,
    chunks: u64,
    /// `None` until the header has arrived.
    header: Option<Bytes>,
    values: ReceivedFiles,
    /// Where the first values of the pending chunk are, if a full disk has interrupted it.
    places: Vec<(u64, u32)>,
    synced: u64,
    path: PathBuf,
    file: Arc<dyn File>,
    /// The list of value files comes first but is known last, so it has a fixed length, and repeats entries to fill it.
    list_bytes: usize,
    /// The chunks after the list, including those in the buffer.
    body: Sum,
    buffer: Vec<u8>,
    /// The snapshot has its final name.
    pub(super) is_finished: bool,
}

impl Unpacking {
    pub(super) fn begin(
        store: &SnapshotStore,
        transfer: Transfer,
        room: Room<'_>,
    ) -> Result<Self, StoreError> {
        let path = store.dir.join(format!("{}{TEMPORARY}", transfer.file_name()));
        let files = ReceivedFiles::most(store.values(), transfer.len);
        Ok(Self {
            transfer,
            unpacked: Sum::default(),
            pending: BytesMut::new(),
            chunks: 0,
            header: None,
            values: ReceivedFiles::default(),
            places: Vec::new(),
            synced: 0,
            file: room.retry(|| store.fs.create(&path).naming("create", &path))?,
            path,
            list_bytes: files.min((MAX_CHUNK_BYTES / LIST_ENTRY_BYTES) as u64) as usize * LIST_ENTRY_BYTES,
            body: Sum::default(),
            buffer: Vec::new(),
            is_finished: false,
        })
    }

    /// How many bytes have arrived.
    pub(super) fn offset(&self) -> u64 {
        self.unpacked.len + self.pending.len() as u64
    }

    /// Takes the next bytes. Only after a lack of space can the transfer go on, from [`Self::offset`].
    pub(super) fn write(
        &mut self,
        store: &SnapshotStore,
        bytes: &[u8],
        room: Room<'_>,
    ) -> Result<(), StoreError> {
        // What a full disk has left over comes first, so that it does not pile up in memory.
        self.unpack(store, room)?;
        self.pending.extend_from_slice(bytes);
        self.unpack(store, room)?;
        if self.unpacked.len - self.synced >= SYNC_EVERY_BYTES {
            self.values.sync();
            self.file.sync_data().naming("sync", &self.path)?;
            self.synced = self.unpacked.len;
        }
        Ok(())
    }

    fn unpack(&mut self, store: &SnapshotStore, room: Room<'_>) -> Result<(), StoreError> {
        loop {
            if self.buffer.len() >= BUFFER_BYTES {
                self.flush(room)?;
            }
            let taken =
                if self.header.is_none() { self.take_header(store)? } else { self.take_chunk(store, room)? };
            let Some(len) = taken else { return Ok(()) };
            self.unpacked.add(&self.pending.split_to(len));
        }
    }

    /// Returns its length, or `None` if it is not complete yet.
    fn take_header(&mut self, store: &SnapshotStore) -> Result<Option<usize>, StoreError> {
        let Some(start) = self.pending.get(..PREFACE_BYTES) else { return Ok(None) };
        let preface = Preface::decode(start).ok_or_else(|| self.damaged("its preface does not validate"))?;
        let Some(start) = self.pending.get(..PREFACE_BYTES + preface.header_bytes) else { return Ok(None) };
        preface.check(start, store.cluster, self.transfer.id, &self.path)?;
        if preface.version != SELF_CONTAINED {
            return Err(self.damaged("it refers to the value files of another member"));
        }
        self.header = start.get(PREFACE_BYTES..).map(Bytes::copy_from_slice);
        Ok(Some(start.len()))
    }

    /// Returns its length, or `None` if it is not complete yet, or only the trailer is left.
    fn take_chunk(&mut self, store: &SnapshotStore, room: Room<'_>) -> Result<Option<usize>, StoreError> {
        let left = self.transfer.len.saturating_sub(self.unpacked.len + TRAILER_BYTES as u64);
        let mut fields = Fields::new(&self.pending);
        let (1.., Some(len), Some(crc)) = (left, fields.u32(), fields.u32()) else { return Ok(None) };
        let len = len as usize;
        if len == 0 || len > MAX_CHUNK_BYTES || (CHUNK_HEAD_BYTES + len) as u64 > left {
            return Err(self.damaged("a chunk's length is impossible"));
        }
        let Some(chunk) = fields.bytes(len) else { return Ok(None) };
        if format::chunk_crc(self.chunks, chunk) != crc {
            return Err(self.damaged("a chunk does not validate"));
        }
        let log = store.values();
        let mut stored = self.places.clone().into_iter();
        let append = |value: &[u8]| match stored.next() {
            Some(place) => Ok(place),
            None => room.retry(|| self.values.append(log, value)).inspect(|place| self.places.push(*place)),
        };
        let chunk = with_stored_values(chunk, &log.only_absent(), log.options().max_inline_bytes, append)?;
        let chunk = chunk.ok_or_else(|| self.damaged("a row does not decode"))?;
        self.places.clear();
        self.chunks += 1;
        let start = self.buffer.len();
        // The list is chunk 0.
        format::put_chunk(&mut self.buffer, self.chunks, &chunk);
        self.body.add(self.buffer.get(start..).unwrap_or_default());
        Ok(Some(CHUNK_HEAD_BYTES + len))
    }

    fn header_end(&self) -> u64 {
        (PREFACE_BYTES + self.header.as_ref().map_or(0, Bytes::len)) as u64
    }

    /// Where the trailer begins, if no chunk follows.
    fn end(&self) -> u64 {
        self.header_end() + (CHUNK_HEAD_BYTES + self.list_bytes) as u64 + self.body.len
    }

    fn write_at(&self, bytes: &[u8], offset: u64, room: Room<'_>) -> Result<(), StoreError> {
        Ok(room.retry(|| self.file.write_at(bytes, offset).naming("write", &self.path))?)
    }

    fn flush(&mut self, room: Room<'_>) -> Result<(), StoreError> {
        self.write_at(&self.buffer, self.end() - self.buffer.len() as u64, room)?;
        self.buffer.clear();
        Ok(())
    }

    /// Checks that the announced file has arrived, and makes the snapshot durable under its final name.
    pub(super) fn finish(&mut self, store: &SnapshotStore, room: Room<'_>) -> Result<(), StoreError> {
        self.unpack(store, room)?;
        let header = self.header.clone().filter(|_| self.is_announced_file());
        let header = header.ok_or_else(|| self.damaged("it is not the file announced"))?;
        self.flush(room)?;
        let list = room.retry(|| self.values.close(store.values()))?;
        let entries = format::encode_list(&list);
        if entries.len() > self.list_bytes {
            return Err(self.damaged("it has too many values"));
        }
        let entries: Vec<u8> = entries.into_iter().cycle().take(self.list_bytes).collect();
        let (mut start, mut trailer) = (Vec::new(), Vec::new());
        format::put_preface(&mut start, WITH_VALUE_FILES, store.cluster, self.transfer.id, &header);
        format::put_chunk(&mut start, 0, &entries);
        let crc = crc32c::crc32c_combine(crc32c::crc32c(&start), self.body.crc, self.body.len as usize);
        let payload_bytes = self.list_bytes as u64 + self.body.len - self.chunks * CHUNK_HEAD_BYTES as u64;
        format::put_trailer(&mut trailer, self.chunks + 1, payload_bytes, crc);
        self.write_at(&start, 0, room)?;
        self.write_at(&trailer, self.end(), room)?;
        self.file.sync_all().naming("sync", &self.path)?;
        // The names of the value files must be durable before that of the snapshot.
        crate::fs::sync_parent(&*store.fs, &self.path)?;
        self.values.pin(store.values(), self.transfer.id, &list)?;
        let path = store.path(self.transfer.id);
        store.fs.rename(&self.path, &path).naming("rename into place", &path)?;
        crate::fs::sync_parent(&*store.fs, &path)?;
        (self.is_finished, self.buffer) = (true, Vec::new());
        Ok(())
    }

    /// Whether only a trailer is left, which matches what came before it and what was announced.
    fn is_announced_file(&self) -> bool {
        let mut covered = self.unpacked;
        covered.add(self.pending.get(..TRAILER_BYTES - 8).unwrap_or_default());
        let payload_bytes = self.unpacked.len - self.header_end() - self.chunks * CHUNK_HEAD_BYTES as u64;
        let expected = Trailer { chunks: self.chunks, payload_bytes, crc: covered.crc };
        self.pending.len() == TRAILER_BYTES
            && Trailer::decode(&self.pending) == Some(expected)
            && expected.file_crc() == self.transfer.crc
    }

    /// Deletes the files, unless they have become a snapshot.
    pub(super) fn discard(self, store: &SnapshotStore) -> Result<(), StoreError> {
        self.values.delete()?;
        store.delete(|name| self.path.ends_with(name)).map(drop)
    }

    fn damaged(&self, reason: &'static str) -> StoreError {
        StoreError::Damaged { path: self.path.clone(), offset: self.unpacked.len, reason }
    }
}

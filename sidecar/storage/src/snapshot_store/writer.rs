//! Writing a snapshot chunk by chunk, off the consensus thread.
//!
//! The file is synced every few MiB. One sync at the end would write hundreds of MiB, and the log's next `fdatasync`,
//! which shares the file system's journal, would have to wait for it.

use outrigger_mutants::mutant;
use std::path::PathBuf;
use std::sync::Arc;

use crate::fs::{File, FileSystem, IoFailure, Naming};

use super::format::{
    CHUNK_HEAD_BYTES, MAX_CHUNK_BYTES, SELF_CONTAINED, WITH_VALUE_FILES, encode_list, put_chunk, put_preface,
    put_trailer,
};
use super::{SnapshotId, SnapshotInfo, SnapshotStore, StoreError, ValueList, ValueLog};

const BUFFER_BYTES: usize = 256 << 10;
pub(super) const SYNC_EVERY_BYTES: u64 = 8 << 20;

/// A snapshot being written.
///
/// If it is dropped before [`SnapshotWriter::finish`], its temporary file stays until the same snapshot is begun again
/// or until the next start.
#[derive(Debug)]
pub struct SnapshotWriter {
    fs: Arc<dyn FileSystem>,
    id: SnapshotId,
    values: Arc<ValueLog>,
    list: ValueList,
    temporary: PathBuf,
    path: PathBuf,
    file: Arc<dyn File>,
    buffer: Vec<u8>,
    written: u64,
    synced: u64,
    crc: u32,
    chunks: u64,
    payload_bytes: u64,
}

impl SnapshotWriter {
    /// Begins a snapshot in `file`, which already has the temporary name.
    pub(super) fn over(
        store: &SnapshotStore,
        id: SnapshotId,
        header: &[u8],
        values: &ValueList,
        file: Arc<dyn File>,
    ) -> Result<Self, StoreError> {
        if header.len() > MAX_CHUNK_BYTES {
            return Err(StoreError::PartSize { bytes: header.len(), limit: MAX_CHUNK_BYTES });
        }
        store.values.pin(id, values)?;
        let path = store.path(id);
        let temporary = store.temporary(id);
        let mut writer = Self {
            fs: Arc::clone(&store.fs),
            id,
            values: Arc::clone(&store.values),
            list: values.clone(),
            temporary,
            path,
            file,
            buffer: Vec::with_capacity(BUFFER_BYTES),
            written: 0,
            synced: 0,
            crc: 0,
            chunks: 0,
            payload_bytes: 0,
        };
        let version = if values.0.is_empty() { SELF_CONTAINED } else { WITH_VALUE_FILES };
        put_preface(&mut writer.buffer, version, store.cluster, id, header);
        if version == WITH_VALUE_FILES {
            writer.chunk(&encode_list(values))?;
        }
        writer.drain_when(BUFFER_BYTES)?;
        Ok(writer)
    }

    /// Appends a chunk, 1 byte to [`MAX_CHUNK_BYTES`].
    ///
    /// # Errors
    /// When the disk fails or the chunk's size is refused.
    pub fn chunk(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        if bytes.is_empty() || bytes.len() > MAX_CHUNK_BYTES {
            return Err(StoreError::PartSize { bytes: bytes.len(), limit: MAX_CHUNK_BYTES });
        }
        self.drain_when(BUFFER_BYTES.saturating_sub(CHUNK_HEAD_BYTES + bytes.len()))?;
        put_chunk(&mut self.buffer, self.chunks, bytes);
        self.chunks += 1;
        self.payload_bytes += bytes.len() as u64;
        self.drain_when(BUFFER_BYTES)
    }

    /// Bytes of the file so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// Syncs what was written to the file, so that the next sync has less to do.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn sync(&mut self) -> Result<(), StoreError> {
        self.file.sync_data().naming("sync", &self.temporary)?;
        self.synced = self.written;
        Ok(())
    }

    /// Makes the snapshot durable and gives it its final name.
    ///
    /// It is used once a mark in the log names it.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn finish(mut self) -> Result<SnapshotInfo, StoreError> {
        let before = crc32c::crc32c_append(self.crc, &self.buffer);
        let crc = put_trailer(&mut self.buffer, self.chunks, self.payload_bytes, before);
        self.drain_when(0)?;
        // Free the reserved space after the snapshot's end.
        self.file.set_len(self.written).naming("cut", &self.temporary)?;
        if !mutant!(SnapshotNotSynced) {
            self.file.sync_all().naming("sync", &self.temporary)?;
        }
        self.fs.rename(&self.temporary, &self.path).naming("rename into place", &self.path)?;
        crate::fs::sync_parent(&*self.fs, &self.path)?;
        self.values.unpin_replaced(self.id, &self.list);
        Ok(SnapshotInfo { id: self.id, len: self.written, crc })
    }

    /// Deletes the unfinished file.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn abandon(self) -> Result<(), StoreError> {
        Ok(self.fs.remove_file(&self.temporary).naming("delete", &self.temporary)?)
    }

    /// Writes the buffer out when it holds at least this much.
    fn drain_when(&mut self, least: usize) -> Result<(), StoreError> {
        if self.buffer.is_empty() || self.buffer.len() < least {
            return Ok(());
        }
        self.file.write_at(&self.buffer, self.written).naming("write", &self.temporary)?;
        self.crc = crc32c::crc32c_append(self.crc, &self.buffer);
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES);
        self.synced = sync_now_and_then(&*self.file, &self.temporary, self.synced, self.written)?;
        Ok(())
    }
}

/// Syncs the file if enough was written since the last sync; returns the offset up to which it is synced.
pub(super) fn sync_now_and_then(
    file: &dyn File,
    path: &std::path::Path,
    synced: u64,
    written: u64,
) -> Result<u64, IoFailure> {
    if written - synced < SYNC_EVERY_BYTES {
        return Ok(synced);
    }
    file.sync_data().naming("sync", path)?;
    Ok(written)
}

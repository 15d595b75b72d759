//! Receiving a snapshot from a peer, resumably: `incoming-<index>-<term>-<crc>-<length>.part`.
//!
//! The name identifies the exact file that is sent, so the partial file of an earlier stream or process is continued
//! only with the same file. After a power loss its end may read as zeros, and after a failed sync its data may be in
//! the cache but not on the disk. So a continued file is read back from the disk at the end, and a damaged one is
//! deleted and sent again.

use std::path::PathBuf;
use std::sync::Arc;

use outrigger_core::types::{Index, Term};

use crate::fs::{File, Naming, OpenMode};

use super::writer::sync_now_and_then;
use super::{PARTIAL, SnapshotId, SnapshotInfo, SnapshotReader, SnapshotStore, StoreError};

const PREFIX: &str = "incoming-";
const CHECK_SLICE_BYTES: usize = 1 << 20;
/// How much of the reserve is given up at a time while the disk is full.
const RESERVE_PART_BYTES: u64 = 16 << 20;

/// The snapshot file that a peer announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The snapshot's id.
    pub id: SnapshotId,
    /// CRC-32C of its whole file.
    pub crc: u32,
    /// The file's length in bytes.
    pub len: u64,
}

impl From<SnapshotInfo> for Transfer {
    fn from(info: SnapshotInfo) -> Self {
        let SnapshotInfo { id, len, crc } = info;
        Self { id, crc, len }
    }
}

impl Transfer {
    pub(super) fn file_name(&self) -> String {
        let Self { id, crc, len } = self;
        format!("{PREFIX}{:020}-{:020}-{crc:08x}-{len}{PARTIAL}", id.index.0, id.term.0)
    }

    /// Which snapshot a partial file is of; `None` for any other name.
    pub(super) fn parse_id(name: &str) -> Option<SnapshotId> {
        let mut parts = name.strip_prefix(PREFIX)?.strip_suffix(PARTIAL)?.split('-');
        let index = Index(parts.next()?.parse().ok()?);
        Some(SnapshotId { index, term: Term(parts.next()?.parse().ok()?) })
    }
}

/// A snapshot being received.
///
/// The caller ensures that there is only one at a time for each [`Transfer`].
#[derive(Debug)]
pub struct Incoming {
    store: SnapshotStore,
    transfer: Transfer,
    pub(super) path: PathBuf,
    file: Arc<dyn File>,
    offset: u64,
    synced: u64,
    /// Whether the file may read as valid without being on the disk: it was continued, or a sync failed.
    is_doubtful: bool,
}

impl Incoming {
    pub(super) fn open(store: &SnapshotStore, transfer: Transfer) -> Result<Self, StoreError> {
        let path = store.dir.join(transfer.file_name());
        let file = if store.fs.exists(&path).naming("look for", &path)? {
            store.fs.open(&path, OpenMode::ReadWrite).naming("open", &path)?
        } else {
            store.fs.create(&path).naming("create", &path)?
        };
        let mut offset = file.len().naming("measure", &path)?;
        if offset > transfer.len {
            file.set_len(0).naming("cut", &path)?;
            offset = 0;
        }
        let is_doubtful = offset > 0;
        Ok(Self { store: store.clone(), transfer, path, file, offset, synced: offset, is_doubtful })
    }

    /// How many bytes were received: the peer sends from here.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Writes a piece of the file, after checking the CRC-32C that the peer computed.
    ///
    /// # Errors
    /// [`StoreError::OutOfOrder`] and [`StoreError::BadPiece`] change nothing: the peer sends the right one.
    pub fn write_at(&mut self, offset: u64, bytes: &[u8], crc: u32) -> Result<(), StoreError> {
        if offset != self.offset {
            return Err(StoreError::OutOfOrder { expected: self.offset, found: offset });
        }
        let end = offset + bytes.len() as u64;
        if crc32c::crc32c(bytes) != crc || end > self.transfer.len {
            return Err(StoreError::BadPiece { offset });
        }
        while let Err(failure) = self.file.write_at(bytes, offset).naming("write", &self.path) {
            // A member on a full disk may need this snapshot to go on at all. Once it is installed, the old one's space is the next reserve.
            if !failure.is_no_space() || !self.store.give_back(RESERVE_PART_BYTES)? {
                return Err(failure.into());
            }
        }
        self.offset = end;
        let synced = sync_now_and_then(&*self.file, &self.path, self.synced, end);
        self.is_doubtful |= synced.is_err();
        self.synced = synced?;
        Ok(())
    }

    /// Checks the whole file, makes it durable and gives it its final name.
    ///
    /// The snapshot is used once a mark in the log names it.
    ///
    /// # Errors
    /// After [`StoreError::Incomplete`] or a failure of the disk, the partial file stays and can be resumed. After
    /// any other error it is deleted, and the transfer starts again.
    pub fn finish(self) -> Result<SnapshotInfo, StoreError> {
        let Transfer { id, crc: _, len } = self.transfer;
        if self.offset < len {
            return Err(StoreError::Incomplete { have: self.offset, want: len });
        }
        if self.is_doubtful {
            self.file.settle().naming("sync", &self.path)?;
        }
        if let Err(error) = self.check() {
            if !matches!(error, StoreError::Io(_)) {
                self.store.fs.remove_file(&self.path).naming("delete", &self.path)?;
            }
            return Err(error);
        }
        self.file.sync_all().naming("sync", &self.path)?;
        let path = self.store.path(id);
        self.store.fs.rename(&self.path, &path).naming("rename into place", &path)?;
        crate::fs::sync_parent(&*self.store.fs, &path)?;
        Ok(SnapshotInfo { id, len, crc: self.transfer.crc })
    }

    /// Deletes the partial file.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn abandon(self) -> Result<(), StoreError> {
        Ok(self.store.fs.remove_file(&self.path).naming("delete", &self.path)?)
    }

    /// Makes two independent checks: the bytes are the announced ones, and they are a valid snapshot of this cluster.
    fn check(&self) -> Result<(), StoreError> {
        let mut crc = 0;
        let mut buffer = vec![0; CHECK_SLICE_BYTES];
        let mut offset = 0;
        while offset < self.transfer.len {
            let read = self.file.read_at(&mut buffer, offset).naming("read", &self.path)?;
            if read == 0 {
                break;
            }
            crc = crc32c::crc32c_append(crc, buffer.get(..read).unwrap_or_default());
            offset += read as u64;
        }
        if crc != self.transfer.crc {
            let path = self.path.clone();
            return Err(StoreError::Damaged { path, offset: 0, reason: "it is not the file announced" });
        }
        let reader = SnapshotReader::open(&self.store, self.transfer.id, &self.path)?;
        if reader.has_list {
            return Err(reader.damaged(0, "it refers to the value files of another member"));
        }
        for chunk in reader.chunks() {
            drop(chunk?);
        }
        Ok(())
    }
}

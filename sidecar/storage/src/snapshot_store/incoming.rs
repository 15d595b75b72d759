//! Receiving a snapshot from a peer, resumably: `incoming-<index>-<term>-<crc>-<length>.part`.
//!
//! The name identifies the exact file that is sent, so the partial file of an earlier stream or process is continued
//! only with the same file. After a power loss its end may read as zeros, and after a failed sync its data may be in
//! the cache but not on the disk. So a continued file is read back from the disk at the end, and a damaged one is
//! deleted and sent again.
//!
//! A large snapshot has no such file, and is [unpacked](super::unpacking) instead.

use std::path::PathBuf;
use std::sync::{Arc, MutexGuard, PoisonError};

use outrigger_core::types::{Index, Term};

use crate::fs::{File, Naming, OpenMode};

use super::room::Room;
use super::unpacking::Unpacking;
use super::writer::sync_now_and_then;
use super::{PARTIAL, SnapshotId, SnapshotInfo, SnapshotReader, SnapshotStore, StoreError};

const PREFIX: &str = "incoming-";
const CHECK_SLICE_BYTES: usize = 1 << 20;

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
    /// `None` if the snapshot is unpacked.
    file: Option<Arc<dyn File>>,
    offset: u64,
    synced: u64,
    /// Whether the file may read as valid without being on the disk: it was continued, or a sync failed.
    is_doubtful: bool,
    /// Present while the old state may be given up.
    replacement: Option<Arc<()>>,
}

impl SnapshotStore {
    fn unpacking(&self) -> MutexGuard<'_, Option<Unpacking>> {
        self.unpacking.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unpacked_offset(&self, transfer: Transfer) -> u64 {
        self.unpacking().as_ref().filter(|it| it.transfer == transfer).map_or(0, Unpacking::offset)
    }

    /// Forgets the unpacked transfer if it is obsolete, and returns how many unfinished ones that has deleted.
    pub(super) fn discard_unpacking(
        &self,
        is_obsolete: impl Fn(Transfer) -> bool,
    ) -> Result<usize, StoreError> {
        let mut current = self.unpacking();
        let obsolete = current.take_if(|unpacking| is_obsolete(unpacking.transfer));
        obsolete
            .filter(|unpacking| !unpacking.is_finished)
            .map_or(Ok(0), |unpacking| unpacking.discard(self).map(|()| 1))
    }
}

impl Incoming {
    pub(super) fn open(store: &SnapshotStore, transfer: Transfer) -> Result<Self, StoreError> {
        let path = store.dir.join(transfer.file_name());
        let (file, offset) = if store.values.unpacks(transfer.len) {
            (None, store.unpacked_offset(transfer))
        } else {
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
            (Some(file), offset)
        };
        let is_doubtful = offset > 0;
        Ok(Self {
            store: store.clone(),
            transfer,
            path,
            file,
            offset,
            synced: offset,
            is_doubtful,
            replacement: None,
        })
    }

    /// How many bytes were received: the peer sends from here.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Says where the member's log ends now. If that is before the snapshot, a full disk may give up the values of the old state.
    ///
    /// Such a member cannot be elected, and is not part of the quorum that has the snapshot's last entry (ADR 13).
    pub fn log_ends_at(&mut self, last: Index) {
        self.replacement = (last < self.transfer.id.index).then(|| self.store.values.replacement());
    }

    const fn room(&self) -> Room<'_> {
        Room { store: &self.store, may_give_up_values: self.replacement.is_some() }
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
        let Some(file) = &self.file else {
            let written = self.unpack(|unpacking| unpacking.write(&self.store, bytes, self.room()));
            // After an error, the transfer may have kept the piece, or may start again.
            self.offset = if written.is_ok() { end } else { self.store.unpacked_offset(self.transfer) };
            return written;
        };
        self.room().retry(|| file.write_at(bytes, offset).naming("write", &self.path))?;
        self.offset = end;
        let synced = sync_now_and_then(&**file, &self.path, self.synced, end);
        self.is_doubtful |= synced.is_err();
        self.synced = synced?;
        Ok(())
    }

    /// Takes a step of an unpacked transfer. After any error but a write to a full disk, the transfer starts again.
    fn unpack(&self, step: impl FnOnce(&mut Unpacking) -> Result<(), StoreError>) -> Result<(), StoreError> {
        self.store.discard_unpacking(|other| other != self.transfer)?;
        let mut current = self.store.unpacking();
        // A purge may have discarded it.
        let expected = current.as_ref().map_or(0, Unpacking::offset);
        if expected != self.offset {
            return Err(StoreError::OutOfOrder { expected, found: self.offset });
        }
        let unpacking = match &mut *current {
            Some(unpacking) => unpacking,
            None => current.insert(Unpacking::begin(&self.store, self.transfer, self.room())?),
        };
        let stepped = if unpacking.is_finished { Ok(()) } else { step(unpacking) };
        let is_full = |error: &StoreError| matches!(error, StoreError::Io(failure) if failure.is_no_space() && matches!(failure.operation, "create" | "write"));
        if let Some(failed) = current.take_if(|_| stepped.as_ref().is_err_and(|error| !is_full(error))) {
            failed.discard(&self.store)?;
        }
        stepped
    }

    /// Checks the whole file, makes it durable and gives it its final name.
    ///
    /// The snapshot is used once a mark in the log names it.
    ///
    /// # Errors
    /// After [`StoreError::Incomplete`] or a failure of the disk, a partial file stays and can be resumed. After
    /// any other error it is deleted, and the transfer starts again.
    pub fn finish(self) -> Result<SnapshotInfo, StoreError> {
        let Transfer { id, crc, len } = self.transfer;
        if self.offset < len {
            return Err(StoreError::Incomplete { have: self.offset, want: len });
        }
        let Some(file) = &self.file else {
            self.unpack(|unpacking| unpacking.finish(&self.store, self.room()))?;
            return Ok(SnapshotInfo { id, len, crc });
        };
        if self.is_doubtful {
            file.settle().naming("sync", &self.path)?;
        }
        if let Err(error) = self.check(&**file) {
            if !matches!(error, StoreError::Io(_)) {
                self.store.fs.remove_file(&self.path).naming("delete", &self.path)?;
            }
            return Err(error);
        }
        file.sync_all().naming("sync", &self.path)?;
        let path = self.store.path(id);
        self.store.fs.rename(&self.path, &path).naming("rename into place", &path)?;
        crate::fs::sync_parent(&*self.store.fs, &path)?;
        Ok(SnapshotInfo { id, len, crc })
    }

    /// Deletes what has arrived.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn abandon(self) -> Result<(), StoreError> {
        if self.file.is_none() {
            return self.store.discard_unpacking(|transfer| transfer == self.transfer).map(drop);
        }
        Ok(self.store.fs.remove_file(&self.path).naming("delete", &self.path)?)
    }

    /// Makes two independent checks: the bytes are the announced ones, and they are a valid snapshot of this cluster.
    fn check(&self, file: &dyn File) -> Result<(), StoreError> {
        let mut crc = 0;
        let mut buffer = vec![0; CHECK_SLICE_BYTES];
        let mut offset = 0;
        while offset < self.transfer.len {
            let read = file.read_at(&mut buffer, offset).naming("read", &self.path)?;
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

//! Sends and receives snapshot files, with all disk access on blocking threads.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::types::{Index, MemberId};
pub use outrigger_shell::snapshots::{SnapshotError, Snapshots, id_of};
use outrigger_storage::snapshot_store::{Incoming, Outgoing, SnapshotId, StoreError, Transfer};

/// Why a snapshot could not be read or received.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// An error of the snapshot's file.
    #[error(transparent)]
    File(#[from] SnapshotError),
    /// The process ends.
    #[error("the process ends")]
    Stopping(#[from] tokio::task::JoinError),
}

impl From<StoreError> for AccessError {
    fn from(error: StoreError) -> Self {
        Self::File(error.into())
    }
}

/// Opens a finished snapshot for a peer.
///
/// # Errors
/// When the file is missing or damaged.
pub async fn open(files: &Snapshots, id: SnapshotId, to: MemberId) -> Result<OpenSnapshot, AccessError> {
    let files = files.clone();
    let open = tokio::task::spawn_blocking(move || files.outgoing(id, to));
    let file = open.await??;
    Ok(OpenSnapshot { transfer: file.info().into(), file: Arc::new(Mutex::new(file)) })
}

/// How many bytes of a transfer are on this disk already.
///
/// # Errors
/// When the disk fails.
pub async fn received(files: &Snapshots, transfer: Transfer) -> Result<u64, AccessError> {
    let store = files.store().clone();
    Ok(tokio::task::spawn_blocking(move || store.incoming(transfer)).await??.offset())
}

/// Begins or resumes a transfer, and deletes the partial files of all others; the caller runs only one at a time.
///
/// # Errors
/// When the disk fails.
pub async fn receive(files: &Snapshots, transfer: Transfer) -> Result<Receiving, AccessError> {
    let store = files.store().clone();
    let open = move || {
        let file = store.incoming(transfer)?;
        store.abandon_all_but(&transfer)?;
        Ok::<_, StoreError>(file)
    };
    let file = tokio::task::spawn_blocking(open).await??;
    Ok(Receiving { file, snapshots: files.clone(), id: transfer.id })
}

/// An open snapshot, which stays readable if it is purged meanwhile.
#[derive(Clone, Debug)]
pub struct OpenSnapshot {
    transfer: Transfer,
    file: Arc<Mutex<Outgoing>>,
}

impl OpenSnapshot {
    /// The transfer to announce to the peer.
    #[must_use]
    pub fn transfer(&self) -> Transfer {
        self.transfer
    }

    /// Reads at most `max_bytes` from `offset` on.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn read(&self, offset: u64, max_bytes: usize) -> Result<Bytes, AccessError> {
        let file = Arc::clone(&self.file);
        let read = move || file.lock().unwrap_or_else(PoisonError::into_inner).read_range(offset, max_bytes);
        Ok(tokio::task::spawn_blocking(read).await??)
    }
}

/// A snapshot that is being received; if its stream breaks, a later one can resume it.
#[derive(Debug)]
pub struct Receiving {
    file: Incoming,
    snapshots: Snapshots,
    id: SnapshotId,
}

impl Receiving {
    /// The offset at which the next piece must begin.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.file.offset()
    }

    /// See [`Incoming::log_ends_at`].
    pub fn log_ends_at(&mut self, last: Index) {
        self.file.log_ends_at(last);
    }

    /// Checks a piece against the peer's checksum, writes it and returns `self`.
    ///
    /// # Errors
    /// When the piece is damaged or out of order, or the disk fails.
    pub async fn write(mut self, offset: u64, piece: Bytes, crc: u32) -> Result<Self, AccessError> {
        let write = move || self.file.write_at(offset, &piece, crc).map(|()| self);
        Ok(tokio::task::spawn_blocking(write).await??)
    }

    /// Checks the whole file, persists it and returns its header.
    ///
    /// # Errors
    /// When the file is not the announced one, or the disk fails.
    pub async fn finish(self) -> Result<SnapshotHeader, AccessError> {
        let finish = move || {
            self.file.finish()?;
            Ok(self.snapshots.header(self.id)?)
        };
        tokio::task::spawn_blocking(finish).await?
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::path::Path;

    use outrigger_core::types::{ClusterId, Term};
    use outrigger_storage::fs::RealFs;
    use outrigger_storage::snapshot_store::SnapshotStore;

    use super::*;

    /// Leaders come and go while a member is brought up, and each sends a snapshot of its own.
    #[tokio::test]
    async fn interrupted_transfers_leave_no_more_than_one_file_behind() {
        let folder = tempfile::tempdir().unwrap();
        let files = in_dir(folder.path(), ClusterId(1));
        let piece = Bytes::from(vec![7; 1000]);
        for index in [30, 10, 20, 40] {
            let id = SnapshotId { index: Index(index), term: Term(2) };
            let transfer = Transfer { id, crc: 0, len: 5000 };
            for begun in [0, 1000] {
                assert_eq!(received(&files, transfer).await.unwrap(), begun);
                let stream = receive(&files, transfer).await.unwrap();
                drop(stream.write(begun, piece.clone(), crc32c::crc32c(&piece)).await.unwrap());
            }
            assert_eq!(files.store().usage().unwrap().bytes, 2000, "what this one wrote, to be resumed");
        }
    }

    /// Snapshots in a directory.
    pub(crate) fn in_dir(dir: &Path, cluster: ClusterId) -> Snapshots {
        Snapshots::new(SnapshotStore::new(Arc::new(RealFs), dir, cluster))
    }
}

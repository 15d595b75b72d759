//! Snapshots of a member's state as files: written from a view, restored at start and at install.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use outrigger_core::applier::Applier;
use outrigger_core::mvcc::View;
use outrigger_core::snapshot::{HeaderError, SnapshotHeader};
use outrigger_core::state_machine::{RestoreError, StateMachine};
use outrigger_core::types::MemberId;
use outrigger_core::values::{Unreadable, Values};
use outrigger_storage::snapshot_store::{
    Outgoing, SnapshotId, SnapshotReader, SnapshotStore, SnapshotWriter, StoreError, ValueList,
};

/// The time between two attempts to write a snapshot on a full disk; until one succeeds, the log releases nothing.
pub const RETRY: Duration = Duration::from_secs(10);

/// Room in the reserve for a snapshot's framing, and for values that a full disk did not take.
const MARGIN_BYTES: u64 = 1 << 20;

/// Why a snapshot could not be written or read.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file cannot be written or read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The header does not decode.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The snapshot is no longer wanted.
    #[error("writing the snapshot was interrupted")]
    CutOff,
    /// The chunks cannot be restored.
    #[error("the snapshot cannot be restored")]
    Restore(#[from] RestoreError),
}

impl SnapshotError {
    /// Whether a call to the disk failed, for whatever reason.
    #[must_use]
    pub const fn is_of_the_disk(&self) -> bool {
        match self {
            Self::Store(StoreError::Io(_)) => true,
            Self::Store(
                StoreError::NotFound { .. }
                | StoreError::Damaged { .. }
                | StoreError::DamagedValues { .. }
                | StoreError::MissingValues { .. }
                | StoreError::Unreadable(_)
                | StoreError::Version { .. }
                | StoreError::OtherCluster { .. }
                | StoreError::OtherSnapshot { .. }
                | StoreError::PartSize { .. }
                | StoreError::OutOfOrder { .. }
                | StoreError::BadPiece { .. }
                | StoreError::Incomplete { .. },
            )
            | Self::Header(_)
            | Self::CutOff
            | Self::Restore(_) => false,
        }
    }

    /// Whether the disk was full: nothing is damaged, but the snapshot was not written.
    #[must_use]
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::Store(error) => error.is_no_space(),
            Self::Header(_) | Self::CutOff | Self::Restore(_) => false,
        }
    }
}

/// The snapshots of one data directory; cheap to clone.
#[derive(Clone, Debug)]
pub struct Snapshots {
    store: SnapshotStore,
    /// The last snapshot that failed to verify before a transfer, until the scrub takes it.
    damaged: Arc<Mutex<Option<(SnapshotId, StoreError)>>>,
}

/// A snapshot that can be restored even if it is purged meanwhile.
#[derive(Debug)]
pub(crate) struct OpenSnapshot {
    file: SnapshotReader,
    values: Values,
}

/// The snapshot's id, which is a part of its header and names its file.
#[must_use]
pub fn id_of(header: &SnapshotHeader) -> SnapshotId {
    SnapshotId { index: header.index, term: header.term }
}

impl Snapshots {
    /// The snapshots of a store.
    #[must_use]
    pub fn new(store: SnapshotStore) -> Self {
        Self { store, damaged: Arc::default() }
    }

    /// Writes a self-contained snapshot, makes it durable, and returns the file's length.
    ///
    /// Blocks. The snapshot is used once the log has its mark. On a full disk it is written again into the reserved
    /// space, and `chunks` is called a second time.
    ///
    /// # Errors
    /// When the disk fails, or is full and the reserve is too small or gone.
    pub fn write<C: Iterator<Item = Bytes>>(
        &self,
        header: &SnapshotHeader,
        chunks: impl Fn() -> C,
    ) -> Result<u64, SnapshotError> {
        self.write_while(header, &ValueList::default(), || chunks().map(Ok), |_| Ok(()))
    }

    /// As [`Snapshots::write`], for a member's own state: stored values stay in their files, and sparse value files are emptied.
    ///
    /// `go_on` is called without a file after each moved value, then before each chunk and before the file gets its name.
    ///
    /// `go_on` may sync the file, pause, or stop the snapshot with [`SnapshotError::CutOff`].
    ///
    /// # Errors
    /// Those of `go_on` and of [`Snapshots::write`].
    pub fn write_view(
        &self,
        header: &SnapshotHeader,
        view: &View,
        mut go_on: impl FnMut(Option<&mut SnapshotWriter>) -> Result<(), SnapshotError>,
    ) -> Result<u64, SnapshotError> {
        let file_bytes = view.size_bytes() - view.stored_bytes() + view.app_log().total_bytes();
        let kept_bytes = file_bytes + header.encode().len() as u64 + MARGIN_BYTES;
        let values = self.store.prepare_values(view, kept_bytes, || go_on(None))?;
        let chunks = || view.chunks_referring(|file, extent| values.covers(file, extent));
        self.write_while(header, &values, chunks, |file| go_on(Some(file)))
    }

    fn write_while<C: Iterator<Item = Result<Bytes, Unreadable>>>(
        &self,
        header: &SnapshotHeader,
        values: &ValueList,
        chunks: impl Fn() -> C,
        mut go_on: impl FnMut(&mut SnapshotWriter) -> Result<(), SnapshotError>,
    ) -> Result<u64, SnapshotError> {
        let (id, encoded) = (id_of(header), header.encode());
        let mut fill = |begun: Result<SnapshotWriter, StoreError>| -> Result<u64, SnapshotError> {
            let mut file = begun?;
            for chunk in chunks() {
                go_on(&mut file)?;
                file.chunk(&chunk.map_err(StoreError::from)?)?;
            }
            go_on(&mut file)?;
            Ok(file.finish()?.len)
        };
        let mut written = fill(self.store.begin_with(id, &encoded, values));
        if written.as_ref().is_err_and(SnapshotError::is_no_space) && self.store.discard_transfers(id)? > 0 {
            written = fill(self.store.begin_with(id, &encoded, values));
        }
        let written = match written {
            Err(error) if error.is_no_space() => {
                self.store.discard_unfinished(id)?;
                match fill(self.store.begin_in_reserve(id, &encoded, values)) {
                    Err(SnapshotError::Store(StoreError::NotFound { .. })) => Err(error),
                    Err(too_large) => {
                        // Else the log takes the space, and no snapshot of a leader fits either.
                        self.store.put_back(id)?;
                        Err(too_large)
                    }
                    written => written,
                }
            }
            other => other,
        };
        if written.is_err() {
            // If this fails too, the first error already reports the disk.
            drop(self.store.discard_unfinished(id));
        }
        written
    }

    /// Reads the header of a finished snapshot; blocks.
    ///
    /// # Errors
    /// When it is not there or damaged.
    pub fn header(&self, id: SnapshotId) -> Result<SnapshotHeader, SnapshotError> {
        Ok(SnapshotHeader::decode(self.store.open(id)?.header())?)
    }

    /// Restores the state that a finished snapshot holds; blocks.
    ///
    /// # Errors
    /// When it is not there or damaged.
    pub fn restore<S: StateMachine>(&self, header: &SnapshotHeader) -> Result<Applier<S>, SnapshotError> {
        self.restore_from(header, self.open(id_of(header))?)
    }

    /// Opens a finished snapshot and its value files, to restore it; blocks.
    pub(crate) fn open(&self, id: SnapshotId) -> Result<OpenSnapshot, StoreError> {
        let file = self.store.open(id)?;
        let values = self.store.values_of(&file)?;
        self.store.values().keep_for_restore(&values.files);
        Ok(OpenSnapshot { file, values })
    }

    /// As [`Snapshots::restore`], from an open snapshot.
    pub(crate) fn restore_from<S: StateMachine>(
        &self,
        header: &SnapshotHeader,
        OpenSnapshot { file, values }: OpenSnapshot,
    ) -> Result<Applier<S>, SnapshotError> {
        let mut chunks = file
            .chunks()
            .map(|chunk| chunk.map_err(|error| Box::new(error) as Box<dyn std::error::Error + Send + Sync>));
        let applier = Applier::restore_with(header, &mut chunks, values)?;
        // Read to the end, even if the state machine stops earlier: the last item tells whether the whole file
        // validates.
        for rest in chunks {
            rest.map_err(|source| RestoreError::Source { chunk: usize::MAX, source })?;
        }
        self.store().values().restored();
        Ok(applier)
    }

    /// Opens a finished snapshot for a follower; blocks.
    ///
    /// The file is verified first. Otherwise a follower would reject the same damaged bytes again and again.
    ///
    /// # Errors
    /// When it is not there or damaged.
    pub fn outgoing(&self, id: SnapshotId, to: MemberId) -> Result<Outgoing, StoreError> {
        let verify = || self.store.open(id)?.chunks().try_for_each(|chunk| chunk.map(drop));
        if let Err(error) = verify() {
            *self.damaged.lock().unwrap_or_else(PoisonError::into_inner) = Some((id, error));
            // A repair may have rewritten the file meanwhile.
            verify()?;
        }
        self.store.outgoing(id, to)
    }

    pub(crate) fn take_damaged(&self) -> Option<(SnapshotId, StoreError)> {
        self.damaged.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// The store that holds the files.
    #[must_use]
    pub const fn store(&self) -> &SnapshotStore {
        &self.store
    }
}

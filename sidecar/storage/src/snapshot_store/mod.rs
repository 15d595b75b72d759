//! Snapshots on disk: `snap/snap-<index>-<term>` (decimal, 20 digits each), written whole or not at all.
//!
//! A snapshot is written to a temporary file, which is synced and renamed, and then the directory is synced. A snapshot
//! is used only if a mark in the log names it: a crash between the rename and the mark leaves a file that is never
//! used.

mod format;
mod holds;
mod incoming;
mod outgoing;
mod reader;
mod reserve;
mod room;
mod unpacking;
mod values;
mod writer;

#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use outrigger_core::log::SnapshotMark;
use outrigger_core::mvcc::View;
use outrigger_core::types::{ClusterId, Index, Term};
use outrigger_core::values::{Unreadable, ValueStore, Values};

use crate::fs::{FileSystem, IoFailure, Naming, OpenMode};

pub use format::MAX_CHUNK_BYTES;
pub use holds::Hold;
pub use incoming::{Incoming, Transfer};
pub use outgoing::Outgoing;
pub use reader::{Chunks, SnapshotReader};
pub(crate) use reserve::{give_back, release_reserve};
pub use values::{MAX_INLINE_BYTES, Peers, ValueList, ValueLog, ValueOptions, ValueScan, ValueStats};
pub use writer::SnapshotWriter;

const PREFIX: &str = "snap-";
const TEMPORARY: &str = ".tmp";
const PARTIAL: &str = ".part";
/// How much of the reserve is given up at a time for moving values on a full disk.
const ROOM_BYTES: u64 = 4 << 20;

/// A snapshot's id: the applied index that it holds, and the term of the entry there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotId {
    /// The applied index.
    pub index: Index,
    /// The term of the entry there.
    pub term: Term,
}

impl From<&SnapshotMark> for SnapshotId {
    fn from(mark: &SnapshotMark) -> Self {
        Self { index: mark.index, term: mark.term }
    }
}

impl SnapshotId {
    fn file_name(self) -> String {
        format!("{PREFIX}{:020}-{:020}", self.index.0, self.term.0)
    }

    fn parse(name: &str) -> Option<Self> {
        let (index, term) = name.strip_prefix(PREFIX)?.split_once('-')?;
        let id = Self { index: Index(index.parse().ok()?), term: Term(term.parse().ok()?) };
        (id.file_name() == name).then_some(id)
    }
}

/// A finished snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// The snapshot's id.
    pub id: SnapshotId,
    /// The file's length in bytes.
    pub len: u64,
    /// CRC-32C of the whole file.
    pub crc: u32,
}

/// Why a snapshot cannot be written, read or received.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// There is no such file.
    #[error("there is no snapshot at {}", path.display())]
    NotFound {
        /// Where it should be.
        path: PathBuf,
    },
    /// The file does not validate.
    #[error("snapshot {} is damaged at byte {offset}: {reason}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where, in bytes.
        offset: u64,
        /// What is wrong.
        reason: &'static str,
    },
    /// A value file does not validate.
    #[error("value file {} is damaged at byte {offset}: {reason}", path.display())]
    DamagedValues {
        /// The file.
        path: PathBuf,
        /// Where, in bytes.
        offset: u64,
        /// What is wrong.
        reason: &'static str,
    },
    /// A value file was set aside after a value in it failed its checksum, or is gone.
    #[error("value file {} cannot be used: {reason}", path.display())]
    MissingValues {
        /// The file.
        path: PathBuf,
        /// Why it is not there.
        reason: &'static str,
    },
    /// A value that the snapshot must contain cannot be read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The file is valid, but has another format version.
    #[error("snapshot {} has format version {version}, which this version cannot read: run the newer one", path.display())]
    Version {
        /// The file.
        path: PathBuf,
        /// The file's format version.
        version: u32,
    },
    /// A snapshot of another cluster.
    #[error("snapshot {} is of cluster {found:016x}, not of {expected:016x}", path.display(), found = found.0, expected = expected.0)]
    OtherCluster {
        /// The file.
        path: PathBuf,
        /// The cluster in the file.
        found: ClusterId,
        /// The cluster expected.
        expected: ClusterId,
    },
    /// The file holds another snapshot than its name or its sender says.
    #[error("snapshot {} holds index {} and term {}", path.display(), found.index, found.term)]
    OtherSnapshot {
        /// The file.
        path: PathBuf,
        /// What it holds.
        found: SnapshotId,
    },
    /// A chunk (or the header) is empty or too large.
    #[error("a snapshot's part of {bytes} bytes is refused: give 1 to {limit}")]
    PartSize {
        /// Its size.
        bytes: usize,
        /// The largest size allowed.
        limit: usize,
    },
    /// A received piece does not continue the file; send from `expected`.
    #[error("a piece at byte {found} was received where byte {expected} is expected: send from there")]
    OutOfOrder {
        /// The offset due.
        expected: u64,
        /// The offset received.
        found: u64,
    },
    /// A received piece was damaged on the way; send it again.
    #[error("the piece at byte {offset} was damaged in transit: send it again")]
    BadPiece {
        /// Its offset.
        offset: u64,
    },
    /// The transfer is not complete; send the rest.
    #[error("{have} of {want} bytes were received: send the rest")]
    Incomplete {
        /// Bytes received.
        have: u64,
        /// Bytes announced.
        want: u64,
    },
    /// The disk failed.
    #[error(transparent)]
    Io(#[from] IoFailure),
}

impl StoreError {
    /// Whether the disk did not respond in time, which says nothing about its data.
    #[must_use]
    pub fn is_timeout(&self) -> bool {
        matches!(self, Self::Io(failure) if failure.source.kind() == io::ErrorKind::TimedOut)
    }

    /// Whether the disk was full: nothing is damaged, but the snapshot was not written.
    #[must_use]
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::Io(failure) => failure.is_no_space(),
            Self::NotFound { .. }
            | Self::Damaged { .. }
            | Self::DamagedValues { .. }
            | Self::MissingValues { .. }
            | Self::Unreadable(_)
            | Self::Version { .. }
            | Self::OtherCluster { .. }
            | Self::OtherSnapshot { .. }
            | Self::PartSize { .. }
            | Self::OutOfOrder { .. }
            | Self::BadPiece { .. }
            | Self::Incomplete { .. } => false,
        }
    }
}

/// What the snapshots take on the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotUsage {
    /// The number of finished snapshots.
    pub snapshots: usize,
    /// Bytes of all files, including unfinished snapshots, value files and the reserve.
    pub bytes: u64,
}

/// The snapshots of one data directory.
///
/// Clones share the directory. All methods may be called from any thread.
#[derive(Clone, Debug)]
pub struct SnapshotStore {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    cluster: ClusterId,
    /// Held while the reserve grows or is used: a file that becomes a snapshot must not grow at the same time.
    reserve: Arc<Mutex<()>>,
    values: Arc<ValueLog>,
    /// The large transfer that is under way, or that has ended and is not marked yet.
    unpacking: Arc<Mutex<Option<unpacking::Unpacking>>>,
    /// Takes the values of a restored snapshot that are in no value file.
    sink: Option<Arc<dyn ValueStore>>,
}

/// The snapshots' folder inside a data directory.
#[must_use]
pub fn snapshot_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("snap")
}

impl SnapshotStore {
    /// The store in `data_dir`, which only reads value files; this does not access the disk.
    #[must_use]
    pub fn new(fs: Arc<dyn FileSystem>, data_dir: &Path, cluster: ClusterId) -> Self {
        let dir = snapshot_dir(data_dir);
        let values = Arc::new(ValueLog::new(Arc::clone(&fs), dir.clone(), None));
        Self { fs, dir, cluster, reserve: Arc::default(), values, unpacking: Arc::default(), sink: None }
    }

    /// The store of a running member, which also writes value files. Only one may exist for a directory.
    #[must_use]
    pub fn with_values(self, options: ValueOptions) -> Self {
        let values = Arc::new(ValueLog::new(Arc::clone(&self.fs), self.dir.clone(), Some(options)));
        Self { sink: Some(Arc::clone(&values) as _), values, ..self }
    }

    /// The store of a stopped member, whose state is read: values that are in no value file go to temporary files.
    #[must_use]
    pub fn with_scratch(self) -> Self {
        Self { sink: Some(Arc::new(values::Scratch::new(Arc::clone(&self.fs), self.dir.clone()))), ..self }
    }

    /// As [`Self::with_scratch`], for an import, which fails if a value is left in memory.
    #[must_use]
    pub fn with_scratch_for_import(self) -> Self {
        let scratch = values::Scratch::new(Arc::clone(&self.fs), self.dir.clone()).without_memory();
        Self { sink: Some(Arc::new(scratch)), ..self }
    }

    /// Where the values of a self-contained snapshot go when it is restored.
    #[must_use]
    pub fn new_values(&self) -> Values {
        Values { store: self.sink.clone(), files: self.values.only_absent() }
    }

    /// The value files.
    #[must_use]
    pub fn values(&self) -> &ValueLog {
        &self.values
    }

    /// From now on, a value that cannot be read is fetched from these peers.
    pub fn repair_values_from(&self, peers: Weak<dyn Peers>) {
        self.values.repair_from(peers);
    }

    /// The value files for restoring a snapshot. A purge deletes none of them while the result lives.
    ///
    /// # Errors
    /// When one that it refers to cannot be opened, or has faulted the volume. [`StoreError::NotFound`] if a purge has deleted one.
    pub fn values_of(&self, snapshot: &SnapshotReader) -> Result<Values, StoreError> {
        let files = self.values.pin(snapshot.info().id, &snapshot.value_list()?)?;
        Ok(Values { files, store: self.sink.clone() })
    }

    /// Makes the view's stored values durable for its snapshot, after moving them out of sparse files.
    ///
    /// On a full disk this may use the reserve, except for `kept_bytes`. `go_on` is called after each moved value.
    ///
    /// # Errors
    /// Those of `go_on`, and when the disk fails.
    pub fn prepare_values<E: From<StoreError>>(
        &self,
        view: &View,
        kept_bytes: u64,
        go_on: impl FnMut() -> Result<(), E>,
    ) -> Result<ValueList, E> {
        // A failing disk is reported by the writes that follow.
        let make_room = || {
            let spare_bytes = self.reserved().unwrap_or(0).saturating_sub(kept_bytes);
            spare_bytes > 0 && self.give_back(spare_bytes.min(ROOM_BYTES)).unwrap_or(false)
        };
        // The previous snapshot may have used up the reserve. Moved values must not take the last free space then, because their old
        // files are deleted only after this snapshot is written.
        let may_move = || match self.reserve(kept_bytes) {
            Err(error) if error.is_no_space() => Ok(false),
            reserved => reserved.map(|()| true),
        };
        self.values.prepare(view, may_move, make_room, go_on)
    }

    /// Begins a self-contained snapshot, which becomes visible with [`SnapshotWriter::finish`].
    ///
    /// # Errors
    /// When the disk fails or the header is too large.
    pub fn begin(&self, id: SnapshotId, header: &[u8]) -> Result<SnapshotWriter, StoreError> {
        self.begin_with(id, header, &ValueList::default())
    }

    /// As [`SnapshotStore::begin`], for a snapshot that refers to these value files.
    ///
    /// # Errors
    /// As [`SnapshotStore::begin`].
    pub fn begin_with(
        &self,
        id: SnapshotId,
        header: &[u8],
        values: &ValueList,
    ) -> Result<SnapshotWriter, StoreError> {
        self.make_dir()?;
        let temporary = self.temporary(id);
        let file = self.fs.create(&temporary).naming("create", &temporary)?;
        SnapshotWriter::over(self, id, header, values, file)
    }

    /// Opens a finished snapshot; its header and trailer are checked now, its chunks as they are read.
    ///
    /// # Errors
    /// When there is none, or it does not validate.
    pub fn open(&self, id: SnapshotId) -> Result<SnapshotReader, StoreError> {
        SnapshotReader::open(self, id, &self.path(id))
    }

    /// Reads the whole snapshot that a mark names, and checks every byte of it.
    ///
    /// # Errors
    /// When it is not there or not whole.
    pub fn verify(&self, mark: &SnapshotMark) -> Result<SnapshotInfo, StoreError> {
        let reader = self.open(mark.into())?;
        for chunk in reader.chunks() {
            drop(chunk?);
        }
        Ok(reader.info())
    }

    /// Begins or resumes receiving a snapshot.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn incoming(&self, transfer: Transfer) -> Result<Incoming, StoreError> {
        self.make_dir()?;
        Incoming::open(self, transfer)
    }

    /// Deletes the partial files of all transfers but this one, and returns how many were deleted.
    ///
    /// Each leader sends a snapshot of its own, so a partial file from another leader is never resumed and would stay
    /// on the disk. Only the receiver may call this: a partial file that is still written to must not be deleted.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn abandon_all_but(&self, transfer: &Transfer) -> Result<usize, StoreError> {
        let kept = (!self.values.unpacks(transfer.len)).then(|| transfer.file_name());
        let unpacked = self.discard_unpacking(|other| other != *transfer)?;
        Ok(unpacked
            + self.delete(|name| Transfer::parse_id(name).is_some() && Some(name) != kept.as_deref())?)
    }

    /// The finished snapshots, oldest first, marked or not.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn list(&self) -> Result<Vec<SnapshotId>, StoreError> {
        let entries = self.fs.list(&self.dir).naming("list", &self.dir)?;
        let mut ids: Vec<_> = entries.iter().filter_map(|entry| SnapshotId::parse(&entry.name)).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Deletes the snapshots older than `newest`, whose mark must be durable, and returns how many files were deleted.
    ///
    /// Readers that have a deleted snapshot open keep reading it. Partial transfers up to and including `newest` are
    /// deleted too.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn purge(&self, newest: &SnapshotMark) -> Result<usize, StoreError> {
        let newest = SnapshotId::from(newest);
        self.values.unpin_before(newest);
        self.discard_unpacking(|transfer| transfer.id <= newest)?;
        self.delete(|name| match SnapshotId::parse(name) {
            Some(id) => id < newest,
            None => {
                Transfer::parse_id(name).is_some_and(|id| id <= newest)
                    || holds::parse(name).is_some_and(|(index, _)| index <= newest.index)
            }
        })
    }

    /// Deletes the partial transfers of snapshots up to this one, which nobody needs any more; returns how many there were.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn discard_transfers(&self, upto: SnapshotId) -> Result<usize, StoreError> {
        let unpacked = self.discard_unpacking(|transfer| transfer.id <= upto)?;
        Ok(unpacked + self.delete(|name| Transfer::parse_id(name).is_some_and(|id| id <= upto))?)
    }

    /// Deletes all files but the marked snapshot, its value files, the reserve and transfers that may resume, and returns how many were
    /// deleted.
    ///
    /// Call it at start, before anything is written here.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn discard_unmarked(&self, marked: Option<&SnapshotMark>) -> Result<usize, StoreError> {
        let marked = marked.map(SnapshotId::from);
        let names = self.fs.list(&self.dir).naming("list", &self.dir)?;
        let needed =
            match marked.filter(|_| names.iter().any(|entry| values::parse_id(&entry.name).is_some())) {
                Some(id) => self.open(id)?.value_list()?,
                None => ValueList::default(),
            };
        self.delete(|name| match (SnapshotId::parse(name), Transfer::parse_id(name)) {
            (Some(id), _) => Some(id) != marked,
            (None, Some(id)) => Some(id) <= marked,
            (None, None) => {
                name.ends_with(TEMPORARY)
                    || values::parse_id(name).is_some_and(|id| !needed.0.contains_key(&id))
            }
        })
    }

    /// What the snapshots take on the disk.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn usage(&self) -> Result<SnapshotUsage, StoreError> {
        let mut usage = SnapshotUsage::default();
        for entry in self.fs.list(&self.dir).naming("list", &self.dir)? {
            let path = self.dir.join(&entry.name);
            // The file may be deleted between the two calls.
            match self.fs.open(&path, OpenMode::Read) {
                Ok(file) => usage.bytes += file.len().naming("measure", &path)?,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(source) => return Err(IoFailure { operation: "open", path, source }.into()),
            }
            usage.snapshots += usize::from(SnapshotId::parse(&entry.name).is_some());
        }
        Ok(usage)
    }

    fn delete(&self, is_to_go: impl Fn(&str) -> bool) -> Result<usize, StoreError> {
        let mut gone = 0;
        for entry in self.fs.list(&self.dir).naming("list", &self.dir)? {
            if is_to_go(&entry.name) {
                let path = self.dir.join(&entry.name);
                match self.fs.remove_file(&path) {
                    // Another thread deleted it first.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    removed => removed.naming("delete", &path)?,
                }
                gone += 1;
            }
        }
        if gone > 0 {
            self.fs.sync_dir(&self.dir).naming("sync the directory", &self.dir)?;
        }
        Ok(gone)
    }

    fn make_dir(&self) -> Result<(), StoreError> {
        if !self.fs.exists(&self.dir).naming("look for", &self.dir)? {
            self.fs.create_dir(&self.dir).naming("create the directory", &self.dir)?;
        }
        // Also for an existing directory: a process that was killed right here never synced its name, and a power cut
        // would later remove it with all its contents.
        Ok(crate::fs::sync_parent(&*self.fs, &self.dir)?)
    }

    fn path(&self, id: SnapshotId) -> PathBuf {
        self.dir.join(id.file_name())
    }
}

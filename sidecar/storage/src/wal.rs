//! Opening the write-ahead log: recovery, then a writer for one thread and readers for any.

use std::path::Path;
use std::sync::Arc;

use outrigger_core::log::Recovered;
use outrigger_core::types::{ClusterId, MemberId};

use crate::fs::FileSystem;
use crate::index::Marked;
use crate::reader::LogReader;
use crate::recovery;
use crate::recovery::report::{OpenError, OpenReport};
use crate::segment::{BLOCK_BYTES, MAX_SEGMENT_SIZE_BYTES, MIN_SEGMENT_SIZE_BYTES, wal_dir};
use crate::snapshot_store::SnapshotStore;
use crate::writer::{Setup, Writer};

/// The default segment size.
pub const DEFAULT_SEGMENT_SIZE_BYTES: u64 = 64 << 20;

/// The default payload limit of a frame, which bounds the memory for reading a frame back.
pub const DEFAULT_MAX_FRAME_BYTES: usize = 8 << 20;

/// How to open a log.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// The log's cluster; part of every checksum.
    pub cluster: ClusterId,
    /// The disk's member; part of every checksum.
    pub member: MemberId,
    /// The segment size, a multiple of 4,096; existing segments of another size stay in use.
    pub segment_size_bytes: u64,
    /// The payload limit of a frame: larger batches are split, and a larger entry gets a frame of its own.
    pub max_frame_bytes: usize,
    /// Spare segments kept in reserve against a full disk.
    pub spare_segments: usize,
    /// Whether the identity says that this member belongs to the cluster.
    ///
    /// The log was then durable before. If it is empty now, the member has lost its vote and must not take part.
    pub must_exist: bool,
}

impl WalOptions {
    /// The defaults for this member of this cluster, on a disk that may be empty.
    #[must_use]
    pub const fn new(cluster: ClusterId, member: MemberId) -> Self {
        Self {
            cluster,
            member,
            segment_size_bytes: DEFAULT_SEGMENT_SIZE_BYTES,
            max_frame_bytes: DEFAULT_MAX_FRAME_BYTES,
            spare_segments: 2,
            must_exist: false,
        }
    }
}

/// A log just opened.
#[derive(Debug)]
pub struct Opened {
    /// The state that it holds.
    pub recovered: Recovered,
    /// Appends to the log.
    pub writer: Writer,
    /// Reads entries back; cheap to clone.
    pub reader: LogReader,
    /// What recovery found, for the log output of the process.
    pub report: OpenReport,
}

/// The write-ahead log.
#[derive(Clone, Copy, Debug)]
pub struct Wal;

impl Wal {
    /// Opens the log in `data_dir` and recovers its state.
    ///
    /// The caller holds the directory's lock. A torn tail is copied, sealed off and reported. Otherwise only files that
    /// were never part of the log are changed.
    ///
    /// # Errors
    /// After any [`OpenError`] the member must neither vote nor serve.
    pub fn open(fs: Arc<dyn FileSystem>, data_dir: &Path, options: WalOptions) -> Result<Opened, OpenError> {
        let WalOptions { cluster, member, segment_size_bytes, max_frame_bytes, spare_segments, must_exist } =
            options;
        let bounds = MIN_SEGMENT_SIZE_BYTES..=MAX_SEGMENT_SIZE_BYTES;
        if !bounds.contains(&segment_size_bytes) || !segment_size_bytes.is_multiple_of(BLOCK_BYTES) {
            let (min, max) = bounds.into_inner();
            return Err(OpenError::SegmentSize { bytes: segment_size_bytes, min, max });
        }
        let snapshots = SnapshotStore::new(Arc::clone(&fs), data_dir, cluster);
        let dir = wal_dir(data_dir);
        let setup = Setup { fs, dir, cluster, member, segment_size_bytes, max_frame_bytes, spare_segments };
        recovery::prepare_dir(&setup)?;
        let (recovered, writer, report) = recovery::recover(setup, &snapshots, must_exist)?;
        writer.shared.lock().marked = recovered.snapshot.as_ref().map(|mark| Marked::after(None, mark));
        let reader =
            LogReader::new(Arc::clone(&writer.shared), Arc::clone(&writer.setup.fs), cluster, member);
        Ok(Opened { recovered, writer, reader, report })
    }
}

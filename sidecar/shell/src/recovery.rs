//! From the disk to a node: log, snapshot, replay up to the persisted commit, then the node.

use std::path::Path;
use std::sync::Arc;

use outrigger_core::applier::{Applier, ApplyTask};
use outrigger_core::error::Fatal;

use outrigger_core::log::{Recovered as RecoveredLog, Seed};
use outrigger_core::mvcc::KeySpace;
use outrigger_core::node::{Node, NodeConfig};
use outrigger_core::rebuild::{Rebuild, forms};

use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::types::{ClusterId, Index};
use outrigger_storage::fs::FileSystem;
use outrigger_storage::snapshot_store::{SnapshotStore, ValueOptions};
use outrigger_storage::{LogReader, OpenError, OpenReport, Opened, ReadError, Wal, WalOptions, Writer};

use crate::repair::Unblocker;
use crate::snapshots::{SnapshotError, Snapshots};

/// Bytes of entries read back at once.
const CHUNK_BYTES: usize = 4 << 20;

/// Why a node cannot be recovered.
///
/// The member must neither vote nor serve. Unless the disk itself failed ([`RecoveryError::is_of_the_disk`]),
/// [`crate::fault::of_recovery`] tells what may happen to the volume.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The log does not open.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Entries that the log has cannot be read back.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The snapshot that the log continues from cannot be restored.
    #[error("the snapshot that the WAL starts from cannot be restored")]
    Snapshot(#[from] SnapshotError),
    /// Entries that the log says it has are not in it.
    #[error("WAL entries {first}..{end} cannot be replayed: entry {first} is missing")]
    Gap {
        /// The first one.
        first: Index,
        /// The index after the last one.
        end: Index,
    },
    /// The state of a stopped member is incomplete.
    #[error(
        "{values} keys have damaged values: use another member's volume, or export the rest with `outrigger snapshot export --skip-damaged`, which lists them"
    )]
    DamagedValues {
        /// The current values that cannot be read.
        values: usize,
    },
    /// The WAL of a stopped member has a transaction that cannot be replayed.
    #[error(
        "the transaction at index {index} compares a damaged value with < or >, and later writes may depend on its outcome: {transaction}. Use another member's volume or a backup, or export this volume with the result of that comparison: `--assume {index}=true` or `--assume {index}=false`; a list such as `{index}=true,false` for several comparisons; or `{index}=skip` if its client got DataLoss"
    )]
    UnknownOutcome {
        /// Its entry.
        index: Index,
        /// What it compares and writes.
        transaction: String,
    },
    /// A committed entry does not decode, or does not fit the state.
    #[error("the WAL cannot be replayed")]
    Rebuild(#[from] Fatal),
}

impl RecoveryError {
    /// Whether a call to the disk failed, in any layer.
    ///
    /// What the disk holds is then unknown. Damage is different: the disk returned wrong data without an error.
    #[must_use]
    pub fn is_of_the_disk(&self) -> bool {
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            if error.is::<std::io::Error>() {
                return true;
            }
            cause = error.source();
        }
        false
    }
}

/// A member as it was when it stopped.
#[derive(Debug)]
pub struct Recovered {
    /// Ready to run.
    pub node: Node,
    /// The state machine, applied up to the persisted commit index, or up to an entry that needs a damaged value.
    pub applier: Applier<KeySpace>,
    /// Gets the applier past such entries.
    pub unblocker: Unblocker,
    /// Appends at the log's end.
    pub writer: Writer,
    /// Reads entries back.
    pub reader: LogReader,
    /// The snapshot files; all but the marked one are gone.
    pub store: SnapshotStore,
    /// The members to dial before the log names others.
    pub seeds: Vec<Seed>,
    /// What recovery found, for the log output of the process.
    pub report: OpenReport,
    /// The state that the log held.
    pub log: RecoveredLog,
}

/// Recovers the log, the state and the node; blocks.
///
/// # Errors
/// [`RecoveryError`].
pub fn recover(
    fs: Arc<dyn FileSystem>,
    dir: &Path,
    options: WalOptions,
    config: NodeConfig,
    values: ValueOptions,
) -> Result<Recovered, RecoveryError> {
    let cluster = options.cluster;
    let mut opened = Wal::open(Arc::clone(&fs), dir, options)?;
    let store = SnapshotStore::new(fs, dir, cluster).with_values(values);
    store.discard_unmarked(opened.recovered.snapshot.as_ref()).map_err(SnapshotError::from)?;
    let log = opened.recovered.clone();
    let seeds = log.seeds.clone();
    let unblocker =
        Unblocker::new(config.own.id, store.clone(), log.last_index).map_err(SnapshotError::from)?;
    let restored = restore(&opened, &store, config.cluster)?;

    let (rebuild, applier) = replay(&mut opened, restored, config)?;
    let wanted = rebuild.tail_wanted();
    let (mut tail, mut next) = (Vec::new(), wanted.start);
    while next < wanted.end {
        let entries = opened.reader.read(next..wanted.end, CHUNK_BYTES)?;
        let Some(last) = entries.last() else {
            return Err(RecoveryError::Gap { first: next, end: wanted.end });
        };
        next = last.index.next();
        tail.extend(entries);
    }
    let mut node = rebuild.into_node(tail)?;
    if applier.blocked().is_some() {
        node.blocked_in_replay(applier.applied(), applier.backlog_bytes());
    }
    let Opened { writer, reader, report, .. } = opened;
    Ok(Recovered { node, applier, unblocker, writer, reader, store, seeds, report, log })
}

/// The state in the log's snapshot; the empty state if it has none.
pub(crate) struct Restored {
    header: Option<SnapshotHeader>,
    applier: Applier<KeySpace>,
}

pub(crate) fn restore(
    opened: &Opened,
    store: &SnapshotStore,
    cluster: ClusterId,
) -> Result<Restored, SnapshotError> {
    let snapshots = Snapshots::new(store.clone());
    let header = match &opened.recovered.snapshot {
        Some(mark) => Some(snapshots.header(mark.into())?),
        None => None,
    };
    let mut applier = match &header {
        Some(header) => snapshots.restore(header)?,
        None => Applier::empty(cluster, KeySpace::default()),
    };
    store.holds()?.into_keys().for_each(|index| applier.hold(index));
    Ok(Restored { header, applier })
}

/// Applies the committed entries after the log's snapshot.
pub(crate) fn replay(
    opened: &mut Opened,
    Restored { header, mut applier }: Restored,
    config: NodeConfig,
) -> Result<(Rebuild, Applier<KeySpace>), RecoveryError> {
    let mut rebuild = Rebuild::new(config, std::mem::take(&mut opened.recovered), header)?;
    loop {
        let wanted = rebuild.wanted();
        if wanted.start >= wanted.end {
            return Ok((rebuild, applier));
        }
        let entries = opened.reader.read(wanted.clone(), CHUNK_BYTES)?;
        match rebuild.apply(entries)? {
            ApplyTask::Entries { epoch, items } => {
                let mut items = items.into_iter();
                while applier.blocked().is_none()
                    && let Some(item) = items.next()
                {
                    // The callers are gone since the restart: drop the results.
                    drop(applier.apply(epoch, vec![item]));
                    // The next entries may have been accepted only because a compaction had freed its memory.
                    while applier.tidy() {}
                }
                // A blocked entry is tried again with each chunk, which may have its decision.
                drop(applier.apply(epoch, items.collect()));
            }
            ApplyTask::Install { .. } | ApplyTask::TakeSnapshot | ApplyTask::ReadLeases { .. } => {}
        }
        if rebuild.wanted().start == wanted.start {
            return Err(RecoveryError::Gap { first: wanted.start, end: wanted.end });
        }
    }
}

/// Whether the log, or the snapshot that it continues from, has the entry that forms the cluster, applied or not.
///
/// Blocks. The log must be closed, so that no entry can be added after this check.
///
/// # Errors
/// [`RecoveryError`]: the contents of the log are then unknown.
pub fn is_forming(fs: Arc<dyn FileSystem>, dir: &Path, options: WalOptions) -> Result<bool, RecoveryError> {
    let cluster = options.cluster;
    let opened = Wal::open(Arc::clone(&fs), dir, options)?;
    if let Some(mark) = &opened.recovered.snapshot {
        let snapshots = Snapshots::new(SnapshotStore::new(fs, dir, cluster));
        if snapshots.header(mark.into())?.is_formed() {
            return Ok(true);
        }
    }
    let (mut next, end) = (opened.recovered.first_index, opened.recovered.last_index.next());
    while next < end {
        let entries = opened.reader.read(next..end, CHUNK_BYTES)?;
        let Some(last) = entries.last() else { return Err(RecoveryError::Gap { first: next, end }) };
        next = last.index.next();
        if entries.iter().any(forms) {
            return Ok(true);
        }
    }
    Ok(false)
}

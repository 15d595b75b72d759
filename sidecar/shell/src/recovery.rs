//! From the disk to a node: log, snapshot, replay up to the persisted commit, then the node.

use std::path::Path;
use std::sync::Arc;

use outrigger_core::applier::{Applier, ApplyTask};
use outrigger_core::error::Fatal;
use outrigger_core::level::Level;
use outrigger_core::log::{ConfState, Recovered as RecoveredLog, Seed};
use outrigger_core::mvcc::KeySpace;
use outrigger_core::node::{Buffers, Node, NodeConfig};
use outrigger_core::rebuild::{Rebuild, forms};
use outrigger_core::roster::Route;
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::types::{ClusterId, Index};
use outrigger_storage::fs::FileSystem;
use outrigger_storage::snapshot_store::{SnapshotStore, ValueOptions};
use outrigger_storage::{LogReader, OpenError, OpenReport, Opened, ReadError, Wal, WalOptions, Writer};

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
    /// The state machine, applied up to the persisted commit index.
    pub applier: Applier<KeySpace>,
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
    if let Some(mark) = &log.snapshot {
        let ConfState { voters, learners, .. } =
            Snapshots::new(store.clone()).header(mark.into())?.conf_state;
        store.values().open_damaged_files(voters.len() + learners.len() > 1);
    }
    let restored = restore(&opened, &store, config.cluster)?;
    store.values().open_damaged_files(false);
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
    let node = rebuild.into_node(tail)?;
    let Opened { writer, reader, report, .. } = opened;
    Ok(Recovered { node, applier, writer, reader, store, seeds, report, log })
}

/// The state in the log's snapshot; the empty state if it has none.
struct Restored {
    header: Option<SnapshotHeader>,
    applier: Applier<KeySpace>,
}

fn restore(opened: &Opened, store: &SnapshotStore, cluster: ClusterId) -> Result<Restored, SnapshotError> {
    let snapshots = Snapshots::new(store.clone());
    let header = match &opened.recovered.snapshot {
        Some(mark) => Some(snapshots.header(mark.into())?),
        None => None,
    };
    let applier = match &header {
        Some(header) => snapshots.restore(header)?,
        None => Applier::empty(cluster, KeySpace::default()),
    };
    Ok(Restored { header, applier })
}

/// Applies the committed entries after the log's snapshot.
fn replay(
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
                for item in items {
                    // The callers are gone since the restart: drop the results.
                    drop(applier.apply(epoch, vec![item]));
                    // The next entries may have been accepted only because a compaction had freed its memory.
                    while applier.tidy() {}
                }
            }
            ApplyTask::Install { .. } | ApplyTask::TakeSnapshot | ApplyTask::ReadLeases { .. } => {}
        }
        if rebuild.wanted().start == wanted.start {
            return Err(RecoveryError::Gap { first: wanted.start, end: wanted.end });
        }
    }
}

/// The state with every entry of the log, known to be committed or not: members that are gone may have acknowledged the last ones.
///
/// Blocks. No member may ever go on from this state, which another log may contradict; it is for a new cluster.
///
/// # Errors
/// [`RecoveryError`].
pub fn last_state(
    fs: Arc<dyn FileSystem>,
    dir: &Path,
    options: WalOptions,
) -> Result<Applier<KeySpace>, RecoveryError> {
    let mut opened = Wal::open(Arc::clone(&fs), dir, options.clone())?;
    let last = opened.recovered.last_index;
    let commit = &mut opened.recovered.hard_state.commit;
    *commit = last.max(*commit);
    replay_offline(&SnapshotStore::new(fs, dir, options.cluster).with_scratch(), &options, opened)
}

/// What the log holds, and the state at its persisted commit index. Blocks.
///
/// # Errors
/// [`RecoveryError`].
pub fn committed_state(
    fs: Arc<dyn FileSystem>,
    dir: &Path,
    options: WalOptions,
) -> Result<(RecoveredLog, Applier<KeySpace>), RecoveryError> {
    let opened = Wal::open(Arc::clone(&fs), dir, options.clone())?;
    Ok((
        opened.recovered.clone(),
        replay_offline(&SnapshotStore::new(fs, dir, options.cluster).with_scratch(), &options, opened)?,
    ))
}

fn replay_offline(
    store: &SnapshotStore,
    options: &WalOptions,
    mut opened: Opened,
) -> Result<Applier<KeySpace>, RecoveryError> {
    let cluster = options.cluster;
    // No node is made of it: of these settings, only the cluster and the level are looked at.
    let config = NodeConfig {
        cluster,
        own: Route { id: options.member, ..Route::default() },
        nonce: 1,
        boot: 1,
        election_ticks: 1,
        ticks_per_second: 1,
        max_pending: 1,
        max_command_bytes: 0,
        max_forwarded_bytes: 0,
        snapshot_every_bytes: u64::MAX,
        understands: Level::UNDERSTOOD,
        raise_level_after_ticks: 0,
        trailing_bytes: 0,
        buffers: Buffers::FULL,
    };
    let restored = restore(&opened, store, cluster)?;
    // Before the replay: a command that reads a damaged value cannot return an error.
    store.values().verify(&restored.applier.view()).map_err(SnapshotError::from)?;
    let (_, applier) = replay(&mut opened, restored, config)?;
    Ok(applier)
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

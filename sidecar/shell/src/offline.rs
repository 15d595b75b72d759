//! The state in the data directory of a stopped member, whose damaged values no peer can repair.

use std::path::Path;
use std::sync::Arc;

use outrigger_core::applier::Applier;
use outrigger_core::level::Level;
use outrigger_core::log::Recovered as RecoveredLog;
use outrigger_core::mvcc::{DeclareLoss, KeySpace};
use outrigger_core::node::{Buffers, NodeConfig};
use outrigger_core::roster::Route;
use outrigger_core::types::{ClusterId, Index, InstallEpoch, MemberId};
use outrigger_core::values::ValueId;
use outrigger_storage::fs::FileSystem;
use outrigger_storage::snapshot_store::SnapshotStore;
use outrigger_storage::{Opened, Wal, WalOptions};

use crate::recovery::{RecoveryError, replay, restore};

/// A state, and what damage has taken from it.
#[derive(Debug)]
pub struct Salvaged {
    /// The state.
    pub applier: Applier<KeySpace>,
    /// The current values that cannot be read.
    pub damaged: Vec<ValueId>,
    /// The transactions that may have been dropped, because they compare the order of a damaged value.
    pub undecided: Vec<Index>,
}

impl Salvaged {
    /// The state, if it is complete.
    ///
    /// # Errors
    /// [`RecoveryError::DamagedValues`].
    pub fn whole(self) -> Result<Applier<KeySpace>, RecoveryError> {
        match (self.damaged.len(), self.undecided.len()) {
            (0, 0) => Ok(self.applier),
            (values, transactions) => Err(RecoveryError::DamagedValues { values, transactions }),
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
) -> Result<Salvaged, RecoveryError> {
    let mut opened = Wal::open(Arc::clone(&fs), dir, options.clone())?;
    let last = opened.recovered.last_index;
    let commit = &mut opened.recovered.hard_state.commit;
    *commit = last.max(*commit);
    salvage(&SnapshotStore::new(fs, dir, options.cluster).with_scratch(), &options, opened)
}

/// What the log holds, and the complete state at its persisted commit index. Blocks.
///
/// # Errors
/// [`RecoveryError`].
pub fn committed_state(
    fs: Arc<dyn FileSystem>,
    dir: &Path,
    options: WalOptions,
) -> Result<(RecoveredLog, Applier<KeySpace>), RecoveryError> {
    let opened = Wal::open(Arc::clone(&fs), dir, options.clone())?;
    let store = SnapshotStore::new(fs, dir, options.cluster).with_scratch();
    Ok((opened.recovered.clone(), salvage(&store, &options, opened)?.whole()?))
}

fn salvage(
    store: &SnapshotStore,
    options: &WalOptions,
    mut opened: Opened,
) -> Result<Salvaged, RecoveryError> {
    let cluster = options.cluster;
    let restored = restore(&opened, store, cluster)?;
    let (_, mut applier) = replay(&mut opened, restored, config(cluster, options.member))?;
    let mut undecided = Vec::new();
    while let Some(blocked) = applier.blocked() {
        undecided.extend((!blocked.is_decided_by_checksums).then_some(blocked.index));
        applier.decide(DeclareLoss { entry: blocked.index.0, by_checksum: true, ..DeclareLoss::default() });
        applier.apply(InstallEpoch(0), Vec::new());
    }
    Ok(Salvaged { damaged: applier.view().damaged_values(), applier, undecided })
}

/// Settings for a replay that starts no node: only the cluster and the level matter.
pub(crate) fn config(cluster: ClusterId, member: MemberId) -> NodeConfig {
    NodeConfig {
        cluster,
        own: Route { id: member, ..Route::default() },
        nonce: 1,
        boot: 1,
        election_ticks: 1,
        tick: std::time::Duration::from_secs(1),
        max_pending: 1,
        max_command_bytes: 0,
        max_forwarded_bytes: 0,
        snapshot_every_bytes: u64::MAX,
        understands: Level::UNDERSTOOD,
        raise_level_after_ticks: 0,
        trailing_bytes: 0,
        buffers: Buffers::FULL,
    }
}

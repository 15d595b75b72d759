//! The state in the data directory of a stopped member, whose damaged values no peer can repair.

mod assumption;

use std::path::Path;
use std::sync::Arc;

use outrigger_core::applier::Applier;
use outrigger_core::level::Level;
use outrigger_core::log::Recovered as RecoveredLog;
use outrigger_core::mvcc::KeySpace;
use outrigger_core::node::{Buffers, NodeConfig};
use outrigger_core::roster::Route;
use outrigger_core::types::{ClusterId, Index, MemberId};
use outrigger_core::values::ValueId;
use outrigger_storage::fs::FileSystem;
use outrigger_storage::snapshot_store::SnapshotStore;
use outrigger_storage::{Opened, Wal, WalOptions};

use crate::recovery::{RecoveryError, replay, restore};
pub use assumption::{Assumption, Outcome};

/// A state, and what damage has taken from it.
#[derive(Debug)]
pub struct Salvaged {
    /// The state.
    pub applier: Applier<KeySpace>,
    /// The current values that cannot be read.
    pub damaged: Vec<ValueId>,
    /// The transactions whose outcome a person has named, because they compare the order of a damaged value.
    pub assumed: Vec<(Index, Outcome)>,
}

impl Salvaged {
    /// The state, if no current value is damaged.
    ///
    /// # Errors
    /// [`RecoveryError::DamagedValues`].
    pub fn whole(self) -> Result<Applier<KeySpace>, RecoveryError> {
        match self.damaged.len() {
            0 => Ok(self.applier),
            values => Err(RecoveryError::DamagedValues { values }),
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
    last_state_assuming(fs, dir, options, &[])
}

/// As [`last_state`], with the outcomes of transactions that cannot be replayed.
///
/// # Errors
/// [`RecoveryError`].
pub fn last_state_assuming(
    fs: Arc<dyn FileSystem>,
    dir: &Path,
    options: WalOptions,
    assumptions: &[Assumption],
) -> Result<Salvaged, RecoveryError> {
    let mut opened = Wal::open(Arc::clone(&fs), dir, options.clone())?;
    let last = opened.recovered.last_index;
    let commit = &mut opened.recovered.hard_state.commit;
    *commit = last.max(*commit);
    salvage(&SnapshotStore::new(fs, dir, options.cluster).with_scratch(), &options, opened, assumptions)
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
    Ok((opened.recovered.clone(), salvage(&store, &options, opened, &[])?.whole()?))
}

fn salvage(
    store: &SnapshotStore,
    options: &WalOptions,
    mut opened: Opened,
    assumptions: &[Assumption],
) -> Result<Salvaged, RecoveryError> {
    let cluster = options.cluster;
    let restored = restore(&opened, store, cluster)?;
    let (_, mut applier) = replay(&mut opened, restored, config(cluster, options.member))?;
    let mut assumed = Vec::new();
    while let Some(blocked) = applier.blocked().cloned() {
        // The cluster may have failed a held entry, in a part of the log that this member lacks.
        let is_held = blocked.value.is_none();
        if blocked.is_decided_by_checksums {
            applier.force(None);
        } else if !is_held {
            // The values that it orders may be intact.
            applier.force(Some(&[]));
        }
        let Some(blocked) = applier.blocked().filter(|still| still.index == blocked.index) else { continue };
        let Some(outcome) = assumption::outcome_of(blocked.index, assumptions) else {
            let transaction = assumption::describe(blocked, applier.blocked_command().as_ref());
            return Err(RecoveryError::UnknownOutcome { index: blocked.index, transaction });
        };
        assumed.push((blocked.index, outcome.clone()));
        applier.force(outcome.results());
    }
    Ok(Salvaged { damaged: applier.view().damaged_values(), applier, assumed })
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
        max_pinned_bytes: 0,
        is_arbiter: false,
        buffers: Buffers::FULL,
    }
}

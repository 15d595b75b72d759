//! From an empty disk to a serving member and back: the phases, and what moves between them.
//!
//! `Empty` asks the seeds from DNS, and founds a cluster only when it is told to. `Joining` is `Empty` after a cluster
//! was found that has not admitted this member yet. `Member` runs a node. `Removed` moves its data aside and becomes
//! `Empty` under a new id. `Faulted` keeps the process running to report the fault; it neither votes nor serves.

mod ancestry;
mod by_hand;
mod data_dir_care;
mod empty;
pub mod faulted;
mod hand_over;
mod member;
mod new_member;
#[cfg(test)]
mod recovery_tests;
#[cfg(test)]
mod restore_tests;
mod retired;
mod seeds;
mod snapshot;
mod staging;

use std::path::PathBuf;
use std::sync::{Arc, MutexGuard, PoisonError};

use arc_swap::ArcSwapOption;
use outrigger_core::roster::Route;
use outrigger_core::types::{ClusterId, MemberId};
use outrigger_proto::id::draw;
use outrigger_storage::fs::FileSystem;
use outrigger_storage::identity::{DataDir, Identity, IdentityError};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::etcd_file::FileError;
use crate::handle::inbox::NodeHandle;
use crate::handle::lifecycle_commands::{LifecycleCommand, LifecycleRefusal};
use crate::handle::process_state::{Phase, ProcessState};
use crate::metrics::Metrics;
use crate::net::discovery::Discovery;
use crate::runtime::disk::SharedDir;
use crate::runtime::transport::dial::Dialer;
use crate::runtime::transport::receiver::PeerService;

/// Why the process cannot go on.
///
/// Damage that a person must repair leads to the phase `Faulted` instead.
#[derive(Debug, thiserror::Error)]
pub enum LifecycleError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A founding or a joining could not be written.
    #[error("the first frame of the WAL cannot be written")]
    FirstFrame(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The snapshot that the cluster is to begin with cannot be used.
    #[error("cannot bootstrap the cluster from the snapshot (--restore-from)")]
    Restore(#[from] FileError),
    /// The disk failed while the log was read back.
    #[error("the disk failed while the WAL was read: check the volume; nothing was changed")]
    Disk(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The system cannot start a thread.
    #[error("a thread cannot be started")]
    Thread(#[source] std::io::Error),
    /// The runtime ends.
    #[error("the runtime ends")]
    Stopping(#[from] tokio::task::JoinError),
}

/// What comes after a phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    /// Read the disk again: it belongs to another member or another cluster now.
    Again,
    /// The same member goes on with a new boot number, because the counters of its stopped node are lost.
    Anew,
    /// The process was told to stop.
    Stop,
}

/// The commands of the services to the process.
pub type Commands = mpsc::Receiver<LifecycleCommand>;

/// The phases of the process, which a single task runs.
#[derive(Debug)]
pub struct Lifecycle {
    /// The settings.
    pub config: Arc<Config>,
    /// The disk.
    pub fs: Arc<dyn FileSystem>,
    /// The data directory.
    pub dir: SharedDir,
    /// Asks DNS.
    pub discovery: Arc<Discovery>,
    /// Dials seeds and peers.
    pub dialer: Dialer,
    /// Receives the streams of peers.
    pub peers: PeerService,
    /// The running node, for the services.
    pub node: Arc<ArcSwapOption<NodeHandle>>,
    /// The state of the process, for the services.
    pub standing: watch::Sender<ProcessState>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// This boot's nonce.
    pub boot_nonce: u64,
    /// Cancelled when the process must stop.
    pub stop: CancellationToken,
}

/// The state of the process at its start, which only the disk determines.
#[must_use]
pub fn standing_of(dir: &DataDir, boot_nonce: u64) -> ProcessState {
    let identity = dir.identity();
    ProcessState {
        phase: if identity.cluster.is_some() { Phase::Member } else { Phase::Empty },
        cluster: identity.cluster.unwrap_or_default(),
        member: identity.member,
        waiting_for: "starting".to_string(),
        fault: String::new(),
        fault_kind: None,
        abandoned: identity.abandoned.clone(),
        staged: dir.staged().cloned(),
        migration: None,
        previous: None,
        excluded_keys: None,
        boot_nonce,
    }
}

impl Lifecycle {
    /// Runs until the process is told to stop; `commands` come from the services.
    ///
    /// # Errors
    /// [`LifecycleError`]: the process ends with it.
    pub async fn run(mut self, mut commands: Commands) -> Result<(), LifecycleError> {
        if let (Some(cluster), Some((file, _))) = (self.identity().cluster, &self.config.restore) {
            tracing::warn!(
                file = %file.display(), cluster = format!("{:016x}", cluster.0),
                "this disk belongs to a cluster already, so the snapshot of --restore-from is not used; restoring it requires an empty --data-dir"
            );
        }
        loop {
            let halted = self.dir().fault().cloned();
            let next = match (halted, self.identity().cluster) {
                (Some(fault), _) => self.faulted(fault, &mut commands).await,
                (None, None) => self.empty(&mut commands).await?,
                (None, Some(cluster)) => self.member(cluster, &mut commands).await?,
            };
            match next {
                Next::Again => {}
                Next::Anew => {
                    self.dir().count_boot()?;
                    self.boot_nonce = draw();
                }
                Next::Stop => return Ok(()),
            }
        }
    }

    fn dir(&self) -> MutexGuard<'_, DataDir> {
        self.dir.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn identity(&self) -> Identity {
        self.dir().identity().clone()
    }

    fn path(&self) -> PathBuf {
        self.dir().path().to_path_buf()
    }

    /// How others reach this member.
    ///
    /// The address version is persisted, and grows with each change of the address.
    fn own_route(&self) -> Result<Route, LifecycleError> {
        let (name, address) = (self.config.name.clone(), self.config.advertise_peer.clone());
        let mut dir = self.dir();
        let address_version = dir.set_address(&name, &address, 0)?;
        let id = dir.identity().member;
        let version = env!("CARGO_PKG_VERSION").to_string();
        let client_url = self.config.advertise_client.clone();
        Ok(Route {
            id,
            name,
            address,
            address_version,
            version,
            client_url,
            level: crate::process::level::supported(),
        })
    }

    /// Tells the services the phase, and what the process waits for.
    fn stand(&self, phase: Phase, waiting_for: String) {
        let previous = self.standing.borrow().previous.clone();
        let excluded_keys = self.standing.borrow().excluded_keys.filter(|_| phase == Phase::Member);
        let migration = self.standing.borrow().migration;
        self.tell(ProcessState {
            phase,
            waiting_for,
            migration,
            previous,
            excluded_keys,
            ..standing_of(&self.dir(), self.boot_nonce)
        });
    }

    fn tell(&self, standing: ProcessState) {
        self.standing.send_if_modified(|last| {
            let is_changed = *last != standing;
            if is_changed {
                tracing::info!(phase = ?standing.phase, waiting_for = standing.waiting_for, "standing");
                *last = standing;
            }
            is_changed
        });
    }

    /// Abandons a cluster for good.
    ///
    /// If this disk belongs to that cluster, its log must be closed; afterwards the disk is empty under a new id.
    fn abandon(&self, cluster: ClusterId) -> Result<(), LifecycleRefusal> {
        let was_ours = self.identity().cluster == Some(cluster);
        self.dir().abandon(cluster, MemberId(draw())).map_err(refusal)?;
        // Published before the caller is answered, so that the next status shows it.
        let fresh = standing_of(&self.dir(), self.boot_nonce);
        self.standing.send_modify(|last| {
            if was_ours {
                *last = fresh;
            } else {
                last.abandoned = fresh.abandoned;
            }
        });
        tracing::warn!(cluster = format!("{:016x}", cluster.0), was_ours, "cluster abandoned");
        Ok(())
    }
}

/// A refusal with the disk's error as its cause.
fn refusal(error: impl std::error::Error + Send + Sync + 'static) -> LifecycleRefusal {
    LifecycleRefusal::Disk(std::io::Error::other(error))
}

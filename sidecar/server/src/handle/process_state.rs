//! The process as its services see it: its phase, and its node if one runs.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use outrigger_core::types::{ClusterId, MemberId};
use outrigger_shell::retired::Previous;
use outrigger_storage::identity::{FaultKind, Staged};
use tokio::sync::watch;

use crate::handle::inbox::NodeHandle;

/// The phases of a process, from an empty disk to a serving member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The disk is empty.
    #[default]
    Empty,
    /// It asked to join and waits.
    Joining,
    /// It runs a node.
    Member,
    /// It was removed and waits to be admitted again.
    Removed,
    /// Its data cannot be used, so it neither votes nor serves.
    Faulted,
}

/// What the process reports about itself, besides the node's status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProcessState {
    /// The phase.
    pub phase: Phase,
    /// The cluster; 0 on an empty disk.
    pub cluster: ClusterId,
    /// The member's id from its disk, or a random one if the disk's identity cannot be read.
    pub member: MemberId,
    /// What the process waits for, as text for people; may be empty.
    pub waiting_for: String,
    /// Why the data cannot be used, as text for people; empty without a fault.
    pub fault: String,
    /// The fault's kind.
    pub fault_kind: Option<FaultKind>,
    /// Clusters that this disk abandoned.
    pub abandoned: Vec<ClusterId>,
    /// The snapshot file that waits on this empty disk for a founding.
    pub staged: Option<Staged>,
    /// Set if that file is part of a migration.
    pub migration: Option<outrigger_proto::v1::Migration>,
    /// What the volume holds of the cluster that was retired last; `None` until that is read.
    pub previous: Option<Previous>,
    /// How many keys were excluded, if this process bootstrapped the cluster with exclusions.
    pub excluded_keys: Option<u64>,
    /// This boot's nonce.
    pub boot_nonce: u64,
}

impl ProcessState {
    /// Why no node runs here, as text for people: the fault, or what the process waits for.
    #[must_use]
    pub fn why_no_node(&self) -> &str {
        if self.fault.is_empty() { &self.waiting_for } else { &self.fault }
    }
}

/// The process, for its services (etcd API, admin, HTTP); cheap to clone.
#[derive(Clone, Debug)]
pub struct ProcessHandle {
    node: Arc<ArcSwapOption<NodeHandle>>,
    standing: watch::Receiver<ProcessState>,
}

impl ProcessHandle {
    /// Built by `wiring` from what the lifecycle publishes.
    #[must_use]
    pub fn new(node: Arc<ArcSwapOption<NodeHandle>>, standing: watch::Receiver<ProcessState>) -> Self {
        Self { node, standing }
    }

    /// The running node, if there is one; clients may be served only if its status says `formed`.
    #[must_use]
    pub fn node(&self) -> Option<Arc<NodeHandle>> {
        self.node.load_full()
    }

    /// Resolves unless this disk's member is still reading its log: once its node runs, or when there will be none soon.
    pub async fn started(&self) {
        let mut standing = self.standing.clone();
        let is_known = |standing: &ProcessState| standing.phase != Phase::Member || self.node().is_some();
        if standing.wait_for(is_known).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Resolves when the process next leaves [`Phase::Member`]; never if the process ends first.
    pub async fn leaves(&self) {
        let mut standing = self.standing.clone();
        let was_member = standing.wait_for(|standing| standing.phase == Phase::Member).await.is_ok();
        if !was_member || standing.wait_for(|standing| standing.phase != Phase::Member).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// What the process reports about itself now.
    #[must_use]
    pub fn standing(&self) -> ProcessState {
        self.standing.borrow().clone()
    }
}

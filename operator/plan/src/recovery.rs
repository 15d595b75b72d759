//! The state of a recovery, which replaces a cluster by a new one under the same name.
//!
//! `Stopping → Checking → Founding → Complete`, or `Canceling → Canceled` from any of the first three. The [`Record`] is stored next to the
//! founding register and changes by compare-and-set. `Complete` is written together with `Latched(new)`, and the new cluster serves only
//! after that. Until then, the old data can be put back unchanged.
//!
//! A request with a backup stays pending, without a record, until its file is verified.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::exclusions::Exclusions;
use crate::founding::{Founding, Permit};
use crate::ids::{ClusterId, PerPool};

/// The facts about recoveries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// What a person has confirmed. It stays valid only until it is recorded.
    pub request: Option<Request>,
    /// The current or last recovery.
    pub record: Option<Record>,
    /// How long ago the record changed.
    pub elapsed: Duration,
    /// The result of the caller's checks of `request`.
    pub verification: Verification,
    /// Clusters that kept PVCs name as replaced. Unlike [`Record::retired`], they survive the loss of the status.
    pub retired: BTreeSet<ClusterId>,
}

/// How far the caller is with checking a request, and with reading its backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Verification {
    /// The backup has not been read.
    #[default]
    Idle,
    /// It is being read.
    Running,
    /// The whole file was decoded.
    Passed,
    /// Why the request cannot be carried out.
    Failed(String),
}

impl Recovery {
    /// The recovery in progress.
    #[must_use]
    pub fn active(&self) -> Option<&Record> {
        self.record.as_ref().filter(|record| record.stage.is_active())
    }

    /// Whether a recovery is in progress.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.active().is_some()
    }
}

/// A person's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// One more than the attempt of the record that the person saw, so a request takes effect once.
    pub attempt: u32,
    /// The cluster to replace.
    pub cluster: ClusterId,
    /// The RaftBackup or the file to start from; `None` means the most up-to-date member.
    pub backup: Option<String>,
    /// Pods whose data may be lost, and that may be force-deleted.
    pub lost: BTreeSet<String>,
    /// The keys that the new cluster does not get; `None` if nobody has chosen, which keeps all.
    pub exclude: Option<Exclusions>,
    /// Cancel the recovery in progress instead.
    pub cancel: bool,
}

/// How far a recovery is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// All pods are being stopped.
    Stopping,
    /// New pods read their volumes without running the old cluster.
    Checking,
    /// One pod bootstraps the new cluster.
    Founding,
    /// The new cluster has replaced the old one.
    Complete,
    /// All pods are being stopped, to start the old cluster again.
    Canceling,
    /// The old cluster was kept.
    Canceled,
    /// The request was refused, and no pod was stopped.
    Refused,
}

impl Stage {
    /// Whether steps are left.
    #[must_use]
    pub const fn is_active(self) -> bool {
        match self {
            Self::Stopping | Self::Checking | Self::Founding | Self::Canceling => true,
            Self::Complete | Self::Canceled | Self::Refused => false,
        }
    }
}

/// The stored progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// [`Request::attempt`].
    pub attempt: u32,
    /// How far it is.
    pub stage: Stage,
    /// [`Request::cluster`].
    pub cluster: ClusterId,
    /// [`Request::backup`].
    pub backup: Option<String>,
    /// [`Request::lost`].
    pub lost: BTreeSet<String>,
    /// [`Request::exclude`].
    pub exclude: Option<Exclusions>,
    /// How many pods have their volumes checked.
    pub pods: PerPool<u8>,
    /// The permit of the new cluster, from `Founding` on.
    pub permit: Option<Permit>,
    /// The highest first revision that any recovery has chosen; 0 before the first.
    pub revision: i64,
    /// Clusters that no new pod runs or joins. During a recovery, [`Record::cluster`] is the last.
    pub retired: Vec<ClusterId>,
    /// The cluster whose data new pods put back.
    pub resumed: Option<ClusterId>,
    /// What the new cluster starts from, or why there is none.
    pub message: String,
}

impl Record {
    /// The register that must be written in the same update as this record, if it changes.
    #[must_use]
    pub fn register(&self) -> Option<Founding> {
        let permit = self.permit.as_ref().filter(|_| self.stage == Stage::Complete)?;
        Some(Founding::Latched(permit.cluster))
    }
}

//! Commands from the admin service to the lifecycle: to found or abandon a cluster, and to stage or hand out a snapshot file.

use std::path::PathBuf;
use std::sync::Arc;

use outrigger_core::types::{ClusterId, MemberId};
pub use outrigger_shell::founding::{Founding, FoundingRefusal};
use outrigger_storage::fs::File;
use outrigger_storage::identity::{Sha256, Staged};
use tokio::sync::{SemaphorePermit, mpsc, oneshot};

pub use crate::etcd_file::SnapshotFile;
use crate::etcd_file::{Exclusions, FileError, HandOutError};

/// Commands that may queue; beyond that, callers are told that the member is busy.
///
/// Commands come from a person or an operator, one at a time, so a full queue means that the lifecycle is stuck.
pub const LIFECYCLE_CAPACITY: usize = 16;

/// A file that is being received, to be staged on this empty disk; dropping it deletes it, unless it was staged.
#[derive(Debug)]
pub struct Draft {
    /// The file, which has its whole length already.
    pub file: Arc<dyn File>,
    /// Its path.
    pub path: PathBuf,
    /// What its keys may take.
    pub quota_bytes: u64,
    /// Set if the file is part of a migration.
    pub migration: Option<outrigger_proto::v1::Migration>,
    /// Released with the file, so that the next one can be received.
    pub place: SemaphorePermit<'static>,
}

impl Drop for Draft {
    fn drop(&mut self) {
        // A staged file has another name by now. What stays after a failure is deleted at the next start.
        drop(std::fs::remove_file(&self.path));
    }
}

/// The staged file that a cluster begins with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Beginning {
    /// Its digest; `None`: there is no file, and the cluster starts without keys.
    pub sha256: Option<Sha256>,
    /// How many revisions after it the cluster begins; `None`: at the revision floor.
    pub revision_bump: Option<i64>,
    /// The keys that the cluster does not get.
    pub exclude: Exclusions,
}

/// A command, and where its answer goes.
#[derive(Debug)]
pub enum LifecycleCommand {
    /// Make this empty disk the founder; idempotent for the same cluster id.
    Found {
        /// The cluster to found.
        founding: Founding,
        /// What it begins with; `None`: nothing.
        beginning: Option<Beginning>,
        /// Answered once the cluster id is durable.
        reply: oneshot::Sender<Result<(), LifecycleRefusal>>,
    },
    /// Abandon a cluster that was never formed, durably and for good; idempotent.
    Abandon {
        /// The cluster to abandon.
        cluster: ClusterId,
        /// Answered once it is durable.
        reply: oneshot::Sender<Result<(), LifecycleRefusal>>,
    },
    /// Make room for a snapshot file on this empty disk.
    Draft {
        /// The member that the disk must be.
        member: MemberId,
        /// The file's length.
        bytes: u64,
        /// Answered with the file to write.
        reply: oneshot::Sender<Result<Draft, LifecycleRefusal>>,
    },
    /// Stage a received file in the place of the one before.
    Stage {
        /// The member that the disk must be.
        member: MemberId,
        /// The file, which is whole and durable, and what it is; `None` only drops the one before.
        received: Option<(Draft, Staged)>,
        /// Answered once it is durable.
        reply: oneshot::Sender<Result<(), LifecycleRefusal>>,
    },
    /// Stage an export of the retired cluster's data on this volume.
    StagePrevious {
        /// The member that the disk must be.
        member: MemberId,
        /// The name of the staged file.
        source: String,
        /// Answered once the file is durable.
        reply: oneshot::Sender<Result<(), LifecycleRefusal>>,
    },
    /// Take a fresh snapshot and stream its file.
    Snapshot {
        /// Answered when the file is open.
        reply: oneshot::Sender<Result<SnapshotFile, LifecycleRefusal>>,
    },
}

/// Sends a command to the lifecycle, and waits for its answer.
///
/// # Errors
/// The lifecycle's refusal, or [`LifecycleRefusal::Busy`].
pub async fn ask<T>(
    lifecycle: &mpsc::Sender<LifecycleCommand>,
    command: impl FnOnce(oneshot::Sender<Result<T, LifecycleRefusal>>) -> LifecycleCommand,
) -> Result<T, LifecycleRefusal> {
    let (reply, answer) = oneshot::channel();
    lifecycle.try_send(command(reply)).map_err(|_| LifecycleRefusal::Busy)?;
    answer.await.unwrap_or(Err(LifecycleRefusal::Busy))
}

/// Why a command is refused.
#[derive(Debug, thiserror::Error)]
pub enum LifecycleRefusal {
    /// This disk cannot found the cluster in this way.
    #[error(transparent)]
    Founding(#[from] FoundingRefusal),
    /// The disk belongs to a cluster already.
    #[error(
        "this disk belongs to cluster {cluster:016x} already: it cannot bootstrap another; to start over, give it an empty data directory",
        cluster = .cluster.0
    )]
    AlreadyFounded {
        /// The cluster that the disk belongs to.
        cluster: ClusterId,
    },
    /// `Formed` is in this member's log, applied or not: clients may have been served, or may be still.
    #[error(
        "cluster {cluster:016x} is formed, or about to be (the entry that forms it is in this member's log): it cannot be abandoned",
        cluster = .cluster.0
    )]
    Formed {
        /// The formed cluster.
        cluster: ClusterId,
    },
    /// There is no node whose state could be handed out.
    #[error("no node runs here, so there is no snapshot: {waiting_for}")]
    NoNode {
        /// What the process waits for.
        waiting_for: String,
    },
    /// More snapshots are asked for than are taken at once.
    #[error("other snapshots are being taken from this member: retry once one is saved")]
    ManySnapshots,
    /// A file is being received already.
    #[error("another snapshot is being staged on this disk: retry when that has finished")]
    Staging,
    /// The file is longer than one whose keys fit into the quota.
    #[error(
        "the snapshot has {bytes} bytes, and at most {limit_bytes} are accepted with this quota: raise --quota-bytes \
         (spec.consensus.quota), or defragment the etcd that it is from"
    )]
    FileTooLong {
        /// Its length.
        bytes: u64,
        /// The longest that is taken.
        limit_bytes: u64,
    },
    /// The file is no snapshot that a cluster can begin with.
    #[error("the snapshot cannot be used")]
    Snapshot(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The snapshot needs a value that no member has supplied.
    #[error(transparent)]
    Unreadable(outrigger_core::values::Unreadable),
    /// The disk failed.
    #[error("the data directory could not be read or written")]
    Disk(#[source] std::io::Error),
    /// The lifecycle is busy or gone.
    #[error("the member is starting or stopping: retry later")]
    Busy,
}

impl From<FileError> for LifecycleRefusal {
    fn from(problem: FileError) -> Self {
        Self::Snapshot(Box::new(problem))
    }
}

impl From<HandOutError> for LifecycleRefusal {
    fn from(error: HandOutError) -> Self {
        match error {
            HandOutError::ManySnapshots => Self::ManySnapshots,
            HandOutError::Unreadable(value) => Self::Unreadable(value),
            HandOutError::Disk(error) => Self::Disk(error),
        }
    }
}

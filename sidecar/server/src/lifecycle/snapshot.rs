//! Snapshots for people and their tools: the member's state as a file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use outrigger_core::snapshot::SavedState;
use outrigger_core::types::{ClusterId, Index};
use tokio::sync::oneshot;

use crate::etcd_file::{self, Origin};
use crate::handle::inbox::NodeHandle;
use crate::handle::lifecycle_commands::{LifecycleRefusal, SnapshotFile};

/// Answers the caller with a file, or gives up when it has gone.
pub(super) async fn answer(
    mut reply: oneshot::Sender<Result<SnapshotFile, LifecycleRefusal>>,
    node: Arc<NodeHandle>,
    cluster: ClusterId,
    folder: PathBuf,
) {
    tokio::select! {
        file = hand_out(&node, cluster, &folder) => super::empty::answer(reply, file),
        () = reply.closed() => {}
    }
}

async fn hand_out(
    node: &NodeHandle,
    cluster: ClusterId,
    folder: &Path,
) -> Result<SnapshotFile, LifecycleRefusal> {
    let published = node.view().await.ok_or(LifecycleRefusal::Busy)?;
    let status = node.status();
    // A member that has just joined has nothing yet: its file would have no keys.
    if !status.formed || published.applied == Index(0) {
        return Err(LifecycleRefusal::Busy);
    }
    let origin = Origin { cluster, member: status.member, applied: published.applied, term: status.term };
    let state = SavedState { view: published.kv.clone(), metadata: status.metadata.clone() };
    Ok(etcd_file::hand_out(state, origin, folder).await?)
}

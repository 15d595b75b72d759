//! Transfers the leadership before the leader's process stops.

use std::time::Duration;

use outrigger_core::admin::AdminRequest;

use crate::handle::inbox::NodeHandle;

/// Time limit of the transfer; without a successor, the leader just stops.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Transfers the leadership if this member has it, so that nobody has to wait for an election.
pub(super) async fn hand_over(node: &NodeHandle) {
    let own = node.status().member;
    if node.status().leader != Some(own) {
        return;
    }
    let mut statuses = node.status_changes();
    let moved = async {
        if let Err(refusal) = node.admin(AdminRequest::Transfer { to: None }).await {
            tracing::info!(%refusal, "stopping without a successor");
            return;
        }
        // The transfer may be confirmed before this member's own status shows it.
        drop(statuses.wait_for(|status| status.leader != Some(own)).await);
    };
    if tokio::time::timeout(TRANSFER_TIMEOUT, moved).await.is_err() {
        tracing::warn!("the leadership transfer timed out; stopping as the leader");
    }
}

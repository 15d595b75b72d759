//! Fetches the idempotency keys of the commands that this member's replica has not answered here: those before a restart, and those in a loaded state.

use std::time::Duration;

use outrigger_core::status::NodeStatus;
use outrigger_core::types::MemberId;
use outrigger_proto::v1;
use outrigger_proto::v1::admin_client::AdminClient;
use tonic::transport::Channel;

use super::ConsensusContext;

/// For each voter.
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RESPONSE_BYTES: usize = 6 << 20;

/// The other members.
#[tonic::async_trait]
pub trait Peers: std::fmt::Debug + Send + Sync {
    /// Connects to one's admin service.
    ///
    /// # Errors
    /// When it is unknown or unreachable.
    async fn admin(&self, status: &NodeStatus, member: MemberId) -> Result<AdminClient<Channel>, String>;
}

/// Asks the other voters, unless the commands up to `after` were answered here.
pub(super) fn resumed(context: &ConsensusContext, after: u64) {
    let Some(node) = context.member.node() else { return };
    if !context.replica.keys().resumed(after) {
        return;
    }
    let (context, status) = (context.clone(), node.status());
    tokio::spawn(async move {
        while context.replica.keys().next_sync() {
            // One at a time, which bounds the memory.
            for voter in status.conf_state.voters.iter().filter(|voter| **voter != status.member) {
                let keys = tokio::time::timeout(TIMEOUT, fetch(&context, &status, *voter)).await;
                match keys.unwrap_or_else(|elapsed| Err(elapsed.to_string())) {
                    Ok(keys) => context.replica.keys().merge(status.cluster, keys),
                    Err(error) => tracing::warn!(error, "a voter has not shared its idempotency keys"),
                }
            }
        }
    });
}

async fn fetch(
    context: &ConsensusContext,
    status: &NodeStatus,
    voter: MemberId,
) -> Result<Vec<v1::RememberedKey>, String> {
    let peers = context.peers.as_ref().ok_or("this process has no peers")?;
    let mut client = peers.admin(status, voter).await?.max_decoding_message_size(MAX_RESPONSE_BYTES);
    let response = client.remembered_keys(v1::RememberedKeysRequest { cluster_id: status.cluster.0 }).await;
    Ok(response.map_err(|status| status.message().to_owned())?.into_inner().keys)
}

//! Fetches the idempotency keys of the commands that this member's replica has not answered here: those before a restart, and those in a loaded state.

use std::time::{Duration, Instant};

use outrigger_core::app_log::AppLog;
use outrigger_core::status::NodeStatus;
use outrigger_core::types::MemberId;
use outrigger_proto::v1;
use outrigger_proto::v1::admin_client::AdminClient;
use tonic::Code;
use tonic::transport::Channel;

use super::ConsensusContext;
use super::key_gap::MAX_KEY_WAIT;

/// For each voter.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two rounds doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(5);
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

/// Fetches the keys up to this command, unless they are known. With a complete table in the log, only results since the last save can be missing.
pub(super) fn resumed(context: &ConsensusContext, log: &AppLog, after: u64) {
    let mut keys = context.replica.keys();
    keys.gap.cover(log.snapshot().filter(|_| log.keys().is_complete()).map_or(0, |saved| saved.at.number));
    if keys.gap.need(after) {
        tokio::spawn(close_gap(context.clone()));
    }
}

/// Asks the voters until one has all missing keys, or none has any more.
async fn close_gap(context: ConsensusContext) {
    let (started, mut pause) = (Instant::now(), FIRST_PAUSE);
    loop {
        let Some(needed) = context.replica.keys().gap.next_round() else { return };
        if let Err(cause) = ask_voters(&context, needed).await {
            let has_all_keys =
                context.member.node().is_some_and(|node| node.app_log().borrow().keys().is_complete());
            if context.replica.keys().gap.round_failed(needed, started.elapsed()) && !has_all_keys {
                tracing::warn!(
                    cause,
                    "idempotency keys are still missing after {MAX_KEY_WAIT:?}: new keys are accepted, and a retry of an old one may be applied again"
                );
            } else if pause == FIRST_PAUSE {
                tracing::info!(cause, "waiting for the idempotency keys of another voter");
            }
        }
        if context.replica.keys().gap.is_open() {
            tokio::time::sleep(pause).await;
            pause = MAX_PAUSE.min(pause * 2);
        }
    }
}

/// Fails if keys are still missing and a voter may have them later.
async fn ask_voters(context: &ConsensusContext, needed: u64) -> Result<(), String> {
    let status = context.member.node().ok_or("this member has stopped")?.status();
    let mut outcome = Ok(());
    // One at a time, which bounds the memory.
    for &voter in status.conf_state.voters.iter().filter(|voter| **voter != status.member) {
        let response = tokio::time::timeout(TIMEOUT, fetch(context, &status, voter)).await;
        let mut keys = context.replica.keys();
        match response.unwrap_or_else(|elapsed| Err(elapsed.to_string())) {
            Ok(response) => {
                if (1..needed).contains(&response.complete_up_to) {
                    outcome = Err(format!("the replica of member {voter} is behind"));
                }
                keys.merge(status.cluster, response);
            }
            Err(error) => outcome = Err(format!("member {voter}: {error}")),
        }
        if !keys.gap.is_open() {
            return Ok(());
        }
    }
    outcome.inspect(|()| context.replica.keys().exhausted(status.cluster, needed))
}

async fn fetch(
    context: &ConsensusContext,
    status: &NodeStatus,
    voter: MemberId,
) -> Result<v1::RememberedKeysResponse, String> {
    let peers = context.peers.as_ref().ok_or("this process has no peers")?;
    let mut client = peers.admin(status, voter).await?.max_decoding_message_size(MAX_RESPONSE_BYTES);
    match client.remembered_keys(v1::RememberedKeysRequest { cluster_id: status.cluster.0 }).await {
        Ok(response) => Ok(response.into_inner()),
        // Authentication without peer TLS. Asking again would not help.
        Err(refusal) if refusal.code() == Code::PermissionDenied => {
            tracing::warn!(%voter, error = refusal.message(), "a voter does not share its idempotency keys");
            Ok(v1::RememberedKeysResponse::default())
        }
        Err(failure) => Err(failure.message().to_owned()),
    }
}

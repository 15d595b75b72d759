//! Renews the lease of a singleton whose own sidecar is restarting. See [`outrigger_settings::renewal`].

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use outrigger_core::error::Refusal;
use outrigger_core::lease::LeaseRequest;
use outrigger_core::types::LeaseId;
use outrigger_settings::renewal::{Claim, PROOF_HEADER};
use outrigger_settings::singleton::{ELECTION, Phase};

use super::{Shared, failure};
use crate::api::etcd::Holder;
use crate::handle::inbox::NodeHandle;

pub(super) async fn renew(
    State(shared): State<Shared>,
    Path((nonce, proof)): Path<(u64, String)>,
) -> Response {
    let node = match shared.context.node() {
        Ok(node) => node,
        Err(nodeless) => return nodeless.into_response(),
    };
    match respond(&node, nonce, proof.as_bytes()).await {
        Ok(Some(proof)) => [(PROOF_HEADER, proof)].into_response(),
        Ok(None) => failure(
            StatusCode::FORBIDDEN,
            "only the wrapper that leads the singleton's election can use this path",
        ),
        Err(refusal) => shared.context.refused(&refusal),
    }
}

async fn respond(node: &NodeHandle, nonce: u64, proof: &[u8]) -> Result<Option<String>, Refusal> {
    let proved_leader = async || {
        let published = node.view().await?;
        let leader = Holder::of_election(ELECTION.as_bytes()).queue(&published.kv, 1)?.into_iter().next()?;
        let is_held = Phase::of_value(str::from_utf8(&leader.value).ok()?).1 == Some(Phase::Held);
        (leader.lease != 0 && Claim::Request.is_proved(leader.lease, nonce, proof))
            .then_some((leader.lease, is_held))
    };
    // Anybody can reach this port, so the other members are asked only after the proof has passed on this one's own state.
    let Some((lease, is_held)) = proved_leader().await else { return Ok(None) };
    // The usual lease's ID is part of a key, which logs may show.
    if !is_held {
        return Ok(Some(Claim::Reached.proof(lease, nonce)));
    }
    node.read_barrier().await?;
    if proved_leader().await != Some((lease, true)) {
        return Ok(None);
    }
    let lifetime = node.lease(LeaseRequest { id: LeaseId(lease), renews: true }).await?;
    Ok(lifetime.map(|_| Claim::Renewed.proof(lease, nonce)))
}

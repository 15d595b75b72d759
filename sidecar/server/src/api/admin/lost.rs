//! `Admin.LostValues`: lists the values that this member cannot get, and takes a person's confirmation that they are lost.

use std::time::Duration;

use outrigger_core::values::ValueId;
use outrigger_proto::v1::lost_values_response as pb;
use outrigger_proto::v1::{LostValue, LostValuesRequest, LostValuesResponse};
use outrigger_shell::repair::Remedy;
use tokio::time::Instant;
use tonic::Status;

use crate::handle::inbox::NodeHandle;

/// Each of a response's two lists ends at about this size.
const PAGE_BYTES: usize = 256 << 10;
/// Below the default timeout of the command line.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn respond(
    node: &NodeHandle,
    request: LostValuesRequest,
) -> Result<LostValuesResponse, Status> {
    if request.confirm {
        node.repairs().confirm();
    }
    let deadline = Instant::now() + CONFIRM_TIMEOUT;
    // Without this, a list right after a failed read would miss that value.
    let rounds = || node.repairs().findings().healer_rounds;
    let current_at = rounds() + 2;
    while request.after_key.is_empty() && rounds() < current_at && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    loop {
        let response = list(node, &request.after_key).await?;
        let is_settled = response.waiting_index == 0 && response.unrepaired.is_empty();
        let is_refused = response.remedy() == pb::Remedy::Restore;
        if !request.confirm || is_settled || is_refused || Instant::now() >= deadline {
            return Ok(response);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn list(node: &NodeHandle, after_key: &[u8]) -> Result<LostValuesResponse, Status> {
    let published =
        node.view().await.ok_or_else(|| Status::unavailable("this member is loading its data"))?;
    let (view, findings, status) = (&published.kv, node.repairs().findings().clone(), node.status());
    let is_open =
        |id: &ValueId| !view.is_lost(id) && view.live_value(id).is_some_and(|value| value.is_suspect());
    let silent = status.members.iter().filter(|member| findings.silent.contains(&member.route.id));
    let remedy = match findings.remedy {
        None => pb::Remedy::Unspecified,
        Some(Remedy::Wait) => pb::Remedy::Wait,
        Some(Remedy::Confirm) => pb::Remedy::Confirm,
        Some(Remedy::Restore) => pb::Remedy::Restore,
    };
    Ok(LostValuesResponse {
        remedy: remedy.into(),
        lost: page(view.lost_values(after_key)),
        unrepaired: page(findings.unrepaired.into_iter().filter(is_open)),
        waiting_index: findings.waiting.map_or(0, |waiting| waiting.index.0),
        awaited: findings.awaited.map(convert),
        unreachable_members: silent.map(|member| member.route.name.clone()).collect(),
    })
}

fn page(ids: impl Iterator<Item = ValueId>) -> Vec<LostValue> {
    let mut bytes = 0;
    let fits = |id: &ValueId| {
        let has_room = bytes < PAGE_BYTES;
        bytes += id.key.len() + size_of::<LostValue>();
        has_room
    };
    ids.take_while(fits).map(convert).collect()
}

fn convert(id: ValueId) -> LostValue {
    LostValue { key: id.key, revision: id.revision, length: id.len }
}

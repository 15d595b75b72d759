//! `GET /cluster` and `DELETE /cluster/peer/{id}`.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::{Extensions, StatusCode};
use axum::response::{IntoResponse, Response};
use outrigger_core::admin::{AdminReply, AdminRequest, MemberSelector};
use outrigger_core::status::NodeStatus;
use outrigger_core::types::MemberId;
use outrigger_proto::status_json::{StatusJson, hex};
use serde::Serialize;
use serde_json::json;

use super::{HttpContext, Shared, failure, redact};
use crate::api::admin::status;
use crate::api::alarms::{self, Alarm};
use crate::api::audit::describe;
use crate::audit::Text;

/// A member's status, and what only this port shows.
#[derive(Serialize)]
pub(super) struct Shown {
    #[serde(flatten)]
    status: StatusJson,
    cluster_size: u32,
    db_quota_bytes: u64,
    /// How many voters make a quorum; 0 without a running node, like all that follows.
    quorum: usize,
    pending: Pending,
    alarms: Vec<AlarmJson>,
}

/// Requests that this member has not answered yet.
#[derive(Serialize, Default)]
struct Pending {
    proposals: usize,
    reads: usize,
}

#[derive(Serialize)]
struct AlarmJson {
    alarm: &'static str,
    member_id: String,
    cause: &'static str,
    text: &'static str,
}

impl From<&Alarm> for AlarmJson {
    fn from(alarm: &Alarm) -> Self {
        let Alarm { member, cause } = alarm;
        Self { alarm: cause.kind_word(), member_id: hex(member.0), cause: cause.word(), text: cause.advice() }
    }
}

pub(super) async fn show(State(shared): State<Shared>, extensions: Extensions) -> Json<Shown> {
    let HttpContext { member, identity, metrics, .. } = &shared.context;
    let running = member.node();
    let alarms = match &running {
        Some(node) => alarms::known(node).await,
        None => Vec::new(),
    };
    let node = running.map(|node| node.status());
    let node = node.as_deref();
    let pending =
        |status: &NodeStatus| Pending { proposals: status.pending_proposals, reads: status.pending_reads };
    Json(Shown {
        status: StatusJson::from(&redact::status(
            status::response(member, identity, metrics).await,
            &extensions,
        )),
        cluster_size: identity.cluster_size,
        db_quota_bytes: identity.quota_bytes,
        quorum: node.map_or(0, NodeStatus::quorum),
        pending: node.map(pending).unwrap_or_default(),
        alarms: alarms.iter().map(AlarmJson::from).collect(),
    })
}

/// Removes a member, given by its id or by its pod's name, whatever the current configuration is.
pub(super) async fn remove_peer(
    State(shared): State<Shared>,
    Path(given): Path<String>,
    extensions: Extensions,
) -> Response {
    let context = &shared.context;
    let node = match context.node() {
        Ok(node) => node,
        Err(nodeless) => return nodeless.into_response(),
    };
    let status = node.status();
    let Some(target) = selector(&status, &given) else {
        let text = format!(
            "{given} is neither a member's name nor an id of up to 16 hexadecimal digits: GET /cluster lists both"
        );
        return failure(StatusCode::BAD_REQUEST, &text);
    };
    describe(&extensions, || match &target {
        MemberSelector::Id(id) => json!({ "member_id": hex(id.0), "name": null }),
        MemberSelector::Name(name) => json!({ "member_id": null, "name": Text::new(name) }),
    });
    let request = AdminRequest::Remove { cluster: status.cluster, target, expected: None };
    match node.admin(request).await {
        Ok(AdminReply::Configuration { index }) => {
            Json(json!({ "removed": given, "configuration_index": index.0 })).into_response()
        }
        Ok(AdminReply::Done | AdminReply::Joined { .. } | AdminReply::Leader { .. }) => {
            Json(json!({ "removed": given })).into_response()
        }
        Err(refusal) => context.refused(&refusal),
    }
}

/// The member that was given; a name takes precedence over an id that is written like it.
fn selector(status: &NodeStatus, given: &str) -> Option<MemberSelector> {
    let named = status.members.iter().any(|member| member.route.name == given)
        || status.roster.iter().any(|entry| entry.name == given);
    if named {
        return Some(MemberSelector::Name(given.to_owned()));
    }
    let digits = given.strip_prefix("0x").unwrap_or(given);
    let id = u64::from_str_radix(digits, 16).ok()?;
    Some(MemberSelector::Id(MemberId(id)))
}

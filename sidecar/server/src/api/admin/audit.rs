//! What the audit log says about each admin request that changes something or exports data.

use outrigger_proto::status_json::hex;
use outrigger_proto::v1;
use outrigger_proto::v1::direct_singleton_request::Directive;
use serde_json::{Value, json};
use tonic::Request;

use crate::api::audit::describe;
use crate::audit::Text;

/// More than a valid list has. It bounds the work for a request that is not validated yet.
const LIST_ITEMS: usize = 1024;

/// Gives the request a line in the audit log, and returns its message.
pub(super) fn logged<T>(request: Request<T>, details: impl FnOnce(&T) -> Value) -> T {
    describe(request.extensions(), || details(request.get_ref()));
    request.into_inner()
}

pub(super) fn nothing<T>(_: &T) -> Value {
    json!({})
}

pub(super) fn cluster(id: u64) -> Value {
    json!({ "cluster_id": hex(id) })
}

/// A request names a member by its id, its name or both.
pub(super) fn member(id: u64, name: &str) -> Value {
    json!({ "member_id": (id != 0).then(|| hex(id)), "name": (!name.is_empty()).then(|| Text::new(name)) })
}

pub(super) fn roster(cluster_id: u64, roster: &[v1::RosterEntry]) -> Value {
    let members = roster
        .iter()
        .take(LIST_ITEMS)
        .map(|entry| json!({ "name": Text::new(&entry.name), "voter": !entry.learner }));
    json!({ "cluster_id": hex(cluster_id), "members": members.collect::<Value>() })
}

pub(super) fn directive(request: &v1::DirectSingletonRequest) -> Value {
    match request.directive {
        Some(Directive::RequeueToken(token)) => json!({ "requeue_token": token }),
        Some(Directive::ExpectRestart(_)) => json!({ "expect_restart": true }),
        Some(Directive::Outdated(outdated)) => json!({ "outdated": outdated }),
        None => json!({}),
    }
}

pub(super) fn restore(request: &v1::RestoreRequest) -> Value {
    json!({
        "cluster_id": request.founding.as_ref().map(|founding| hex(founding.cluster_id)),
        "sha256": request.sha256.get(..32).map(|digest| data_encoding::HEXLOWER.encode(digest)),
        "exclude_leased_keys": request.exclude_leased_keys,
        "exclude_prefixes": request.exclude_prefixes.iter().take(LIST_ITEMS).map(Text::new).collect::<Vec<_>>(),
    })
}

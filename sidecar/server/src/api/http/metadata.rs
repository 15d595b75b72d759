//! `/cluster/metadata/keys`: small JSON values about the cluster, replicated with its membership.

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::{Extensions, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::json;

use super::{Shared, failure};
use crate::api::audit::describe;
use crate::api::metadata::{self, Problem};

/// `?wait=false` answers once the change is queued; by default the answer comes when it is applied.
#[derive(Debug, Deserialize)]
pub(super) struct Wait {
    wait: Option<bool>,
}

pub(super) async fn list(State(shared): State<Shared>) -> Response {
    match shared.context.node() {
        Ok(node) => Json(json!({ "keys": metadata::keys(&node) })).into_response(),
        Err(nodeless) => nodeless.into_response(),
    }
}

pub(super) async fn read(State(shared): State<Shared>, Path(key): Path<String>) -> Response {
    let node = match shared.context.node() {
        Ok(node) => node,
        Err(nodeless) => return nodeless.into_response(),
    };
    match node.status().metadata.get(&key) {
        // The value is JSON already: it was checked on its way in.
        Some(value) => ([(header::CONTENT_TYPE, "application/json")], value.clone()).into_response(),
        None => failure(
            StatusCode::NOT_FOUND,
            &format!("there is no key {key}: GET /cluster/metadata/keys lists them"),
        ),
    }
}

pub(super) async fn write(
    State(shared): State<Shared>,
    Path(key): Path<String>,
    Query(wait): Query<Wait>,
    extensions: Extensions,
    body: Bytes,
) -> Response {
    describe(&extensions, || metadata::audited(&key, true));
    match metadata::check(&key, &body) {
        Ok(()) => change(&shared, key, Some(body), wait).await,
        Err(problem @ Problem::LargeValue(_)) => failure(StatusCode::PAYLOAD_TOO_LARGE, &problem.to_string()),
        Err(problem @ (Problem::LongKey(_) | Problem::NotJson(_))) => {
            failure(StatusCode::BAD_REQUEST, &problem.to_string())
        }
    }
}

pub(super) async fn remove(
    State(shared): State<Shared>,
    Path(key): Path<String>,
    Query(wait): Query<Wait>,
    extensions: Extensions,
) -> Response {
    describe(&extensions, || metadata::audited(&key, false));
    change(&shared, key, None, wait).await
}

async fn change(shared: &Shared, key: String, value: Option<Bytes>, wait: Wait) -> Response {
    let context = &shared.context;
    let node = match context.node() {
        Ok(node) => node,
        Err(nodeless) => return nodeless.into_response(),
    };
    if wait.wait == Some(false) {
        // The caller does not wait for the answer, so a refusal is only counted.
        let (context, changed) = (context.clone(), key.clone());
        tokio::spawn(async move {
            if let Err(refusal) = metadata::set(&node, &changed, value).await {
                drop(context.refused(&refusal));
            }
        });
        return (StatusCode::ACCEPTED, Json(json!({ "key": key, "applied": false }))).into_response();
    }
    match metadata::set(&node, &key, value).await {
        Ok(()) => Json(json!({ "key": key, "applied": true })).into_response(),
        Err(refusal) => context.refused(&refusal),
    }
}

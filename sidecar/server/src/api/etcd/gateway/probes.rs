//! etcd's endpoints outside `/v3`: `/version`, `/metrics`, `/health`, `/livez` and `/readyz`. None needs credentials.

use axum::extract::Query;
use outrigger_core::error::Refusal;
use outrigger_core::mvcc::AlarmKind;
use outrigger_core::status::Role;
use serde_json::json;
use tonic::Status;
use tonic::codegen::http::header::{ACCEPT, ALLOW};
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{Method, StatusCode};

use super::reply::{JSON, Reply};
use crate::api::alarms::{self, Cause};
use crate::api::etcd::context::ClientContext;
use crate::api::etcd::errors::ClientError;
use crate::api::etcd::maintenance::PROTOCOL_VERSION;
use crate::api::metrics_page;
use crate::etcd_file::STORAGE_VERSION;
use crate::net::listener::Requests;

/// One condition of `/livez` or `/readyz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

const LIVEZ: &[Check] = &[Check::SerializableRead];
const READYZ: &[Check] =
    &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

impl Check {
    const fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
        }
    }

    /// # Errors
    /// Why the check fails.
    async fn run(self, context: &ClientContext) -> Result<(), String> {
        match self {
            Self::DataCorruption
                if active_alarms(context).await.iter().any(|alarm| alarm.kind() == AlarmKind::Corrupt) =>
            {
                Err("alarm activated: CORRUPT".to_owned())
            }
            Self::NonLearner if awaits_promotion(context) => Err("not supported for learner".to_owned()),
            Self::DataCorruption | Self::NonLearner => Ok(()),
            Self::SerializableRead => read(context, true).await,
            Self::LinearizableRead => read(context, false).await,
        }
    }
}

/// Unlike a learner of etcd, a permanent learner serves every request, so it passes the `non_learner` check.
fn awaits_promotion(context: &ClientContext) -> bool {
    let status = context.member.node().map(|node| node.status());
    status.is_some_and(|status| {
        status.role == Role::Learner && !status.is_permanent_learner(&context.identity.name)
    })
}

/// The parameters of a query.
struct Parameters(Vec<(String, String)>);

impl Parameters {
    fn of(head: &Parts) -> Self {
        Self(Query::try_from_uri(&head.uri).map(|Query(pairs)| pairs).unwrap_or_default())
    }

    fn has(&self, name: &str, value: &str) -> bool {
        self.0.iter().any(|pair| pair.0 == name && pair.1 == value)
    }
}

pub(super) async fn serve(context: &ClientContext, head: &Parts, connection: Option<&Requests>) -> Reply {
    let _call = match connection.map(Requests::begin) {
        Some(None) => return Status::from(context.refused(Refusal::TooManyRequests)).into(),
        call => call,
    };
    let (path, parameters) = (head.uri.path(), Parameters::of(head));
    match (path, selected_checks(path, &parameters)) {
        ("/metrics", _) => metrics(context, head).await,
        ("/version" | "/health", _) | (_, Some(_)) if head.method != Method::GET => {
            Reply::text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n").with(ALLOW, "GET")
        }
        ("/version", _) => {
            let versions = json!({ "etcdserver": PROTOCOL_VERSION, "etcdcluster": STORAGE_VERSION, "storage": STORAGE_VERSION });
            Reply::new(StatusCode::OK, JSON, versions.to_string())
        }
        ("/health", _) => match health(context, &parameters).await {
            Ok(()) => Reply::text(StatusCode::OK, r#"{"health":"true","reason":""}"#),
            Err(reason) => {
                let health = json!({ "health": "false", "reason": reason });
                Reply::text(StatusCode::SERVICE_UNAVAILABLE, format!("{health}\n"))
            }
        },
        (_, Some(checks)) => report(context, checks, &parameters).await,
        (_, None) => Reply::text(StatusCode::NOT_FOUND, "404 page not found\n"),
    }
}

/// OpenMetrics for a scraper that asks for it, and otherwise the format of etcd.
async fn metrics(context: &ClientContext, head: &Parts) -> Reply {
    let text = metrics_page::render(&context.metrics, &context.member, &context.identity).await;
    let accepted = head.headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if accepted.contains("application/openmetrics-text") {
        return Reply::new(StatusCode::OK, metrics_page::OPENMETRICS, text);
    }
    Reply::new(StatusCode::OK, metrics_page::PROMETHEUS_TEXT, metrics_page::to_prometheus_text(&text))
}

/// The checks of `/livez`, `/readyz` or one of their sub-paths; `None` for another path.
fn selected_checks(path: &str, parameters: &Parameters) -> Option<Vec<Check>> {
    let (all, rest) = match path.strip_prefix("/livez") {
        Some(rest) => (LIVEZ, rest),
        None => (READYZ, path.strip_prefix("/readyz")?),
    };
    let mut all = all.iter().copied();
    if rest.is_empty() {
        return Some(all.filter(|check| !parameters.has("exclude", check.name())).collect());
    }
    all.find(|check| rest.strip_prefix('/') == Some(check.name())).map(|check| vec![check])
}

async fn report(context: &ClientContext, checks: Vec<Check>, parameters: &Parameters) -> Reply {
    let (mut lines, mut has_failed) = (String::new(), false);
    for check in checks {
        let result = check.run(context).await;
        has_failed |= result.is_err();
        lines += &match result {
            Ok(()) => format!("[+]{} ok\n", check.name()),
            Err(reason) => format!("[-]{} failed: {reason}\n", check.name()),
        };
    }
    if has_failed {
        return Reply::text(StatusCode::SERVICE_UNAVAILABLE, lines + "\n");
    }
    let is_verbose = parameters.0.iter().any(|(name, _)| name == "verbose");
    Reply::text(StatusCode::OK, if is_verbose { lines + "ok\n" } else { "ok\n".to_owned() })
}

/// # Errors
/// The reason, in etcd's words.
async fn health(context: &ClientContext, parameters: &Parameters) -> Result<(), String> {
    let alarms = active_alarms(context).await;
    if let Some(alarm) = alarms.iter().find(|alarm| !parameters.has("exclude", alarm.kind_word())) {
        return Err(format!("ALARM {}", alarm.kind_word()));
    }
    let is_serializable = parameters.has("serializable", "true");
    if !is_serializable && context.member.node().is_none_or(|node| node.status().leader.is_none()) {
        return Err("RAFT NO LEADER".to_owned());
    }
    read(context, is_serializable).await.map_err(|reason| format!("RANGE ERROR:{reason}"))
}

/// The alarms that affect this member. Another member's full disk does not make the leader unhealthy.
async fn active_alarms(context: &ClientContext) -> Vec<Cause> {
    let Some(node) = context.member.node() else { return Vec::new() };
    let own = node.status().member;
    let known = alarms::known(&node).await.into_iter();
    known.filter(|alarm| alarm.member == own || alarm.cause != Cause::Disk).map(|alarm| alarm.cause).collect()
}

/// Checks that a read would succeed.
async fn read(context: &ClientContext, is_serializable: bool) -> Result<(), String> {
    let text = |error: ClientError| Status::from(error).message().to_owned();
    let node = context.serving().map_err(text)?;
    if !is_serializable {
        node.read_barrier().await.map_err(|refusal| text(refusal.into()))?;
    }
    Ok(())
}

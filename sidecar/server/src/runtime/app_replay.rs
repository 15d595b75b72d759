//! Records in the cluster's metadata that a replay has changed an acknowledged result.
//!
//! Metadata is replicated at every feature level, so the record outlasts all restarts until a person deletes it.

use std::sync::Arc;
use std::time::Duration;

use outrigger_core::admin::AdminRequest;
use outrigger_core::status::NodeStatus;
use outrigger_core::types::MemberId;
use outrigger_shell::app::divergence::{Point, Subject};

use crate::handle::inbox::NodeHandle;
use crate::handle::process_state::ProcessHandle;
use crate::metrics::{Metrics, error_text};

/// Its value is a JSON string that describes the first change.
pub const METADATA_KEY: &str = "outrigger.dev/changed-result";
const INTERVAL: Duration = Duration::from_millis(200);

/// The recorded change, safe to print.
#[must_use]
pub fn recorded(status: &NodeStatus) -> Option<String> {
    status
        .metadata
        .get(METADATA_KEY)
        .map(|value| error_text(String::from_utf8_lossy(value).trim_matches('"')))
}

/// Runs for as long as the process does.
pub async fn run(member: ProcessHandle, metrics: Arc<Metrics>) {
    let (mut unrecorded, mut has_warned) = (None, false);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(node) = member.node() else { continue };
        let found = unrecorded.take().or_else(|| find(&node, &metrics));
        let Some(change) = found.filter(|_| recorded(&node.status()).is_none()) else { continue };
        let value = Some(serde_json::Value::from(change.as_str()).to_string().into());
        let outcome = node.admin(AdminRequest::SetMetadata { key: METADATA_KEY.to_owned(), value }).await;
        match &outcome {
            Ok(_) => tracing::error!(
                "{change}: check the application's data, then run `outrigger app clear-divergence`"
            ),
            Err(refusal) if !has_warned => {
                tracing::error!(%refusal, "{change}; retrying to record that in the cluster's metadata")
            }
            Err(_) => {}
        }
        has_warned = outcome.is_err();
        unrecorded = has_warned.then_some(change);
    }
}

fn find(node: &NodeHandle, metrics: &Metrics) -> Option<String> {
    let (status, log) = (node.status(), node.app_log().borrow().clone());
    let name = |id: MemberId| {
        status.members.iter().find(|member| member.route.id == id).map(|member| member.route.name.as_str())
    };
    let (own, proposer) = (name(status.member)?, |number| name(log.command(number)?.caller.member));
    let Point { number, subject } =
        metrics.application().divergence().with(|detector| detector.take_changed(own, proposer))??;
    Some(match subject {
        Subject::Result => format!("a replay on {own} changed the acknowledged result of command {number}"),
        Subject::State => format!("a replay on {own} changed the state after command {number}"),
    })
}

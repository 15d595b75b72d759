//! `Admin.ApplicationVersion`. Only the leader has every member's report, so the others forward to it.

use std::time::Duration;

use outrigger_core::error::Refusal;
use outrigger_core::status::Role;
use outrigger_proto::v1;
use outrigger_shell::app::rise;
use tokio::time::Instant;
use tonic::Status;

use super::{AdminContext, application};
use crate::handle::inbox::NodeHandle;
use crate::runtime::app_replica;

/// How long a rise waits for replicas that have just started, and how often it checks.
const STEADY_WITHIN: Duration = Duration::from_secs(4);
const POLL: Duration = Duration::from_millis(100);

pub(super) async fn respond(
    context: &AdminContext,
    request: v1::ApplicationVersionRequest,
) -> Result<v1::ApplicationVersionResponse, Status> {
    let node = context.node()?;
    // An arbiter has no replica, but it may lead.
    let own = node.status();
    if !own.members.iter().any(|member| member.route.id == own.member && member.arbiter) {
        application::status(context, &node.app_log().borrow())?;
    }
    node.read_barrier().await.map_err(|refusal| context.refused(&refusal))?;
    let status = node.status();
    if status.role != Role::Leader {
        let leader = status
            .leader
            .filter(|_| !request.forwarded)
            .ok_or_else(|| context.refused(&Refusal::NoLeader))?;
        let mut client = context
            .application
            .dial(&status, leader)
            .await
            .map_err(|error| Status::unavailable(format!("the leader is unreachable: {error}")))?;
        let request = v1::ApplicationVersionRequest { forwarded: true, ..request };
        return client.application_version(request).await.map(tonic::Response::into_inner);
    }
    if let Some(version) = request.raise_to {
        raise(context, &node, version, request.force).await?;
    }
    let log = node.app_log().borrow().clone();
    let version = log.versions().current();
    let next_version = context.metrics.application().version_after(version);
    Ok(v1::ApplicationVersionResponse { version, oldest_needed: log.oldest_needed_version(), next_version })
}

async fn raise(context: &AdminContext, node: &NodeHandle, version: u32, force: bool) -> Result<(), Status> {
    let current = node.app_log().borrow().versions().current();
    if version < current {
        return Err(Status::failed_precondition(format!(
            "the application is at version {current}, which cannot be lowered to {version}: restore a backup from before the rise instead"
        )));
    }
    if version == current {
        return Ok(());
    }
    let deadline = Instant::now() + STEADY_WITHIN;
    while let Err(blocker) = rise::check(&node.status(), version, force) {
        if node.status().role != Role::Leader {
            return Err(context.refused(&Refusal::LeaderChanged));
        }
        if Instant::now() >= deadline {
            return Err(Status::failed_precondition(format!(
                "the version was not raised from {current} to {version}: {blocker}"
            )));
        }
        tokio::time::sleep(POLL).await;
    }
    app_replica::raise(node, version).await.map_err(|refusal| context.refused(&refusal))
}

//! The start of an Apply stream: checks the replica's versions and position before it gets anything.

use std::time::Duration;

use outrigger_core::app_log::Position;
use outrigger_core::mvcc::SetAppVersion;
use outrigger_core::types::{ClusterId, Term};
use outrigger_proto::v1;
use outrigger_shell::app::feed::AppFeed;
use outrigger_shell::app::version::{Supported, Unsupported};
use tonic::{Status, Streaming};

use super::ConsensusContext;
use crate::handle::inbox::NodeHandle;

/// How long an application may take for its first message.
const HELLO_WITHIN: Duration = Duration::from_secs(10);

pub(super) async fn receive(asked: &mut Streaming<v1::ApplyRequest>) -> Result<v1::AppHello, Status> {
    let due = || Status::invalid_argument("the first message of Apply is a hello, within 10 seconds");
    let first = tokio::time::timeout(HELLO_WITHIN, asked.message()).await.map_err(|_| due())??;
    let Some(v1::apply_request::Kind::Hello(hello)) = first.and_then(|message| message.kind) else {
        return Err(due());
    };
    if hello.min_version > hello.version {
        return Err(Status::invalid_argument(format!(
            "min_version is {}: it must be at most version, {}",
            hello.min_version, hello.version
        )));
    }
    Ok(hello)
}

/// The replica's feed, and the version that it starts at.
///
/// It first waits for every acknowledged command. A member that has just started does not know yet which ones those are, and the application must not
/// take them for new.
pub(super) async fn begin(
    context: &ConsensusContext,
    node: &NodeHandle,
    hello: &v1::AppHello,
) -> Result<(AppFeed, u32), Status> {
    node.read_barrier().await.map_err(|refusal| context.refused(&refusal))?;
    let status = node.status();
    if status.arbiters.contains(&status.member) {
        return Err(Status::unavailable(
            "the cluster still records this member as an arbiter: connect again",
        ));
    }
    if node.app_log().borrow().is_unused() {
        // Always UNAVAILABLE: FAILED_PRECONDITION would make the replica discard its state.
        node.propose(SetAppVersion::initial(hello.version))
            .await
            .map_err(|refusal| Status::unavailable(refusal.to_string()))?;
    }
    let log = node.app_log().borrow().clone();
    let (supported, current) =
        (Supported { min: hello.min_version, max: hello.version }, log.versions().current());
    // Before the position, so that a replica that cannot run here keeps its state.
    supported.check(current, current).map_err(|refusal| refuse(context, refusal))?;
    let position = Position { number: hello.position, term: Term(hello.position_term) };
    let feed = AppFeed::begin(&log, status.cluster, (ClusterId(hello.cluster_id), position))
        .map_err(|refusal| Status::failed_precondition(refusal.to_string()))?
        .supporting(supported);
    let version = feed.version(&log).map_err(|refusal| refuse(context, refusal))?;
    Ok((feed, version))
}

/// Reports a replica of an unsupported version, and returns the error for its stream. Released libraries retry this code.
pub(super) fn refuse(context: &ConsensusContext, refusal: Unsupported) -> Status {
    context.metrics.application().unsupported(refusal);
    Status::out_of_range(refusal.to_string())
}

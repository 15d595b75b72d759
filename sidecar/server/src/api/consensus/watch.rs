//! Tells an application who leads and who the members are.

use std::sync::Arc;

use outrigger_core::status::{MemberStatus, NodeStatus};
use outrigger_proto::v1;
use tokio::sync::{mpsc, watch};
use tonic::Status;

/// Runs until the caller or the node has gone.
pub(super) async fn run(
    mut statuses: watch::Receiver<Arc<NodeStatus>>,
    answers: &mpsc::Sender<Result<v1::WatchResponse, Status>>,
) {
    let mut last = None;
    loop {
        let now = seen(&statuses.borrow_and_update());
        if last.as_ref() != Some(&now) {
            if answers.send(Ok(now.clone())).await.is_err() {
                return;
            }
            last = Some(now);
        }
        tokio::select! {
            changed = statuses.changed() => if changed.is_err() {
                // The caller may have gone, too.
                drop(answers.send(Err(Status::unavailable("this member has stopped: ask again"))).await);
                return;
            },
            () = answers.closed() => return,
        }
    }
}

fn seen(status: &NodeStatus) -> v1::WatchResponse {
    let member = |member: &MemberStatus| v1::WatchedMember {
        id: member.route.id.0,
        name: member.route.name.clone(),
        client_url: member.route.client_url.clone(),
        voter: member.voter,
        is_self: member.route.id == status.member,
    };
    let mut members: Vec<_> = status.members.iter().map(member).collect();
    members.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    v1::WatchResponse {
        term: status.term.0,
        leader_id: status.leader.map_or(0, |leader| leader.0),
        configuration_index: status.configuration_index.0,
        members,
        cluster_id: status.cluster.0,
    }
}

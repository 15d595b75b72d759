//! Both ends of `Peer.Compare`, with which members compare the replicas of the application's state machine.

use std::convert::Infallible;
use std::time::Duration;

use outrigger_core::roster::Route;
use outrigger_proto::v1;
use outrigger_proto::v1::peer_client::PeerClient;
use outrigger_shell::app::divergence::{ClusterView, Point, Reminder, Request, Response, Sample, Subject};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::Local;
use super::claim::{Claim, verify};
use crate::net::tls::Caller;

/// How often a voter is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const POLL_TIMEOUT: Duration = Duration::from_secs(3);
/// Round trips in one poll: one to notice a rebuilt replica, three to find a command, and some to spare.
const MAX_ROUND_TRIPS: usize = 8;

/// Polls a peer on the connection that carries its messages, whenever it is a voter.
pub(super) async fn poll_forever(local: &Local, peer: &Route, mut client: PeerClient<Channel>) -> Infallible {
    let monitor = local.metrics.application().divergence();
    let mut wakes = monitor.wakes();
    while monitor.with(|_| ()).is_some() {
        match tokio::time::timeout(POLL_TIMEOUT, poll(local, peer, &mut client)).await {
            // Detection is off there. Only a new process changes that, and it has a new connection.
            Ok(Err(status)) if status.code() == Code::Unimplemented => break,
            Ok(Err(status)) => tracing::debug!(peer = peer.name, %status, "replicas were not compared"),
            Ok(Ok(())) | Err(_) => {}
        }
        tokio::time::timeout(POLL_INTERVAL, wakes.changed()).await.ok();
    }
    std::future::pending().await
}

async fn poll(local: &Local, peer: &Route, client: &mut PeerClient<Channel>) -> Result<(), Status> {
    let (monitor, status) = (local.metrics.application().divergence(), local.node.status());
    if !status.members.iter().any(|member| member.voter && member.route.id == peer.id) {
        return Ok(());
    }
    let cluster = ClusterView::of(&status, &local.node.app_log().borrow());
    monitor.with(|detector| detector.set_cluster(cluster));
    for _ in 0..MAX_ROUND_TRIPS {
        let request = monitor.with(|detector| detector.request(&peer.name)).unwrap_or_default();
        let message = v1::CompareRequest {
            cluster_id: local.cluster.0,
            from: local.own.id.0,
            to: peer.id.0,
            name: local.own.name.clone(),
            after: request.after,
            last: request.last,
            states_after: request.states_after,
            points: request.points.iter().map(|point| encode(Sample { point: *point, digest: 0 })).collect(),
        };
        let response = decode_response(client.compare(message).await?.into_inner());
        let goes_on = monitor.with(|detector| detector.compare(&peer.name, &request, &response));
        monitor.publish();
        if goes_on != Some(true) {
            break;
        }
    }
    Ok(())
}

/// Responds to another member's poll.
pub(super) fn respond(
    local: &Local,
    caller: &Caller,
    message: &v1::CompareRequest,
) -> Result<v1::CompareResponse, Status> {
    verify(local, caller, &Claim::of_comparison(message))?;
    let request = Request {
        after: message.after,
        last: message.last,
        states_after: message.states_after,
        points: message.points.iter().map(|point| decode(point).point).collect(),
    };
    let monitor = local.metrics.application().divergence();
    let response = monitor.with(|detector| detector.respond(&message.name, &request));
    let off = || Status::unimplemented("this member does not compare replicas: see --app-detect-divergence");
    response.map(encode_response).ok_or_else(off)
}

fn encode(Sample { point, digest }: Sample) -> v1::ReplicaDigest {
    v1::ReplicaDigest { number: point.number, of_state: point.subject == Subject::State, digest }
}

fn decode(message: &v1::ReplicaDigest) -> Sample {
    let subject = if message.of_state { Subject::State } else { Subject::Result };
    Sample { point: Point { number: message.number, subject }, digest: message.digest }
}

fn encode_response(response: Response) -> v1::CompareResponse {
    let Response { generation, position, is_outvoted, after, last, sums, samples, reminders } = response;
    let reminder = |Reminder { caller, digest }| v1::KnownDifference { caller: Some(encode(caller)), digest };
    v1::CompareResponse {
        generation,
        position,
        outvoted: is_outvoted,
        after,
        last,
        sums,
        digests: samples.into_iter().map(encode).collect(),
        differences: reminders.into_iter().map(reminder).collect(),
    }
}

fn decode_response(message: v1::CompareResponse) -> Response {
    let v1::CompareResponse { generation, position, outvoted, after, last, sums, digests, differences } =
        message;
    let reminder = |known: &v1::KnownDifference| {
        Some(Reminder { caller: decode(known.caller.as_ref()?), digest: known.digest })
    };
    Response {
        generation,
        position,
        is_outvoted: outvoted,
        after,
        last,
        sums,
        samples: digests.iter().map(decode).collect(),
        reminders: differences.iter().filter_map(reminder).collect(),
    }
}

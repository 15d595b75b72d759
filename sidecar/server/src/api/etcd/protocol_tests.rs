//! What clients see of the services beside KV: what is not served, gRPC's own services, and tools for operators.

use std::time::Duration;

use bytes::Bytes;
use outrigger_core::error::Refusal;
use outrigger_proto::etcdserverpb as pb;
use pb::auth_client::AuthClient;
use pb::cluster_client::ClusterClient;
use pb::downgrade_request::DowngradeAction;
use pb::maintenance_client::MaintenanceClient;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

use super::tests::{Port, refusing, serve};
use crate::api::testing;
use crate::handle::lifecycle_commands::{LifecycleCommand, SnapshotFile};

/// A port in front of a leader whose node refuses everything.
async fn port() -> Port {
    serve(testing::scripted(testing::leader_status(), refusing(Refusal::NoLeader)), 1024).await
}

fn told<T: std::fmt::Debug>(answer: Result<T, Status>) -> (Code, String) {
    let status = answer.unwrap_err();
    (status.code(), status.message().to_owned())
}

#[tokio::test]
async fn what_is_not_served_says_so_by_name() {
    let port = port().await;
    let request = tonic::codegen::http::Request::post("/etcdserverpb.KV/New")
        .header("content-type", "application/grpc");
    let response =
        tower::ServiceExt::oneshot(port.channel.clone(), request.body(tonic::body::Body::empty()).unwrap());
    let (code, text) = told::<()>(Err(Status::from_header_map(response.await.unwrap().headers()).unwrap()));
    assert_eq!(code, Code::Unimplemented);
    assert!(text.starts_with("etcdserver: etcdserverpb.KV/New is not served"), "{text}");
    assert_eq!(port.metrics.grpc_counter("other", "Unimplemented").get(), 1);
}

#[tokio::test]
async fn whoever_was_given_a_user_learns_that_nobody_signs_in() {
    let mut client = AuthClient::new(serve(testing::applying(testing::leader_status()), 1024).await.channel);
    let refused = client.authenticate(pb::AuthenticateRequest::default()).await;
    let text = "etcdserver: authentication is not enabled";
    assert_eq!(told(refused), (Code::FailedPrecondition, text.to_owned()));
    let status = client.auth_status(pb::AuthStatusRequest {}).await.unwrap().into_inner();
    assert_eq!((status.enabled, status.auth_revision), (false, 1));
    assert_eq!(status.header.unwrap().revision, 1);
}

#[tokio::test]
async fn members_are_changed_by_other_commands_which_the_refusals_name() {
    let mut client = ClusterClient::new(port().await.channel);
    let told = [
        told(client.member_add(pb::MemberAddRequest::default()).await),
        told(client.member_remove(pb::MemberRemoveRequest::default()).await),
        told(client.member_update(pb::MemberUpdateRequest::default()).await),
        told(client.member_promote(pb::MemberPromoteRequest::default()).await),
    ];
    for (code, text) in told {
        assert_eq!(code, Code::FailedPrecondition);
        assert!(text.contains("kubectl scale") || text.contains("outrigger member"), "{text}");
    }
}

#[tokio::test]
async fn a_downgrade_is_checked_as_etcd_does_and_then_refused() {
    let mut client = MaintenanceClient::new(port().await.channel);
    let mut downgrade = async |action: i32, version: &str| {
        let answer = client.downgrade(pb::DowngradeRequest { action, version: version.to_owned() }).await;
        answer.map(|answer| answer.into_inner().version).map_err(|status| status.code())
    };
    for action in [DowngradeAction::Validate, DowngradeAction::Enable] {
        assert_eq!(downgrade(action.into(), "x").await, Err(Code::InvalidArgument));
        assert_eq!(downgrade(action.into(), "3.5").await, Err(Code::InvalidArgument));
        assert_eq!(downgrade(action.into(), "3.6").await, Err(Code::FailedPrecondition));
    }
    assert_eq!(downgrade(DowngradeAction::Cancel.into(), "").await, Ok("3.7".to_owned()));
    assert_eq!(downgrade(9, "3.6").await, Err(Code::InvalidArgument));
}

#[tokio::test]
async fn a_snapshot_is_taken_by_the_lifecycle() {
    let mut port = port().await;
    let snapshot = async |channel| {
        let answers = MaintenanceClient::new(channel).snapshot(pb::SnapshotRequest {}).await?;
        answers.into_inner().collect::<Result<Vec<_>, Status>>().await
    };
    let taken = async {
        let Some(LifecycleCommand::Snapshot { reply }) = port.commands.recv().await else {
            panic!("no snapshot")
        };
        let (pieces, chunks) = mpsc::channel(1);
        pieces.send(Ok(Bytes::from_static(b"state"))).await.unwrap();
        reply.send(Ok(SnapshotFile { total_bytes: 5, chunks })).unwrap();
    };
    let (answers, ()) = tokio::join!(snapshot(port.channel.clone()), taken);
    let lengths: Vec<usize> = answers.unwrap().iter().map(|answer| answer.blob.len()).collect();
    assert_eq!(lengths, [5]);
    // Without a lifecycle there is nobody who could take one.
    port.commands.close();
    assert_eq!(told(snapshot(port.channel).await).0, Code::Unavailable);
}

#[tokio::test]
async fn the_port_is_healthy_and_nothing_else_is_known_to_be() {
    let mut client = HealthClient::new(port().await.channel);
    let check = |service: &str| HealthCheckRequest { service: service.to_owned() };
    let serving = tonic_health::pb::health_check_response::ServingStatus::Serving;
    assert_eq!(client.check(check("")).await.unwrap().into_inner().status(), serving);
    assert_eq!(told(client.check(check("etcdserverpb.KV")).await).0, Code::NotFound);
}

/// A port that stops closes its connections only when their calls have ended.
#[tokio::test]
async fn a_stream_without_an_end_ends_with_its_port() {
    let port = port().await;
    let mut client = HealthClient::new(port.channel.clone());
    let mut states = client.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    assert!(states.message().await.unwrap().is_some());
    port.stop.send(()).unwrap();
    assert_eq!(told(states.message().await), (Code::Unavailable, "etcdserver: server stopped".to_owned()));
    tokio::time::timeout(Duration::from_secs(10), port.served).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_client_learns_the_protocol_from_the_port() {
    let port = port().await;
    let (requests, sent) = mpsc::channel(1);
    let mut client = ServerReflectionClient::new(port.channel.clone());
    let answers = client.server_reflection_info(ReceiverStream::new(sent)).await;
    let mut answers = answers.unwrap().into_inner();
    let mut ask = async |wanted| {
        let request = ServerReflectionRequest { host: String::new(), message_request: Some(wanted) };
        requests.send(request).await.unwrap();
        let ServerReflectionResponse { message_response, .. } = answers.message().await.unwrap().unwrap();
        message_response.unwrap()
    };
    let MessageResponse::ListServicesResponse(list) = ask(MessageRequest::ListServices(String::new())).await
    else {
        panic!("not a list")
    };
    let names: Vec<&str> = list.service.iter().map(|service| service.name.as_str()).collect();
    for name in ["etcdserverpb.KV", "v3lockpb.Lock", "v3electionpb.Election", "grpc.health.v1.Health"] {
        assert!(names.contains(&name), "{names:?}");
    }
    assert!(!names.iter().any(|name| name.starts_with("outrigger")), "that is for members: {names:?}");
    let symbol = MessageRequest::FileContainingSymbol("etcdserverpb.Watch".to_owned());
    assert!(matches!(ask(symbol).await, MessageResponse::FileDescriptorResponse(_)));
}

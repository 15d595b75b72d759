//! What clients see of a member that starts or leaves, over a real connection.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use outrigger_core::types::Index;
use outrigger_proto::etcdserverpb as pb;
use pb::kv_client::KvClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tonic::Code;

use super::tests::serve;
use super::{ClientContext, serve_clients};
use crate::api::testing;
use crate::handle::inbox::NodeHandle;
use crate::handle::process_state::{Phase, ProcessHandle, ProcessState};
use crate::handle::publication::{Publication, Published};
use crate::metrics::Metrics;
use crate::net::listener::Limits;

/// A read that needs no leader.
fn get() -> pb::RangeRequest {
    pb::RangeRequest { key: Bytes::from_static(b"a"), serializable: true, ..Default::default() }
}

fn publish(to: &Publication, applied: u64) {
    to.publish(Published { applied: Index(applied), kv: testing::empty_view() });
}

/// A node that publishes there and answers nothing.
fn node(published: &Arc<Publication>) -> Arc<NodeHandle> {
    let statuses = watch::channel(Arc::new(testing::leader_status())).1;
    Arc::new(NodeHandle::new(mpsc::channel(1).0, Arc::clone(published), statuses))
}

#[tokio::test]
async fn a_member_that_has_just_joined_serves_nobody_before_it_has_the_clusters_state() {
    let published = Arc::new(Publication::default());
    publish(&published, 0);
    let node = Arc::new(ArcSwapOption::from(Some(node(&published))));
    let member = ProcessHandle::new(node, watch::channel(testing::member_standing()).1);
    let mut client = KvClient::new(serve(member, 1024).await.channel);
    let refused = client.range(get()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(refused.message().contains("has just joined"), "{refused}");
    publish(&published, 7);
    client.range(get()).await.unwrap();
}

#[tokio::test]
async fn a_call_to_a_member_that_reads_its_log_waits_until_it_serves() {
    let (node_place, published) = (Arc::new(ArcSwapOption::empty()), Arc::new(Publication::default()));
    publish(&published, 7);
    let replaying = ProcessState { waiting_for: "replaying the log".into(), ..testing::member_standing() };
    let (standing, standings) = watch::channel(replaying);
    let member = ProcessHandle::new(Arc::clone(&node_place), standings);
    let mut client = KvClient::new(serve(member, 1024).await.channel);
    let mut call = std::pin::pin!(client.range(get()));
    let early = tokio::time::timeout(Duration::from_millis(100), &mut call).await;
    assert!(early.is_err(), "{early:?}");
    node_place.store(Some(node(&published)));
    standing.send(testing::member_standing()).unwrap();
    call.await.unwrap();
}

/// Types of frames, RFC 9113 §6.
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;

/// Reads one frame and returns its type.
async fn frame(client: &mut TcpStream) -> u8 {
    let mut head = [0; 9];
    client.read_exact(&mut head).await.unwrap();
    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
    let mut payload = vec![0; usize::try_from(length).unwrap()];
    client.read_exact(&mut payload).await.unwrap();
    head[3]
}

#[tokio::test]
async fn whoever_is_connected_to_a_member_that_was_removed_is_sent_elsewhere() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let as_in = |phase| ProcessState { phase, ..ProcessState::default() };
    let (standing, standings) = watch::channel(as_in(Phase::Member));
    let node = Arc::new(ArcSwapOption::from(Some(node(&Arc::default()))));
    let context = ClientContext {
        member: ProcessHandle::new(node, standings),
        identity: testing::identity(),
        metrics: Arc::new(Metrics::new()),
        lifecycle: testing::no_lifecycle(),
        max_request_bytes: 1024,
        ..testing::client_context()
    };
    tokio::spawn(serve_clients(listener, Limits::default(), context, std::future::pending()));
    for left in [Phase::Removed, Phase::Faulted] {
        let mut client = TcpStream::connect(address).await.unwrap();
        // RFC 9113 §3.4: the preface and empty settings.
        client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
        let settings = frame(&mut client).await;
        assert_eq!(settings, SETTINGS);
        standing.send_replace(as_in(left));
        let told = async { while frame(&mut client).await != GOAWAY {} };
        tokio::time::timeout(Duration::from_secs(10), told).await.unwrap();
        standing.send_replace(as_in(Phase::Member));
    }
}

/// C++'s clients send the list of all endpoints, and Go's an escaped slash. etcd's server looks at neither.
#[tokio::test]
async fn a_call_is_served_whatever_its_client_says_is_the_authority() {
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    let port = serve(testing::applying(testing::leader_status()), 1024).await;
    for authority in ["orders:2379", "orders-0:2379,orders-1:2379", "orders%2F"] {
        let mut client = TcpStream::connect(port.address).await.unwrap();
        let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
        // RFC 7541 §6: `POST` and `http` by index, the others as texts.
        let headers = [
            b"\x83\x86\x04".to_vec(),
            text("/etcdserverpb.KV/Range"),
            b"\x41".to_vec(),
            text(authority),
            b"\x0f\x10".to_vec(),
            text("application/grpc"),
        ];
        let frame_of = |kind: u8, flags: u8, payload: &[u8]| {
            [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, flags, 0, 0, 0, 1], payload].concat()
        };
        let request = [
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec(),
            frame_of(HEADERS, 4, &headers.concat()),
            // A message of three bytes: the key `a`.
            frame_of(0, 1, b"\0\0\0\0\x03\x0a\x01a"),
        ];
        client.write_all(&request.concat()).await.unwrap();
        let answer = async {
            loop {
                if let kind @ (HEADERS | RST_STREAM | GOAWAY) = frame(&mut client).await {
                    return kind;
                }
            }
        };
        assert_eq!(answer.await, HEADERS, "{authority:?}");
    }
}

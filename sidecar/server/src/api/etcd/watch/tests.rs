//! Watches over a real connection, over a key space that the test writes to.

use std::future::poll_fn;

use http_body::Body as _;
use outrigger_core::mvcc::{DeleteRange, KvOp, Put, Txn, TxnOp, TxnOperation};
use outrigger_core::status::NodeStatus;
use pb::watch_client::WatchClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::codegen::{Service as _, http};

use super::*;
use crate::api::etcd::context::REQUIRE_LEADER;
use crate::api::etcd::tests::{Port, serve};
use crate::api::testing::{self, Watched};

/// A client's stream.
struct Watching {
    requests: mpsc::UnboundedSender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
}

async fn port() -> (Port, Watched) {
    let (member, watched) = testing::watched();
    (serve(member, 1024).await, watched)
}

impl Watching {
    async fn open(port: &Port, hasleader: bool) -> Self {
        let (requests, sent) = mpsc::unbounded_channel();
        let mut request = Request::new(UnboundedReceiverStream::new(sent));
        if hasleader {
            request.metadata_mut().insert(REQUIRE_LEADER, "true".parse().unwrap());
        }
        let mut client = WatchClient::new(port.channel.clone()).max_decoding_message_size(usize::MAX);
        let responses = client.watch(request).await.unwrap().into_inner();
        Self { requests, responses }
    }

    fn ask(&self, request: RequestUnion) {
        self.requests.send(pb::WatchRequest { request_union: Some(request) }).unwrap();
    }

    fn create(&self, request: pb::WatchCreateRequest) {
        self.ask(RequestUnion::CreateRequest(request));
    }

    async fn next(&mut self) -> pb::WatchResponse {
        self.responses.message().await.unwrap().expect("the stream goes on")
    }

    async fn end(&mut self) -> Status {
        loop {
            if let Err(status) = self.responses.message().await {
                return status;
            }
        }
    }
}

fn key(key: &'static str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: key.into(), ..Default::default() }
}

fn everything() -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { range_end: "\0".into(), ..Default::default() }
}

fn put(key: &str, value: Vec<u8>) -> Put {
    Put { key: key.to_owned().into(), value: value.into(), ..Default::default() }
}

#[tokio::test]
async fn a_watcher_gets_what_etcd_would_send() {
    let (port, mut watched) = port().await;
    let mut client = Watching::open(&port, false).await;
    client.create(pb::WatchCreateRequest { prev_kv: true, ..everything() });
    let header = |revision| pb::ResponseHeader { cluster_id: 0xc1, member_id: 1, revision, raft_term: 7 };
    let of = |revision| pb::WatchResponse { header: Some(header(revision)), ..Default::default() };
    assert_eq!(client.next().await, pb::WatchResponse { created: true, ..of(1) });
    watched.run(KvOp::Put(put("a", b"1".to_vec())));
    watched.run(KvOp::DeleteRange(DeleteRange {
        range: KeyRange { key: "a".into(), end: "".into() },
        prev_kv: false,
    }));
    let pair = outrigger_proto::mvccpb::KeyValue {
        key: "a".into(),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        value: "1".into(),
        lease: 0,
    };
    let put_event = outrigger_proto::mvccpb::Event { kv: Some(pair.clone()), ..Default::default() };
    assert_eq!(client.next().await, pb::WatchResponse { events: vec![put_event], ..of(2) });
    let gone = outrigger_proto::mvccpb::KeyValue { key: "a".into(), mod_revision: 3, ..Default::default() };
    let deleted = outrigger_proto::mvccpb::Event { r#type: 1, kv: Some(gone), prev_kv: Some(pair) };
    assert_eq!(client.next().await, pb::WatchResponse { events: vec![deleted], ..of(3) });
    client.ask(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
    assert_eq!(client.next().await, pb::WatchResponse { watch_id: -1, ..of(3) });
    client.ask(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 0 }));
    assert_eq!(client.next().await, pb::WatchResponse { canceled: true, ..of(3) });
}

#[tokio::test]
async fn a_refused_watcher_has_etcds_reason_and_the_stream_lives_on() {
    let (port, _watched) = port().await;
    let mut client = Watching::open(&port, false).await;
    client.create(pb::WatchCreateRequest { watch_id: 7, ..key("a") });
    client.next().await;
    for (request, reason) in [
        (
            pb::WatchCreateRequest { start_revision: -1, ..key("a") },
            "etcdserver: mvcc: required revision has been compacted",
        ),
        (pb::WatchCreateRequest { range_end: "a".into(), ..key("b") }, "mvcc: watcher range is empty"),
        (
            pb::WatchCreateRequest { watch_id: 7, ..key("a") },
            "mvcc: duplicate watch ID provided on the WatchStream",
        ),
    ] {
        client.create(request);
        let answer = client.next().await;
        assert_eq!((answer.created, answer.canceled, answer.watch_id), (true, true, -1));
        assert_eq!(answer.cancel_reason, reason);
    }
    client.requests.send(pb::WatchRequest::default()).unwrap();
    client.create(key("a"));
    assert!(!client.next().await.canceled);
}

#[tokio::test]
async fn a_client_that_sends_nothing_more_still_gets_events_until_the_node_ends() {
    let (port, mut watched) = port().await;
    let mut client = Watching::open(&port, true).await;
    client.create(key("a"));
    client.next().await;
    let Watching { requests, responses } = client;
    drop(requests);
    let mut client = Watching { requests: mpsc::unbounded_channel().0, responses };
    for revision in 2..5 {
        watched.run(KvOp::Put(put("a", b"1".to_vec())));
        assert_eq!(client.next().await.header.unwrap().revision, revision);
    }
    watched.stop();
    let status = client.end().await;
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: server stopped"));
}

#[tokio::test]
async fn a_stream_that_requires_a_leader_ends_without_one() {
    let (port, watched) = port().await;
    let mut patient = Watching::open(&port, false).await;
    let mut client = Watching::open(&port, true).await;
    client.create(key("a"));
    client.next().await;
    watched.status.send(Arc::new(NodeStatus { leader: None, ..testing::leader_status() })).unwrap();
    let status = client.end().await;
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: no leader"));
    patient.create(key("a"));
    assert!(patient.next().await.created);
}

#[tokio::test]
async fn a_large_revision_comes_whole_or_in_parts() {
    let (port, mut watched) = port().await;
    let mut whole = Watching::open(&port, false).await;
    let mut parts = Watching::open(&port, false).await;
    whole.create(everything());
    parts.create(pb::WatchCreateRequest { fragment: true, ..everything() });
    whole.next().await;
    parts.next().await;
    let puts =
        (0..50).map(|key| TxnOperation { op: Some(TxnOp::Put(put(&key.to_string(), vec![7; 100_000]))) });
    watched.run(KvOp::Txn(Txn { success: puts.collect(), ..Txn::default() }));
    let response = whole.next().await;
    assert_eq!((response.events.len(), response.fragment), (50, false));
    let (mut events, mut count) = (Vec::new(), 0);
    loop {
        let part = parts.next().await;
        // The Go client keeps the first part's header for the whole response.
        assert_eq!(part.header, response.header);
        events.extend(part.events);
        count += 1;
        if !part.fragment {
            break;
        }
    }
    assert_eq!((events, count), (response.events, 3), "5 MB in parts of less than 2 MiB");
}

#[tokio::test]
async fn a_client_that_never_reads_delays_nobody_and_reads_everything_later() {
    let (port, mut watched) = port().await;
    let mut slow = Watching::open(&port, false).await;
    let mut fast = Watching::open(&port, false).await;
    slow.create(key("a"));
    slow.next().await;
    fast.create(key("a"));
    fast.next().await;
    for revision in 2..400 {
        watched.run(KvOp::Put(put("a", vec![7; 50_000])));
        assert_eq!(fast.next().await.events[0].kv.as_ref().unwrap().mod_revision, revision);
    }
    let mut seen = Vec::new();
    while seen.last() != Some(&399) {
        seen.extend(slow.next().await.events.into_iter().map(|event| event.kv.unwrap().mod_revision));
    }
    assert_eq!(seen, (2..400).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_stream_that_wants_twenty_thousand_watchers_hears_which_ones_it_has() {
    let (port, mut watched) = port().await;
    let mut client = Watching::open(&port, false).await;
    (0..20_000).for_each(|_| client.create(key("a")));
    let mut created = 0;
    for _ in 0..20_000 {
        let answer = client.next().await;
        assert!(answer.created);
        if answer.canceled {
            assert!(answer.cancel_reason.starts_with("etcdserver: too many watchers"), "{answer:?}");
        } else {
            created += 1;
        }
    }
    assert_eq!(created, 16_384);
    watched.run(KvOp::Put(put("a", b"1".to_vec())));
    for _ in 0..created {
        assert_eq!(client.next().await.events.len(), 1);
    }
}

#[tokio::test]
async fn a_busy_stream_still_hears_its_client() {
    let (port, mut watched) = port().await;
    let mut client = Watching::open(&port, false).await;
    client.create(key("a"));
    client.next().await;
    for _ in 0..400 {
        watched.run(KvOp::Put(put("a", vec![7; 50_000])));
    }
    client.create(key("b"));
    let mut events = 0;
    while !client.next().await.created {
        events += 1;
    }
    assert!(events < 100, "{events} responses came first, although 1 MiB of them can wait");
}

#[tokio::test]
async fn a_half_closed_stream_without_a_watcher_ends_behind_its_answers() {
    let (port, _watched) = port().await;
    let client = Watching::open(&port, false).await;
    client.create(key("a"));
    client.create(pb::WatchCreateRequest { range_end: "a".into(), ..key("b") });
    client.ask(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 0 }));
    let Watching { requests, mut responses } = client;
    drop(requests);
    for (created, canceled) in [(true, false), (true, true), (false, true)] {
        let answer = responses.message().await.unwrap().unwrap();
        assert_eq!((answer.created, answer.canceled), (created, canceled));
    }
    assert_eq!(responses.message().await.unwrap(), None);
}

#[tokio::test]
async fn a_stream_ends_with_its_client_and_leaves_its_place() {
    let (port, mut watched) = port().await;
    let mut first = Watching::open(&port, false).await;
    first.create(key("a"));
    first.next().await;
    assert!(watched.is_watched());
    drop(first);
    // The thread hears of it with the next change at the latest.
    for _ in 0..1000 {
        watched.run(KvOp::Put(put("a", b"1".to_vec())));
        if !watched.is_watched() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("the watcher outlives its client");
}

#[tokio::test]
async fn bytes_that_are_no_request_end_their_stream_only() {
    let (port, mut watched) = port().await;
    let mut client = Watching::open(&port, false).await;
    client.create(key("a"));
    client.next().await;
    let valid = [0, 0, 0, 0, 0];
    let garbage = [&valid[..], &[0, 0, 0, 0, 3, 0xff, 0xff, 0xff]].concat();
    let request = http::Request::post("/etcdserverpb.Watch/Watch")
        .header("content-type", "application/grpc")
        .body(Body::new(axum::body::Body::from(garbage)))
        .unwrap();
    let mut channel = port.channel.clone();
    poll_fn(|cx| channel.poll_ready(cx)).await.unwrap();
    let mut body = channel.call(request).await.unwrap().into_body();
    let last = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await.unwrap().unwrap();
    let status = Status::from_header_map(last.trailers_ref().unwrap()).unwrap();
    assert_eq!(status.code(), Code::Internal);
    watched.run(KvOp::Put(put("a", b"1".to_vec())));
    assert_eq!(client.next().await.events.len(), 1);
}

//! Reads of stored values over a real connection: on which thread, how often, and in how much memory.

mod disk;

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::v3electionpb::election_client::ElectionClient;
use outrigger_proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use pb::range_request::SortTarget;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tonic::Streaming;
use tonic::codegen::{Service as _, http};
use tonic::transport::Channel;

use super::tests::{Port, serve};
use crate::api::testing;
use crate::memory::ClientBuffers;
use disk::Disk;

const LARGE_BYTES: usize = 1 << 20;
/// Twice as many large values as responses may hold.
const LARGE_VALUES: usize = 2 * ClientBuffers::FULL.held_value_bytes / LARGE_BYTES;

struct Member {
    port: Port,
    disk: Arc<Disk>,
    kv: KvClient<Channel>,
}

fn key(number: usize) -> Bytes {
    format!("k{number:04}").into()
}

/// Values share a long prefix, and are ordered against their numbers.
fn value(number: usize, len: usize) -> Bytes {
    let mut value = vec![7; len];
    value[50..58].copy_from_slice(&(!number as u64).to_be_bytes());
    value.iter_mut().step_by(251).enumerate().skip(1).for_each(|(at, byte)| *byte = (at + number) as u8);
    value.into()
}

fn all() -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

fn values(pairs: Vec<outrigger_proto::mvccpb::KeyValue>) -> Vec<Bytes> {
    pairs.into_iter().map(|pair| pair.value).collect()
}

impl Member {
    /// A member with a key for each length.
    async fn with(lengths: &[usize], is_cold: bool) -> Self {
        let disk = Arc::new(Disk::default());
        disk.is_cold.store(is_cold, SeqCst);
        let port = serve(testing::watched_and_applying_to(disk.keyspace()).0, 2 << 20).await;
        let kv = KvClient::new(port.channel.clone()).max_decoding_message_size(usize::MAX);
        let mut member = Self { port, disk, kv };
        for (number, len) in lengths.iter().enumerate() {
            member.put(number, value(number, *len)).await;
        }
        member
    }

    async fn put(&mut self, number: usize, value: Bytes) {
        self.kv.put(pb::PutRequest { key: key(number), value, ..Default::default() }).await.unwrap();
    }

    async fn range(&mut self, request: pb::RangeRequest) -> Vec<Bytes> {
        values(self.kv.range(request).await.unwrap().into_inner().kvs)
    }

    /// A connection whose streams stall after 16 KiB unless they are read.
    async fn narrow(&self) -> Channel {
        let endpoint = Channel::from_shared(format!("http://{}", self.port.address)).unwrap();
        endpoint.initial_stream_window_size(16 << 10).connect().await.unwrap()
    }

    async fn watch(&self, request: pb::WatchCreateRequest) -> Streaming<pb::WatchResponse> {
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) };
        let mut client = WatchClient::new(self.narrow().await).max_decoding_message_size(usize::MAX);
        let requests = stream::iter([request]).chain(stream::pending());
        let mut responses = client.watch(requests).await.unwrap().into_inner();
        assert!(responses.message().await.unwrap().unwrap().created);
        responses
    }

    /// Checks that reads have blocked since the last call, and only in the blocking pool.
    #[track_caller]
    fn has_read_in_the_pool(&self) {
        assert!(self.disk.blocking_reads.swap(0, SeqCst) > 0, "no read blocked");
        assert_eq!(self.disk.misplaced_reads.load(SeqCst), 0);
    }
}

/// The values of the next events, each with the previous one.
async fn events(responses: &mut Streaming<pb::WatchResponse>, count: usize) -> Vec<(Bytes, Option<Bytes>)> {
    let mut found = Vec::new();
    while found.len() < count {
        let events = responses.message().await.unwrap().unwrap().events.into_iter();
        found.extend(events.map(|event| (event.kv.unwrap().value, event.prev_kv.map(|pair| pair.value))));
    }
    found
}

fn watch_all(start_revision: i64, prev_kv: bool) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision,
        prev_kv,
        ..Default::default()
    }
}

fn compare(number: usize, value: Bytes) -> pb::TxnRequest {
    let target_union = Some(pb::compare::TargetUnion::Value(value));
    let target = pb::compare::CompareTarget::Value as i32;
    let compare = pb::Compare { key: key(number), target, target_union, ..Default::default() };
    pb::TxnRequest { compare: vec![compare], ..Default::default() }
}

const LENGTHS: [usize; 5] = [100, 3000, 10_000, 20_000, 300_000];

fn written() -> Vec<Bytes> {
    LENGTHS.into_iter().enumerate().map(|(number, len)| value(number, len)).collect()
}

#[tokio::test]
async fn kv_requests_wait_for_the_disk_only_in_the_blocking_pool() {
    let (mut member, written) = (Member::with(&LENGTHS, true).await, written());
    for (number, value) in written.iter().enumerate() {
        let one = pb::RangeRequest { key: key(number), ..Default::default() };
        assert!(member.range(one).await == [value.clone()]);
        member.has_read_in_the_pool();
        assert!(member.kv.txn(compare(number, value.clone())).await.unwrap().into_inner().succeeded);
        member.has_read_in_the_pool();
        assert!(
            !member
                .kv
                .txn(compare(number, vec![0; value.len()].into()))
                .await
                .unwrap()
                .into_inner()
                .succeeded
        );
        assert_eq!(member.disk.blocking_reads.load(SeqCst), 0, "the checksums differ");
    }
    assert!(member.range(all()).await == written);
    member.has_read_in_the_pool();
    for (range_end, count) in [(key(3), 3), ("l".into(), 5)] {
        let sorted = pb::RangeRequest { range_end, sort_target: SortTarget::Value as i32, ..all() };
        assert!(member.range(sorted).await.iter().eq(written[..count].iter().rev()));
        member.has_read_in_the_pool();
    }
    let parts: Vec<_> = member.kv.range_stream(all()).await.unwrap().into_inner().collect().await;
    let pairs = parts.into_iter().flat_map(|part| part.unwrap().range_response.unwrap().kvs);
    assert!(values(pairs.collect()) == written);
    member.has_read_in_the_pool();

    let again =
        pb::PutRequest { key: key(0), value: written[0].clone(), prev_kv: true, ..Default::default() };
    assert_eq!(member.kv.put(again).await.unwrap().into_inner().prev_kv.unwrap().value, written[0]);
    member.has_read_in_the_pool();
    let delete = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    assert!(values(member.kv.delete_range(delete).await.unwrap().into_inner().prev_kvs) == written);
    member.has_read_in_the_pool();
}

#[tokio::test]
async fn watches_wait_for_the_disk_only_in_the_blocking_pool_and_only_for_wanted_values() {
    let (mut member, written) = (Member::with(&LENGTHS, true).await, written());
    for prev_kv in [false, true] {
        let mut responses = member.watch(watch_all(0, prev_kv)).await;
        for (number, value) in written.iter().enumerate() {
            member.disk.read_bytes.store(0, SeqCst);
            member.put(number, value.clone()).await;
            assert!(events(&mut responses, 1).await == [(value.clone(), prev_kv.then(|| value.clone()))]);
            member.has_read_in_the_pool();
            assert!(prev_kv || member.disk.read_bytes.load(SeqCst) == value.len());
        }
    }

    let found = events(&mut member.watch(watch_all(2, false)).await, 3 * written.len()).await;
    assert!(
        found.into_iter().eq(written
            .iter()
            .cycle()
            .take(3 * written.len())
            .map(|value| (value.clone(), None)))
    );
    member.has_read_in_the_pool();
}

#[tokio::test]
async fn elections_wait_for_the_disk_only_in_the_blocking_pool() {
    let member = Member::with(&[], true).await;
    let grant = pb::LeaseGrantRequest { id: 1, ttl: 60 };
    LeaseClient::new(member.port.channel.clone()).lease_grant(grant).await.unwrap();
    let mut client = ElectionClient::new(member.port.channel.clone());
    let name = || LeaderRequest { name: "n".into() };
    let mut early = client.observe(name()).await.unwrap().into_inner();
    let campaign = |number| CampaignRequest { name: "n".into(), lease: 1, value: value(number, 100) };
    let leader = client.campaign(campaign(0)).await.unwrap().into_inner().leader;
    assert_eq!(early.message().await.unwrap().unwrap().kv.unwrap().value, value(0, 100));
    member.has_read_in_the_pool();

    let mut late = client.observe(name()).await.unwrap().into_inner();
    assert_eq!(late.message().await.unwrap().unwrap().kv.unwrap().value, value(0, 100));
    client.campaign(campaign(1)).await.unwrap();
    client.proclaim(ProclaimRequest { leader, value: value(2, 100) }).await.unwrap();
    for number in [1, 2] {
        assert_eq!(late.message().await.unwrap().unwrap().kv.unwrap().value, value(number, 100));
    }
    assert_eq!(client.leader(name()).await.unwrap().into_inner().kv.unwrap().value, value(2, 100));
    member.has_read_in_the_pool();
}

#[tokio::test]
async fn values_that_are_at_hand_need_no_other_thread() {
    let (mut member, written) = (Member::with(&LENGTHS, false).await, written());
    assert!(member.range(pb::RangeRequest { range_end: key(3), ..all() }).await == written[..3]);
    assert!(member.kv.txn(compare(1, written[1].clone())).await.unwrap().into_inner().succeeded);
    let found = events(&mut member.watch(watch_all(2, true)).await, written.len()).await;
    assert!(found.into_iter().map(|(value, _)| value).eq(written));
    assert_eq!(member.disk.blocking_reads.load(SeqCst), 0);
}

#[tokio::test]
async fn hashing_and_sorting_read_each_value_about_once_and_past_the_cache() {
    let mut member = Member::with(&[100; 300], true).await;
    MaintenanceClient::new(member.port.channel.clone()).hash_kv(pb::HashKvRequest::default()).await.unwrap();
    assert_eq!(member.disk.reads.swap(0, SeqCst), 300);
    let sorted = pb::RangeRequest { sort_target: SortTarget::Value as i32, keys_only: true, ..all() };
    let found = member.kv.range(sorted).await.unwrap().into_inner().kvs;
    assert!(found.into_iter().map(|pair| pair.key).eq((0..300).rev().map(key)));
    let reads = member.disk.reads.load(SeqCst);
    assert!(reads <= 400, "{reads} reads");
    assert_eq!(member.disk.cached_reads.load(SeqCst), 0);
}

/// Starts a call, and returns its body once the first bytes beyond `skipped_bytes` have arrived.
async fn stalled(
    mut channel: Channel,
    path: &str,
    request: impl prost::Message,
    skipped_bytes: usize,
) -> tonic::body::Body {
    use http_body_util::{BodyExt as _, Full};

    let message = request.encode_to_vec();
    let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
    let request = http::Request::post(path).header("content-type", "application/grpc");
    let request = request.body(tonic::body::Body::new(Full::new(Bytes::from(framed)))).unwrap();
    std::future::poll_fn(|cx| channel.poll_ready(cx)).await.unwrap();
    let (mut body, mut received) = (channel.call(request).await.unwrap().into_body(), 0);
    while received <= skipped_bytes {
        received += body.frame().await.unwrap().unwrap().into_data().unwrap().len();
    }
    body
}

#[tokio::test]
async fn stalled_responses_hold_a_bounded_amount_and_delay_nobody() {
    // A stalled range also has parts in its channel and in the transport.
    for (path, allowed_bytes) in [("Watch/Watch", 0), ("KV/Range", 640 << 10), ("KV/RangeStream", 640 << 10)]
    {
        let mut member = Member::with(&[LARGE_BYTES; LARGE_VALUES], true).await;
        let (channel, path) = (member.narrow().await, format!("/etcdserverpb.{path}"));
        let mut bodies = Vec::new();
        for number in 0..LARGE_VALUES {
            let (channel, key) = (channel.clone(), key(number));
            bodies.push(if allowed_bytes == 0 {
                let create = pb::WatchCreateRequest { key, start_revision: 2, ..Default::default() };
                let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
                stalled(channel, &path, request, 1000).await
            } else {
                stalled(channel, &path, pb::RangeRequest { key, ..Default::default() }, 1000).await
            });
        }
        // The last response is still being read from the disk until its window is full. What a stalled one holds is never released.
        let held = || member.disk.held_bytes.load(SeqCst);
        let limit = ClientBuffers::FULL.held_value_bytes + LARGE_VALUES / 2 * allowed_bytes;
        let within_limit = async {
            while held() > limit {
                tokio::task::yield_now().await;
            }
        };
        let waited = tokio::time::timeout(std::time::Duration::from_secs(60), within_limit).await;
        assert!(waited.is_ok(), "{path}: {} bytes are held", held());

        // The first value is shared with a stalled response, and the last one is read in parts.
        for number in [0, LARGE_VALUES - 1] {
            let (key, expected) = (key(number), value(number, LARGE_BYTES));
            let one = pb::RangeRequest { key: key.clone(), ..Default::default() };
            assert!(member.range(one.clone()).await == [expected.clone()]);
            let part = member.kv.range_stream(one).await.unwrap().into_inner().message().await.unwrap();
            assert!(values(part.unwrap().range_response.unwrap().kvs) == [expected.clone()]);
            let create = pb::WatchCreateRequest { key, start_revision: 2, ..Default::default() };
            assert!(events(&mut member.watch(create).await, 1).await == [(expected, None)]);
        }
        member.has_read_in_the_pool();
    }
}

#[tokio::test]
async fn a_large_deletion_is_read_as_its_watcher_takes_it() {
    let mut member = Member::with(&[20_000; 200], true).await;
    let delete = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let revision = member.kv.delete_range(delete).await.unwrap().into_inner().header.unwrap().revision;
    let request =
        pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(watch_all(revision, true))) };
    let _stalled = stalled(member.narrow().await, "/etcdserverpb.Watch/Watch", request, 1000).await;

    let found = events(&mut member.watch(watch_all(revision, true)).await, 200).await;
    assert!(found.into_iter().eq((0..200).map(|number| (Bytes::new(), Some(value(number, 20_000))))));
    let (held, reads) = (member.disk.held_bytes.load(SeqCst), member.disk.reads.load(SeqCst));
    assert!(held <= 20_000 && reads <= 210, "{held} bytes are held after {reads} reads");
    member.has_read_in_the_pool();
}

//! `KV.RangeStream` over a real connection, over a key space that the test writes to.

use bytes::Bytes;
use outrigger_core::mvcc::{Compact, DeleteRange, KvOp, Put};
use outrigger_proto::etcdserverpb as pb;
use pb::kv_client::KvClient;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};

use super::tests::serve;
use crate::api::testing::{self, Watched};

type Client = KvClient<Channel>;

/// A client that receives at most 1 KiB of what the test has not read.
async fn port() -> (Client, Watched) {
    let (member, space) = testing::watched();
    let address = serve(member, 1024).await.address;
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let channel = endpoint.initial_stream_window_size(1024).connect().await.unwrap();
    (KvClient::new(channel).max_decoding_message_size(usize::MAX), space)
}

fn put(key: &str, value: usize) -> KvOp {
    KvOp::Put(Put { key: key.to_owned().into(), value: vec![7; value].into(), ..Put::default() })
}

fn fill(space: &mut Watched, keys: usize, value: usize) {
    (0..keys).for_each(|key| space.run(put(&format!("k{key:04}"), value)));
}

/// The range of all keys, read from the published state alone: these tests have no node behind it.
fn all() -> pb::RangeRequest {
    let (key, range_end) = (Bytes::from_static(b"k"), Bytes::from_static(b"l"));
    pb::RangeRequest { key, range_end, serializable: true, ..Default::default() }
}

async fn next(stream: &mut Streaming<pb::RangeStreamResponse>) -> Result<Option<pb::RangeResponse>, Status> {
    Ok(stream.message().await?.map(|part| part.range_response.expect("every message has a part")))
}

async fn parts(client: &mut Client, request: pb::RangeRequest) -> Result<Vec<pb::RangeResponse>, Status> {
    let mut stream = client.range_stream(request).await?.into_inner();
    let mut parts = Vec::new();
    while let Some(part) = next(&mut stream).await? {
        parts.push(part);
    }
    Ok(parts)
}

/// As protobuf merges messages: lists are joined, and of the other fields the last one counts.
fn merged(parts: Vec<pb::RangeResponse>) -> pb::RangeResponse {
    parts.into_iter().fold(pb::RangeResponse::default(), |mut whole, part| {
        whole.kvs.extend(part.kvs);
        let (more, count) = (whole.more || part.more, whole.count.max(part.count));
        pb::RangeResponse { header: part.header.or(whole.header), kvs: whole.kvs, more, count }
    })
}

#[tokio::test]
async fn the_first_message_is_short_and_the_last_has_the_header_and_the_numbers() {
    for (keys, value, limit, pairs, more) in [
        (0, 0, 0, vec![0], false),
        (10, 1, 0, vec![10], false),
        (11, 1, 0, vec![10, 1], false),
        (25, 1, 5, vec![5], true),
        (25, 1, 10, vec![10], true),
        (25, 1, 25, vec![10, 15], false),
        // More than is encoded at once: of the 65 KiB and more of a message, each pair has a little over a KiB.
        (200, 1 << 10, 0, vec![10, 63, 63, 63, 1], false),
        (200, 1 << 10, 73, vec![10, 63], true),
        // Values that are sent without being copied end their message.
        (13, 20 << 10, 0, vec![1; 13], false),
        (13, 20 << 10, 12, vec![1; 12], true),
    ] {
        let (mut client, mut space) = port().await;
        fill(&mut space, keys, value);
        let parts = parts(&mut client, pb::RangeRequest { limit, ..all() }).await.unwrap();
        let (last, others) = parts.split_last().unwrap();
        assert_eq!(parts.iter().map(|part| part.kvs.len()).collect::<Vec<_>>(), pairs, "{keys} of {value}");
        assert_eq!((last.more, last.count), (more, keys as i64));
        assert_eq!(last.header.unwrap().revision, 1 + keys as i64);
        for part in others {
            assert_eq!(*part, pb::RangeResponse { kvs: part.kvs.clone(), ..Default::default() });
        }
    }
}

#[tokio::test]
async fn what_no_stream_can_answer_is_refused_in_etcds_order_and_words() {
    let (mut client, mut space) = port().await;
    fill(&mut space, 5, 1);
    space.run(KvOp::Compact(Compact { revision: 4 }));
    let sorted = "RangeStream does not support custom sort orders";
    let filtered = "RangeStream does not support revision filters";
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    let future = "etcdserver: mvcc: required revision is a future revision";
    for (request, code, text) in [
        (pb::RangeRequest::default(), Code::InvalidArgument, "etcdserver: key is not provided"),
        (
            pb::RangeRequest { sort_order: 3, min_mod_revision: 1, ..all() },
            Code::InvalidArgument,
            "etcdserver: invalid sort option",
        ),
        (pb::RangeRequest { sort_order: 2, min_mod_revision: 1, ..all() }, Code::Unimplemented, sorted),
        (pb::RangeRequest { sort_order: 1, sort_target: 3, ..all() }, Code::Unimplemented, sorted),
        (pb::RangeRequest { min_mod_revision: 1, revision: 9, ..all() }, Code::Unimplemented, filtered),
        (pb::RangeRequest { max_mod_revision: 1, ..all() }, Code::Unimplemented, filtered),
        (pb::RangeRequest { min_create_revision: -1, ..all() }, Code::Unimplemented, filtered),
        (pb::RangeRequest { max_create_revision: 1, ..all() }, Code::Unimplemented, filtered),
        (pb::RangeRequest { revision: 3, ..all() }, Code::OutOfRange, compacted),
        (pb::RangeRequest { revision: 7, count_only: true, ..all() }, Code::OutOfRange, future),
    ] {
        let refused = parts(&mut client, request.clone()).await.unwrap_err();
        assert_eq!((refused.code(), refused.message()), (code, text), "{request:?}");
    }
    for (sort_order, sort_target) in [(0, 0), (0, 4), (1, 0)] {
        let request = pb::RangeRequest { sort_order, sort_target, ..all() };
        assert_eq!(parts(&mut client, request).await.unwrap().len(), 1);
    }
}

#[test]
fn messages_that_are_merged_are_what_range_answers() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (mut client, mut space) = runtime.block_on(port());
    for key in 0..600_usize {
        space.run(put(&format!("k{key:04}"), [0, 10, 900, 20_000][key % 4]));
    }
    let range = KvOp::DeleteRange(DeleteRange {
        range: outrigger_core::mvcc::KeyRange { key: "k0100".into(), end: "k0200".into() },
        prev_kv: false,
    });
    space.run(range);
    fill(&mut space, 50, 5);
    let key = || (0..700).prop_map(|key| Bytes::from(format!("k{key:04}")));
    let end = prop_oneof![key(), Just(Bytes::new()), Just(Bytes::from_static(b"\0"))];
    let options = (any::<bool>(), prop::bool::weighted(0.1), prop::sample::select(vec![0, 0, 0, 1, 4]));
    let requests = (key(), end, -1..300_i64, 0..700_i64, options).prop_map(
        |(key, range_end, limit, revision, (keys_only, count_only, sort_target))| pb::RangeRequest {
            key,
            range_end,
            limit: if limit > 200 { 0 } else { limit },
            revision: if revision > 640 { 0 } else { revision },
            keys_only,
            count_only,
            sort_target,
            serializable: true,
            ..Default::default()
        },
    );
    let compared = TestRunner::new(Config::with_cases(200)).run(&requests, |request| {
        let (whole, streamed) = runtime.block_on(async {
            let whole = client.clone().range(request.clone()).await.unwrap().into_inner();
            (whole, merged(parts(&mut client.clone(), request).await.unwrap()))
        });
        prop_assert_eq!(whole, streamed);
        Ok(())
    });
    compared.unwrap();
    drop(client.range(all()));
}

#[tokio::test]
async fn a_stream_stays_at_its_revision_until_that_is_compacted() {
    for compact in [false, true] {
        let (mut client, mut space) = port().await;
        fill(&mut space, 1000, 2000);
        let mut stream = client.range_stream(all()).await.unwrap().into_inner();
        let mut keys = next(&mut stream).await.unwrap().unwrap().kvs.len();
        space.run(KvOp::DeleteRange(DeleteRange {
            range: outrigger_core::mvcc::KeyRange { key: "k05".into(), end: "k06".into() },
            prev_kv: false,
        }));
        space.run(put("k0500a", 1));
        if compact {
            space.run(KvOp::Compact(Compact { revision: 1002 }));
        }
        let end = loop {
            match next(&mut stream).await {
                Ok(Some(part)) => {
                    keys += part.kvs.len();
                    assert!(part.kvs.iter().all(|kv| kv.value.len() == 2000));
                    if let Some(header) = part.header {
                        assert_eq!((header.revision, part.count), (1001, 1000));
                    }
                }
                Ok(None) => break None,
                Err(status) => break Some((status.code(), status.message().to_owned())),
            }
        };
        if compact {
            let text = "etcdserver: mvcc: required revision has been compacted".to_owned();
            assert_eq!(end, Some((Code::OutOfRange, text)));
            assert!((10..1000).contains(&keys), "{keys} keys were sent before");
        } else {
            assert_eq!((end, keys), (None, 1000));
        }
    }
}

//! Lease calls in front of a scripted leader.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use outrigger_core::lease::Lifetime;
use outrigger_core::mvcc::{Command, KeySpace, Put};
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::types::Index;
use pb::lease_client::LeaseClient;
use pb::lease_server::Lease as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Code;
use tonic::transport::Channel;

use super::*;
use crate::api::etcd::tests::serve;
use crate::api::testing;
use crate::handle::inbox::Input;

const SOON: Duration = Duration::from_secs(10);

#[tokio::test]
async fn keepalives_are_answered_in_order_and_a_refusal_ends_the_stream_behind_the_answers_before_it() {
    let mut waiting = Vec::new();
    // The leader answers the last request first.
    let member = testing::scripted(testing::leader_status(), move |input| {
        let Input::Lease { request, caller } = input else { panic!("not asked for") };
        waiting.push((request, caller));
        if waiting.len() == 3 {
            for (LeaseRequest { id, renews }, caller) in waiting.drain(..).rev() {
                assert!(renews);
                let lifetime = Lifetime { ttl_seconds: 60, left_seconds: 59 };
                let answer = match id.0 {
                    7 => Ok(Some(lifetime)),
                    8 => Ok(None),
                    _ => Err(Refusal::Timeout),
                };
                caller.send(answer).unwrap();
            }
        }
    });
    let port = serve(member, 1024).await;
    let requests =
        stream::iter([7, 8, 9].map(|id| pb::LeaseKeepAliveRequest { id })).chain(stream::pending());
    let mut answers = LeaseClient::new(port.channel).lease_keep_alive(requests).await.unwrap().into_inner();
    for expected in [(7, 60), (8, 0)] {
        let answer = answers.message().await.unwrap().unwrap();
        assert_eq!((answer.id, answer.ttl), expected);
        assert_eq!(answer.header.unwrap().member_id, 1);
    }
    assert_eq!(answers.message().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn a_client_that_has_sent_its_last_request_gets_all_answers_and_then_the_end() {
    let (callers, mut asked) = mpsc::unbounded_channel();
    let member = testing::scripted(testing::leader_status(), move |input| match input {
        Input::Lease { caller, .. } => callers.send(caller).unwrap(),
        Input::Propose { .. } | Input::Read { .. } | Input::Admin { .. } | Input::Event(_) => {
            panic!("not asked for")
        }
    });
    let port = serve(member, 1024).await;
    let (requests, sent) = mpsc::unbounded_channel();
    requests.send(pb::LeaseKeepAliveRequest { id: 7 }).unwrap();
    drop(requests);
    let mut client = LeaseClient::new(port.channel);
    let answers = client.lease_keep_alive(UnboundedReceiverStream::new(sent));
    let mut answers = tokio::time::timeout(SOON, answers).await.unwrap().unwrap().into_inner();
    asked.recv().await.unwrap().send(Ok(None)).unwrap();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl, 0);
    assert_eq!(answers.message().await.unwrap(), None);
}

#[tokio::test]
async fn a_client_that_reads_no_answers_is_not_read_from() {
    /// More than the window of its stream and the transport's buffers hold.
    const MOST: i64 = 30_000;
    let unread = Arc::new(AtomicI64::new(0));
    let newest = Arc::clone(&unread);
    let member = testing::scripted(testing::leader_status(), move |input| {
        let Input::Lease { request, caller } = input else { panic!("not asked for") };
        newest.fetch_max(request.id.0, Ordering::Relaxed);
        caller.send(Ok(None)).unwrap();
    });
    let port = serve(member, 1024).await;
    let endpoint = Channel::from_shared(format!("http://{}", port.address)).unwrap();
    let channel = endpoint.initial_stream_window_size(65_535).connect().await.unwrap();
    let requests = stream::iter((1..).map(|id| pb::LeaseKeepAliveRequest { id }));
    let _unread = LeaseClient::new(channel).lease_keep_alive(requests).await.unwrap();
    // Meanwhile a client that reads has all of its keepalives answered.
    let requests = stream::iter((1..=MOST).map(|id| pb::LeaseKeepAliveRequest { id: -id }));
    let answers = LeaseClient::new(port.channel).lease_keep_alive(requests).await.unwrap().into_inner();
    assert_eq!(answers.count().await, usize::try_from(MOST).unwrap());
    let asked = unread.load(Ordering::Relaxed);
    assert!((1..MOST).contains(&asked), "{asked} keepalives were asked of the leader");
}

/// Lists the keys of a lease, and returns how often the call yielded its thread.
async fn yields_while_listing(count: usize, key_bytes: usize) -> usize {
    let key = |number: usize| {
        let mut key = number.to_be_bytes().to_vec();
        key.resize(key_bytes, b'k');
        Bytes::from(key)
    };
    let keys: Vec<_> = (0..count).map(key).collect();
    let grant = KvOp::LeaseGrant(LeaseGrant { id: 7, ttl_seconds: 60 });
    let puts = keys.iter().map(|key| KvOp::Put(Put { key: key.clone(), lease: 7, ..Put::default() }));
    let mut store = KeySpace::default();
    for op in std::iter::once(grant).chain(puts) {
        store.apply_command(&Command::new(op)).result.unwrap();
    }
    let member = testing::scripted_with(testing::leader_status(), store.view(), |input| match input {
        Input::Lease { caller, .. } => {
            caller.send(Ok(Some(Lifetime { ttl_seconds: 60, left_seconds: 59 }))).unwrap();
        }
        Input::Read { caller } => caller.send(Ok(Index(100))).unwrap(),
        Input::Propose { .. } | Input::Admin { .. } | Input::Event(_) => panic!("not asked for"),
    });
    let context = ClientContext { member, ..testing::client_context() };
    let service = LeaseService::new(context.clone(), &PortLimits::without_port(&context));
    let mut call = service.lease_time_to_live(Request::new(pb::LeaseTimeToLiveRequest { id: 7, keys: true }));
    let mut yields = 0;
    let counted = std::future::poll_fn(|context| {
        let poll = call.poll_unpin(context);
        yields += usize::from(poll.is_pending());
        poll
    });
    let listed = counted.await.unwrap().into_inner().keys;
    assert!(listed == keys, "the {} listed keys differ from the {count} attached ones", listed.len());
    yields
}

#[tokio::test]
async fn listing_a_lease_with_many_or_long_keys_yields_to_consensus() {
    // Every call yields while it waits for the node.
    let baseline = yields_while_listing(1, 8).await;
    for (count, key_bytes) in [(32_768, 8), (64, 128 << 10)] {
        let yields = yields_while_listing(count, key_bytes).await;
        assert!(yields >= baseline + 4, "{count} keys: {yields} yields, and {baseline} for one key");
    }
}

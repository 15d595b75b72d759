//! Locks and elections over a real connection, in front of a node that applies each command at once.

use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use outrigger_core::applier::Output;
use outrigger_core::mvcc::Command;
use outrigger_core::status::NodeStatus;
use outrigger_proto::etcdserverpb::kv_client::KvClient;
use outrigger_proto::etcdserverpb::lease_client::LeaseClient;
use outrigger_proto::v3electionpb::election_client::ElectionClient;
use outrigger_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ResignRequest,
};
use outrigger_proto::v3lockpb::lock_client::LockClient;
use outrigger_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tonic::transport::Channel;
use tonic::{Code, Request, Streaming};

use super::*;
use crate::api::etcd::context::REQUIRE_LEADER;
use crate::api::etcd::tests::{Port, serve};
use crate::api::testing::{self, Served};
use crate::handle::inbox::Input;
use crate::handle::process_state::ProcessHandle;
use crate::handle::publication::{Publication, Published};
use crate::handle::watch::WatchThread;
use crate::metrics::WatchMetrics;

type Asked<T> = JoinHandle<Result<T, Status>>;

/// A port with the leases 1 to 3.
async fn port() -> (Port, Served) {
    let (member, served) = testing::watched_and_applying();
    (port_of(member).await, served)
}

async fn port_of(member: ProcessHandle) -> Port {
    let port = serve(member, 4096).await;
    for id in 1..=3 {
        let grant = pb::LeaseGrantRequest { id, ttl: 60 };
        LeaseClient::new(port.channel.clone()).lease_grant(grant).await.unwrap();
    }
    port
}

fn lock(channel: &Channel, lease: i64) -> Asked<LockResponse> {
    let mut client = LockClient::new(channel.clone());
    let request = LockRequest { name: "n".into(), lease };
    tokio::spawn(async move { Ok(client.lock(request).await?.into_inner()) })
}

async fn unlock(channel: &Channel, key: Bytes) {
    LockClient::new(channel.clone()).unlock(UnlockRequest { key }).await.unwrap();
}

async fn revoke(channel: &Channel, id: i64) {
    LeaseClient::new(channel.clone()).lease_revoke(pb::LeaseRevokeRequest { id }).await.unwrap();
}

/// Waits until the queue has these keys, in the order of their names.
async fn queued(channel: &Channel, expected: &[&str]) {
    let all = pb::RangeRequest { key: "n/".into(), range_end: "n0".into(), ..Default::default() };
    let mut found = Vec::new();
    for _ in 0..1000 {
        let answer = KvClient::new(channel.clone()).range(all.clone()).await.unwrap().into_inner();
        found = answer.kvs.into_iter().map(|kv| kv.key).collect();
        if found == expected {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("{found:?} are queued, not {expected:?}");
}

async fn version(channel: &Channel, key: &'static str) -> i64 {
    let request = pb::RangeRequest { key: key.into(), ..Default::default() };
    let answer = KvClient::new(channel.clone()).range(request).await.unwrap().into_inner();
    answer.kvs.first().map_or(0, |kv| kv.version)
}

async fn refused<T: std::fmt::Debug>(asked: Asked<T>) -> (Code, String) {
    let status = asked.await.unwrap().unwrap_err();
    (status.code(), status.message().to_owned())
}

fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.unwrap().revision
}

#[tokio::test]
async fn a_lock_goes_from_session_to_session_in_their_order() {
    let (port, _served) = port().await;
    let first = lock(&port.channel, 3).await.unwrap().unwrap();
    assert_eq!((first.key.as_ref(), revision(first.header)), (&b"n/3"[..], 2));
    let second = lock(&port.channel, 1);
    queued(&port.channel, &["n/1", "n/3"]).await;
    let third = lock(&port.channel, 2);
    queued(&port.channel, &["n/1", "n/2", "n/3"]).await;
    unlock(&port.channel, first.key).await;
    let second = second.await.unwrap().unwrap();
    assert_eq!(revision(second.header), 5, "that of the release: it waited");
    assert!(!third.is_finished());
    unlock(&port.channel, second.key).await;
    assert_eq!(third.await.unwrap().unwrap().key, "n/2");
}

#[tokio::test]
async fn who_waits_hears_that_its_session_has_ended() {
    let (port, _served) = port().await;
    lock(&port.channel, 1).await.unwrap().unwrap();
    let waiting = lock(&port.channel, 2);
    queued(&port.channel, &["n/1", "n/2"]).await;
    revoke(&port.channel, 2).await;
    assert_eq!(refused(waiting).await, (Code::Unknown, "mutex: session is expired".to_owned()));
}

#[tokio::test]
async fn the_key_of_a_caller_that_has_gone_is_deleted_even_if_there_is_no_leader_at_first() {
    let (port, served) = port().await;
    lock(&port.channel, 1).await.unwrap().unwrap();
    let waiting = lock(&port.channel, 2);
    queued(&port.channel, &["n/1", "n/2"]).await;
    served.is_leaderless.store(true, Ordering::SeqCst);
    waiting.abort();
    served.refused.notified().await;
    served.is_leaderless.store(false, Ordering::SeqCst);
    queued(&port.channel, &["n/1"]).await;
}

#[tokio::test]
async fn a_turn_that_comes_while_there_is_no_leader_is_answered_by_the_next_one() {
    let (port, served) = port().await;
    let first = lock(&port.channel, 1).await.unwrap().unwrap();
    let waiting = lock(&port.channel, 2);
    queued(&port.channel, &["n/1", "n/2"]).await;
    served.refuses_reads.store(true, Ordering::SeqCst);
    unlock(&port.channel, first.key).await;
    served.refused.notified().await;
    served.refuses_reads.store(false, Ordering::SeqCst);
    assert_eq!(waiting.await.unwrap().unwrap().key, "n/2");
}

#[tokio::test]
async fn calls_that_wait_end_with_their_server() {
    let (port, _served) = port().await;
    lock(&port.channel, 1).await.unwrap().unwrap();
    let waiting = lock(&port.channel, 2);
    queued(&port.channel, &["n/1", "n/2"]).await;
    port.stop.send(()).unwrap();
    assert_eq!(refused(waiting).await, (Code::Unavailable, "etcdserver: server stopped".to_owned()));
    tokio::time::timeout(Duration::from_secs(10), port.served).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_call_that_requires_a_leader_stops_waiting_without_one() {
    let (port, served) = port().await;
    lock(&port.channel, 1).await.unwrap().unwrap();
    let patient = lock(&port.channel, 2);
    queued(&port.channel, &["n/1", "n/2"]).await;
    let mut request = Request::new(LockRequest { name: "n".into(), lease: 3 });
    request.metadata_mut().insert(REQUIRE_LEADER, "true".parse().unwrap());
    let mut client = LockClient::new(port.channel.clone());
    let waiting = tokio::spawn(async move { client.lock(request).await });
    queued(&port.channel, &["n/1", "n/2", "n/3"]).await;
    served.status.send(Arc::new(NodeStatus { leader: None, ..testing::leader_status() })).unwrap();
    assert_eq!(refused(waiting).await, (Code::Unavailable, "etcdserver: no leader".to_owned()));
    assert!(!patient.is_finished());
}

/// The sum is in docs/reference/limits.md.
#[tokio::test]
async fn a_client_with_all_the_waiting_calls_that_it_may_have_leaves_places_to_others() {
    let (port, _served) = port().await;
    lock(&port.channel, 1).await.unwrap().unwrap();
    let waiting: Vec<_> = (0..448).map(|_| lock(&port.channel, 2)).collect();
    // Each call writes the key of its session.
    while version(&port.channel, "n/2").await < 448 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let told = (Code::ResourceExhausted, "etcdserver: too many requests".to_owned());
    assert_eq!(refused(lock(&port.channel, 3)).await, told);
    let other = Channel::from_shared(format!("http://{}", port.address)).unwrap().connect().await.unwrap();
    let other = lock(&other, 3);
    queued(&port.channel, &["n/1", "n/2", "n/3"]).await;
    assert!(!other.is_finished() && waiting.iter().all(|call| !call.is_finished()));
}

#[tokio::test]
async fn names_that_wait_have_a_bound_together() {
    let (member, _served) = testing::watched_and_applying();
    let port = serve(member, 2 << 20).await;
    let name: Bytes = vec![b'n'; (1 << 20) + 1].into();
    let ask = || {
        let (mut client, name) = (LockClient::new(port.channel.clone()), name.clone());
        tokio::spawn(async move { client.lock(LockRequest { name, lease: 0 }).await })
    };
    ask().await.unwrap().unwrap();
    let (refused, _, _waiting) = futures::future::select_all([ask(), ask()]).await;
    let refused = refused.unwrap().unwrap_err();
    let told = (Code::ResourceExhausted, "etcdserver: too many requests");
    assert_eq!((refused.code(), refused.message()), told);
}

async fn campaign(channel: &Channel, lease: i64, value: &str) -> Result<LeaderKey, Status> {
    let request = CampaignRequest { name: "n".into(), lease, value: value.to_owned().into() };
    let answer = ElectionClient::new(channel.clone()).campaign(request).await?;
    Ok(answer.into_inner().leader.unwrap())
}

async fn observed(changes: &mut Streaming<LeaderResponse>) -> (Bytes, Bytes) {
    let kv = changes.message().await.unwrap().unwrap().kv.unwrap();
    (kv.key, kv.value)
}

#[tokio::test]
async fn an_observer_hears_of_each_leader_and_of_what_it_proclaims() {
    let (port, _served) = port().await;
    let mut client = ElectionClient::new(port.channel.clone());
    let changes = client.observe(LeaderRequest { name: "n".into() }).await.unwrap();
    let mut changes = changes.into_inner();
    let leader = campaign(&port.channel, 1, "a").await.unwrap();
    assert_eq!(observed(&mut changes).await, ("n/1".into(), "a".into()));
    let channel = port.channel.clone();
    let next = tokio::spawn(async move { campaign(&channel, 2, "c").await });
    queued(&port.channel, &["n/1", "n/2"]).await;
    client.proclaim(ProclaimRequest { leader: Some(leader.clone()), value: "b".into() }).await.unwrap();
    assert_eq!(observed(&mut changes).await, ("n/1".into(), "b".into()));
    client.resign(ResignRequest { leader: Some(leader) }).await.unwrap();
    assert_eq!(observed(&mut changes).await, ("n/2".into(), "c".into()));
    assert_eq!(next.await.unwrap().unwrap().lease, 2);
    port.stop.send(()).unwrap();
    let end = changes.message().await.unwrap_err();
    assert_eq!((end.code(), end.message()), (Code::Unavailable, "etcdserver: server stopped"));
}

#[tokio::test]
async fn nobody_is_told_to_lead_whose_session_has_ended() {
    let (port, _served) = port().await;
    campaign(&port.channel, 1, "a").await.unwrap();
    let channel = port.channel.clone();
    let waiting = tokio::spawn(async move { campaign(&channel, 2, "b").await });
    queued(&port.channel, &["n/1", "n/2"]).await;
    revoke(&port.channel, 2).await;
    assert_eq!(refused(waiting).await, (Code::Unknown, "election: not leader".to_owned()));
}

/// A member that forwards a proposal, and catches up with its leader, only when the test says so.
struct Follower {
    port: Port,
    leader: Arc<NodeHandle>,
    inputs: mpsc::Receiver<Input>,
    published: Arc<Publication>,
    _watches: WatchThread,
}

/// A proposal that the leader has applied, and its follower has not.
struct Forwarded {
    answer: mvcc::Answer,
    caller: oneshot::Sender<Result<Output, Refusal>>,
}

impl Follower {
    async fn of(leader: &ProcessHandle) -> Self {
        let (leader, published) = (leader.node().unwrap(), Arc::<Publication>::default());
        published.publish(Published::clone(&leader.view().await.unwrap()));
        let (thread, watches) = WatchThread::start(Arc::clone(&published), WatchMetrics::default()).unwrap();
        let (sender, inputs) = mpsc::channel(16);
        let status = watch::channel(Arc::new(testing::leader_status())).1;
        let node = NodeHandle::new(sender, Arc::clone(&published), status).with_watches(watches);
        let standing = watch::channel(testing::member_standing()).1;
        let member = ProcessHandle::new(Arc::new(ArcSwapOption::from_pointee(node)), standing);
        Self { port: serve(member, 4096).await, leader, inputs, published, _watches: thread }
    }

    async fn forward(&mut self) -> Forwarded {
        let Some(Input::Propose { command, caller }) = self.inputs.recv().await else {
            panic!("no proposal")
        };
        Forwarded {
            answer: self.leader.propose(Command::from_bytes(&command).unwrap()).await.unwrap(),
            caller,
        }
    }

    async fn catch_up(&self, forwarded: Forwarded) {
        self.published.publish(Published::clone(&self.leader.view().await.unwrap()));
        forwarded.caller.send(Ok(Output::Kv(forwarded.answer))).unwrap();
    }

    async fn keep_up(&mut self) {
        loop {
            let forwarded = self.forward().await;
            self.catch_up(forwarded).await;
        }
    }
}

#[tokio::test]
async fn a_lock_granted_by_a_lagging_member_outlives_the_cancellation_of_another_call_of_its_session() {
    let (leader, _served) = testing::watched_and_applying();
    let port = port_of(leader.clone()).await;
    let (mut lagging, mut other) = (Follower::of(&leader).await, Follower::of(&leader).await);
    let owner = lock(&port.channel, 1).await.unwrap().unwrap();
    let granted = lock(&lagging.port.channel, 2);
    let late = lagging.forward().await;
    let canceled = lock(&other.port.channel, 2);
    let joined = other.forward().await;
    other.catch_up(joined).await;
    unlock(&port.channel, owner.key).await;
    lagging.catch_up(late).await;
    let granted = tokio::select! {
        granted = granted => granted.unwrap().unwrap(),
        () = lagging.keep_up() => unreachable!(),
    };
    assert_eq!((granted.key.as_ref(), revision(granted.header)), (&b"n/2"[..], 3));
    canceled.abort();
    other.forward().await;
    assert_ne!(version(&port.channel, "n/2").await, 0, "the holder's key was deleted");
}

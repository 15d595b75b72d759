//! The client port over a real connection, in front of a scripted node.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use outrigger_core::admin::{AdminReply, AdminRequest, MemberSelector};
use outrigger_core::applier::Output;
use outrigger_core::error::{MembershipRefusal, Refusal};
use outrigger_core::mvcc::{Answer, KvRefusal, OpAnswer, Selection};
use outrigger_core::status::{NodeStatus, Role};
use outrigger_core::types::{Index, MemberId};
use outrigger_proto::etcdserverpb as pb;
use pb::cluster_client::ClusterClient;
use pb::kv_client::KvClient;
use pb::maintenance_client::MaintenanceClient;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tonic::transport::Channel;
use tonic::{Code, Request};

use super::*;
use crate::api::testing;
use crate::handle::inbox::Input;
use crate::handle::lifecycle_commands::LifecycleCommand;
use crate::handle::process_state::{ProcessHandle, ProcessState};
use crate::metrics::Metrics;
use crate::net::listener::Limits;

/// A served port; it ends when it is told to, or with the test's runtime.
pub(super) struct Port {
    pub(super) address: SocketAddr,
    pub(super) channel: Channel,
    pub(super) metrics: Arc<Metrics>,
    pub(super) commands: mpsc::Receiver<LifecycleCommand>,
    pub(super) stop: oneshot::Sender<()>,
    pub(super) served: JoinHandle<()>,
}

pub(super) async fn serve(member: ProcessHandle, max_request_bytes: usize) -> Port {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let metrics = Arc::new(Metrics::new());
    let (lifecycle, commands) = mpsc::channel(1);
    let context = ClientContext {
        member,
        identity: testing::identity(),
        metrics: Arc::clone(&metrics),
        lifecycle,
        max_request_bytes,
        ..testing::client_context()
    };
    let (stop, stopped) = oneshot::channel::<()>();
    // A port whose `stop` is dropped goes on.
    let stopped = async move {
        if stopped.await.is_err() {
            std::future::pending().await
        }
    };
    let served = tokio::spawn(serve_clients(listener, Limits::default(), context, stopped));
    let channel = Channel::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap();
    Port { address, channel, metrics, commands, stop, served }
}

/// Answers every proposal and read the same way.
fn always(result: Result<OpAnswer, KvRefusal>) -> impl FnMut(Input) + Send + 'static {
    move |input| match input {
        Input::Propose { caller: reply, .. } => {
            let answer = Answer { revision: 42, result: result.clone() };
            reply.send(Ok(Output::Kv(answer))).unwrap();
        }
        Input::Read { caller: reply } => reply.send(Ok(Index(100))).unwrap(),
        Input::Lease { .. } | Input::Admin { .. } | Input::Event(_) => panic!("not asked for"),
    }
}

pub(super) fn refusing(refusal: Refusal) -> impl FnMut(Input) + Send + 'static {
    move |input| match input {
        Input::Propose { caller: reply, .. } => reply.send(Err(refusal.clone())).unwrap(),
        Input::Read { caller: reply } => reply.send(Err(refusal.clone())).unwrap(),
        Input::Lease { caller: reply, .. } => reply.send(Err(refusal.clone())).unwrap(),
        Input::Admin { caller: reply, .. } => reply.send(Err(refusal.clone())).unwrap(),
        Input::Event(_) => panic!("not asked for"),
    }
}

fn put(key: &'static str) -> pb::PutRequest {
    pb::PutRequest { key: Bytes::from_static(key.as_bytes()), ..Default::default() }
}

fn get(key: &'static str, serializable: bool) -> pb::RangeRequest {
    pb::RangeRequest { key: Bytes::from_static(key.as_bytes()), serializable, ..Default::default() }
}

const FULL_HEADER: pb::ResponseHeader =
    pb::ResponseHeader { cluster_id: 0xc1, member_id: 1, revision: 42, raft_term: 7 };

#[tokio::test]
async fn a_put_is_proposed_and_answered_with_a_full_header() {
    let member = testing::scripted(
        testing::leader_status(),
        always(Ok(OpAnswer::Put { before: Selection::default() })),
    );
    let port = serve(member, 1024).await;
    let answer = KvClient::new(port.channel.clone()).put(put("a")).await.unwrap().into_inner();
    assert_eq!(answer.header, Some(FULL_HEADER));
    assert_eq!(port.metrics.grpc_counter("Put", "Ok").get(), 1);
}

#[tokio::test]
async fn a_linearizable_read_waits_for_the_barrier_and_a_serializable_one_does_not() {
    let member = testing::scripted(testing::leader_status(), refusing(Refusal::Timeout));
    let mut client = KvClient::new(serve(member, 1024).await.channel);
    let refused = client.range(get("a", false)).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "etcdserver: request timed out"));
    let answer = client.range(get("a", true)).await.unwrap().into_inner();
    let header = answer.header.unwrap();
    assert_eq!((header.cluster_id, header.member_id, header.raft_term), (0xc1, 1, 7));
    assert_eq!(header.revision, testing::empty_view().revision().0);
}

#[tokio::test]
async fn a_transaction_that_only_reads_is_a_read_and_one_that_may_write_is_proposed() {
    use pb::request_op::Request;
    let reads_only = |input: Input| match input {
        Input::Read { caller: reply } => reply.send(Ok(Index(100))).unwrap(),
        Input::Propose { caller: reply, .. } => reply.send(Err(Refusal::NoSpace)).unwrap(),
        Input::Lease { .. } | Input::Admin { .. } | Input::Event(_) => panic!("not asked for"),
    };
    let member = testing::scripted(testing::leader_status(), reads_only);
    let mut client = KvClient::new(serve(member, 1024).await.channel);
    let op = |request| pb::RequestOp { request: Some(request) };
    let read = || op(Request::RequestRange(get("a", false)));
    let nested = |op| pb::TxnRequest { failure: vec![op], ..Default::default() };
    for only_reads in [nested(read()), nested(op(Request::RequestTxn(nested(read())))), nested(read())] {
        let answer = client.txn(only_reads).await.unwrap().into_inner();
        assert_eq!(answer.header.unwrap().revision, testing::empty_view().revision().0);
        assert!(answer.succeeded, "nothing is compared");
    }
    let write = || op(Request::RequestPut(put("a")));
    for writes in [nested(write()), nested(op(Request::RequestTxn(nested(write()))))] {
        assert_eq!(client.txn(writes).await.unwrap_err().code(), Code::ResourceExhausted);
    }
    // Without a leader, only a serializable transaction is answered.
    let member = testing::scripted(testing::leader_status(), refusing(Refusal::NoLeader));
    let mut client = KvClient::new(serve(member, 1024).await.channel);
    assert_eq!(client.txn(nested(read())).await.unwrap_err().code(), Code::Unavailable);
    let serializable = nested(op(Request::RequestRange(get("a", true))));
    assert!(client.txn(serializable).await.is_ok());
}

#[tokio::test]
async fn a_refusal_reaches_the_client_with_its_code_and_text_and_is_counted() {
    let member = testing::scripted(testing::leader_status(), refusing(Refusal::NoLeader));
    let port = serve(member, 1024).await;
    let refused = KvClient::new(port.channel.clone()).put(put("a")).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "etcdserver: no leader"));
    assert_eq!(port.metrics.grpc_counter("Put", "Unavailable").get(), 1);

    let member = testing::scripted(testing::leader_status(), always(Err(KvRefusal::Compacted)));
    let mut client = KvClient::new(serve(member, 1024).await.channel);
    let refused = client.compact(pb::CompactionRequest { revision: 1, physical: true }).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted")
    );
}

/// As in etcd with `clientv3.WithRequireLeader`; all other calls wait.
#[tokio::test]
async fn a_call_that_demands_a_leader_is_refused_where_there_was_none_for_an_election_timeout() {
    let patience = u64::from(testing::identity().election_ticks);
    let refusals = async |(leader, leaderless_ticks), demand: Option<&'static str>| {
        let status = NodeStatus { leader, leaderless_ticks, ..testing::leader_status() };
        let member = testing::scripted(status, always(Ok(OpAnswer::Put { before: Selection::default() })));
        let mut client = KvClient::new(serve(member, 1024).await.channel);
        let mut request = Request::new(put("a"));
        if let Some(demand) = demand {
            request.metadata_mut().insert("hasleader", demand.parse().unwrap());
        }
        client.put(request).await.map(drop).map_err(|status| (status.code(), status.message().to_owned()))
    };
    let refused = Err((Code::Unavailable, "etcdserver: no leader".to_owned()));
    assert_eq!(refusals((None, patience), Some("true")).await, refused);
    assert_eq!(refusals((None, patience - 1), Some("true")).await, Ok(()), "the next leader is due");
    assert_eq!(refusals((None, patience), Some("false")).await, Ok(()));
    assert_eq!(refusals((None, patience), None).await, Ok(()));
    assert_eq!(refusals((Some(MemberId(2)), 0), Some("true")).await, Ok(()));
}

#[tokio::test]
async fn a_request_beyond_the_limit_is_too_large_whether_it_is_decoded_or_not() {
    let member = testing::scripted(
        testing::leader_status(),
        always(Ok(OpAnswer::Put { before: Selection::default() })),
    );
    let mut client = KvClient::new(serve(member, 1024).await.channel);
    // The second size is over the decoder's limit, too.
    for size in [1025, 2 << 20] {
        let request = pb::PutRequest { value: Bytes::from(vec![b'v'; size]), ..put("a") };
        let refused = client.put(request).await.unwrap_err();
        assert_eq!(
            (refused.code(), refused.message()),
            (Code::InvalidArgument, "etcdserver: request is too large"),
            "{size} bytes"
        );
    }
    client.put(put("a")).await.unwrap();
}

#[tokio::test]
async fn a_member_that_does_not_serve_yet_says_what_it_waits_for() {
    let standing =
        ProcessState { waiting_for: "waiting for bootstrap: 2 of 3 answer".into(), ..Default::default() };
    let mut client = KvClient::new(serve(testing::nodeless(standing), 1024).await.channel);
    let refused = client.put(put("a")).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::Unavailable, "etcdserver: no leader: waiting for bootstrap: 2 of 3 answer")
    );
    let unformed = NodeStatus { formed: false, ..testing::leader_status() };
    let member = testing::scripted(unformed, always(Ok(OpAnswer::Put { before: Selection::default() })));
    let mut client = KvClient::new(serve(member, 1024).await.channel);
    let refused = client.range(get("a", true)).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::Unavailable, "etcdserver: no leader: the cluster is not formed yet")
    );
}

#[tokio::test]
async fn the_member_list_names_everyone_with_urls_and_leaves_the_revision_at_zero() {
    let mut status = testing::leader_status();
    status.members[2].learner = true;
    let member = testing::scripted(status, always(Ok(OpAnswer::Put { before: Selection::default() })));
    let mut client = ClusterClient::new(serve(member, 1024).await.channel);
    let answer = client.member_list(pb::MemberListRequest { linearizable: true }).await.unwrap().into_inner();
    assert_eq!(answer.header.unwrap().revision, 0);
    let third = &answer.members[2];
    assert_eq!((third.id, third.name.as_str(), third.is_learner), (3, "orders-2", true));
    assert_eq!(third.peer_ur_ls, ["http://orders-2.orders-peers:2380"]);
    assert_eq!(third.client_ur_ls, ["http://orders-2.orders-peers:2379"]);
}

#[tokio::test]
async fn the_status_shows_leader_indexes_and_a_version_that_clients_accept() {
    let member = testing::scripted(testing::leader_status(), refusing(Refusal::Stopped));
    let mut client = MaintenanceClient::new(serve(member, 1024).await.channel);
    let answer = client.status(pb::StatusRequest {}).await.unwrap().into_inner();
    assert_eq!((answer.leader, answer.raft_index, answer.raft_term), (1, 100, 7));
    assert_eq!((answer.raft_applied_index, answer.is_learner), (100, false));
    assert_eq!(answer.errors, Vec::<String>::new());
    assert!(answer.db_size > 0, "etcdctl divides by it");
    let parts: Vec<u32> = answer.version.split('.').map(|part| part.parse().unwrap()).collect();
    let parts: [u32; 3] = parts.try_into().unwrap();
    assert!(parts >= [3, 4, 31] && !([3, 5, 0]..=[3, 5, 12]).contains(&parts), "{parts:?}");
}

#[tokio::test]
async fn without_space_a_put_is_refused_as_etcd_does_and_the_status_says_so() {
    let mut status = testing::leader_status();
    status.shortage.disk = true;
    let member = testing::scripted(status, refusing(Refusal::NoSpace));
    let port = serve(member, 1024).await;
    let refused = KvClient::new(port.channel.clone()).put(put("a")).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded")
    );
    let answer =
        MaintenanceClient::new(port.channel).status(pb::StatusRequest {}).await.unwrap().into_inner();
    assert!(answer.errors[0].starts_with("memberID:1 alarm:NOSPACE"), "{:?}", answer.errors);
    assert_eq!(answer.db_size_quota, 2 << 30);
}

#[tokio::test]
async fn the_leader_moves_to_a_voter_and_only_on_the_leaders_word() {
    let moved = |input| match input {
        Input::Admin { request, caller: reply } => {
            let wanted = AdminRequest::Transfer { to: Some(MemberSelector::Id(MemberId(2))) };
            assert_eq!(request, wanted);
            reply.send(Ok(AdminReply::Leader { id: MemberId(2) })).unwrap();
        }
        Input::Propose { .. } | Input::Read { .. } | Input::Lease { .. } | Input::Event(_) => {
            panic!("not asked for")
        }
    };
    let member = testing::scripted(testing::leader_status(), moved);
    let mut client = MaintenanceClient::new(serve(member, 1024).await.channel);
    client.move_leader(pb::MoveLeaderRequest { target_id: 2 }).await.unwrap();
    let refused = client.move_leader(pb::MoveLeaderRequest { target_id: 9 }).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::FailedPrecondition, "etcdserver: bad leader transferee")
    );

    let follower = NodeStatus { role: Role::Follower, ..testing::leader_status() };
    let member = testing::scripted(follower, refusing(MembershipRefusal::MemberNotFound.into()));
    let mut client = MaintenanceClient::new(serve(member, 1024).await.channel);
    let refused = client.move_leader(pb::MoveLeaderRequest { target_id: 2 }).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::FailedPrecondition, "etcdserver: not leader"));
}

#[tokio::test]
async fn a_hash_is_of_this_members_own_state_and_needs_no_leader() {
    let member = testing::scripted(testing::leader_status(), refusing(Refusal::NoLeader));
    let mut client = MaintenanceClient::new(serve(member, 1024).await.channel);
    let answer = client.hash_kv(pb::HashKvRequest { revision: 0 }).await.unwrap().into_inner();
    assert_eq!((answer.hash, answer.hash_revision, answer.compact_revision), (0, 1, 0));
    let refused = client.hash_kv(pb::HashKvRequest { revision: 7 }).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
    );
}

#[tokio::test]
async fn the_port_closes_when_it_is_told_to() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let context = ClientContext {
        member: testing::nodeless(ProcessState::default()),
        identity: testing::identity(),
        metrics: Arc::new(Metrics::new()),
        lifecycle: testing::no_lifecycle(),
        max_request_bytes: 1024,
        ..testing::client_context()
    };
    let (stop, stopped) = oneshot::channel::<()>();
    let served =
        tokio::spawn(serve_clients(listener, Limits::default(), context, async move { drop(stopped.await) }));
    drop(stop);
    served.await.unwrap();
}

#[tokio::test]
async fn what_no_state_could_make_legal_never_reaches_the_node() {
    let member = testing::scripted(testing::leader_status(), |input| panic!("not asked for: {input:?}"));
    let mut client = KvClient::new(serve(member, 1 << 20).await.channel);
    let mut texts = Vec::new();
    texts.push(client.put(put("")).await.unwrap_err());
    texts.push(client.range(get("", false)).await.unwrap_err());
    texts.push(client.range(pb::RangeRequest { sort_target: 9, ..get("a", false) }).await.unwrap_err());
    texts.push(client.delete_range(pb::DeleteRangeRequest::default()).await.unwrap_err());
    let op = |request| pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(request)) };
    let many = pb::TxnRequest { success: vec![op(put("a")); 129], ..Default::default() };
    texts.push(client.txn(many).await.unwrap_err());
    let twice = pb::TxnRequest { success: vec![op(put("a")); 2], ..Default::default() };
    texts.push(client.txn(twice).await.unwrap_err());
    let texts: Vec<(Code, &str)> = texts.iter().map(|status| (status.code(), status.message())).collect();
    let expected = [
        "etcdserver: key is not provided",
        "etcdserver: key is not provided",
        "etcdserver: invalid sort option",
        "etcdserver: key is not provided",
        "etcdserver: too many operations in txn request",
        "etcdserver: duplicate key given in txn request",
    ];
    assert_eq!(texts, expected.map(|text| (Code::InvalidArgument, text)));
}

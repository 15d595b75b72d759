//! The election as requests of etcd's API.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryFutureExt as _};
use outrigger_connect::{Asked, ClientChannel, ConnectError, Endpoints, first_answer, prefix_end};
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;
use pb::cluster_client::ClusterClient;
use pb::compare::{CompareTarget, TargetUnion};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request;
use pb::response_op::Response;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tonic::Status;

use super::election::{Election, Entry, Found, Member};
use super::error::WrapperError;
use super::relays::Relays;

pub(super) struct Etcd {
    election: String,
    /// The first is in use.
    endpoints: Vec<Endpoints>,
    timeout: Duration,
    relays: Relays,
}

impl Etcd {
    pub(super) fn new(endpoints: &Endpoints, election: &str, ttl: Duration) -> Result<Self, WrapperError> {
        // A member that hangs must leave time to turn to another one.
        let timeout = ttl / 4;
        let endpoints: Vec<Endpoints> = endpoints.with_timeout_at_most(timeout).each().collect();
        if endpoints.is_empty() {
            return Err(WrapperError::NoClientPort);
        }
        Ok(Self { election: election.to_owned(), endpoints, timeout, relays: Relays::default() })
    }
}

impl Election for Etcd {
    type Member = Connection;

    async fn connect(&self) -> Result<Asked<Connection>, ConnectError> {
        let silent = || ConnectError::NoEndpoint { problems: vec!["the connection timed out".to_owned()] };
        let connection = |channel| Connection { channel, election: self.election.clone() };
        let connecting = self.endpoints.first().ok_or_else(silent)?.client_port(connection);
        tokio::time::timeout(self.timeout, connecting).await.map_err(|_| silent())?
    }

    fn turn_from(&mut self, error: &ConnectError) {
        if error.is_stale_token() {
            self.endpoints.iter().for_each(Endpoints::forget_token);
        }
        self.endpoints.rotate_left(1);
    }

    fn has_several_members(&self) -> bool {
        self.endpoints.len() > 1
    }

    async fn find_relays(&mut self, member: &Connection, lease: i64) -> bool {
        let list =
            ClusterClient::new(member.channel.clone()).member_list(pb::MemberListRequest::default()).await;
        let list = list.map(tonic::Response::into_inner).unwrap_or_default();
        self.relays = Relays::find(&list, lease, self.timeout / 2).await;
        self.relays.exist()
    }

    async fn renew_through_relay(&self, lease: i64) -> bool {
        self.relays.renew(lease, self.timeout).await
    }
}

pub(super) struct Connection {
    channel: ClientChannel,
    election: String,
}

impl Member for Connection {
    async fn grant(&self, ttl: Duration) -> Result<i64, Status> {
        let request = pb::LeaseGrantRequest { id: 0, ttl: ttl.as_secs().cast_signed() };
        Ok(LeaseClient::new(self.channel.clone()).lease_grant(request).await?.into_inner().id)
    }

    async fn keep_alive(&self, lease: i64) -> Result<bool, Status> {
        Ok(first_answer(&mut LeaseClient::new(self.channel.clone()), lease).await?.ttl > 0)
    }

    async fn read(&self, own: Option<&str>) -> Result<Found, Status> {
        let of_own = own.map(|key| pb::RangeRequest { key: key.to_owned().into(), ..Default::default() });
        let reads = of_own.into_iter().chain([self.leader_request()]).map(Request::RequestRange);
        let mut found = first_of_ranges(self.txn(None, reads).await?);
        let own = own.and_then(|_| found.next().flatten());
        Ok(Found { own, leader: found.next().flatten() })
    }

    async fn enter(&self, former: Option<&str>, key: &str, entry: Entry) -> Result<(), Status> {
        let requests = former.map(delete).into_iter().chain([put(key.to_owned().into(), entry)]);
        self.txn(None, requests).await.map(drop)
    }

    async fn update(&self, own: &KeyValue, entry: Entry) -> Result<bool, Status> {
        Ok(self.txn(Some(unchanged(own)), [put(own.key.clone(), entry)]).await?.succeeded)
    }

    async fn delete(&self, key: &str) -> Result<(), Status> {
        self.txn(None, [delete(key)]).await.map(drop)
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let pb::RangeRequest { key, range_end, .. } = self.leader_request();
        let create =
            RequestUnion::CreateRequest(pb::WatchCreateRequest { key, range_end, ..Default::default() });
        let requests =
            stream::iter([pb::WatchRequest { request_union: Some(create) }]).chain(stream::pending());
        let mut client = WatchClient::new(self.channel.clone());
        let responses = async move { client.watch(requests).await.map(tonic::Response::into_inner) };
        let responses =
            responses.try_flatten_stream().take_while(|response| std::future::ready(response.is_ok()));
        responses.map(drop).chain(stream::pending()).boxed()
    }
}

impl Connection {
    fn leader_request(&self) -> pb::RangeRequest {
        let key = Bytes::from(format!("{}/", self.election));
        let (sort_target, sort_order) = (SortTarget::Create.into(), SortOrder::Ascend.into());
        pb::RangeRequest {
            range_end: prefix_end(&key),
            key,
            limit: 1,
            sort_target,
            sort_order,
            ..Default::default()
        }
    }

    async fn txn(
        &self,
        compare: Option<pb::Compare>,
        requests: impl IntoIterator<Item = Request>,
    ) -> Result<pb::TxnResponse, Status> {
        let success = requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
        let request = pb::TxnRequest { compare: Vec::from_iter(compare), success, failure: Vec::new() };
        Ok(KvClient::new(self.channel.clone()).txn(request).await?.into_inner())
    }
}

/// The first key of each range in a transaction's response.
fn first_of_ranges(response: pb::TxnResponse) -> impl Iterator<Item = Option<KeyValue>> {
    response
        .responses
        .into_iter()
        .map(|op| if let Response::ResponseRange(mut range) = op.response? { range.kvs.pop() } else { None })
}

fn unchanged(own: &KeyValue) -> pb::Compare {
    pb::Compare {
        key: own.key.clone(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(own.mod_revision)),
        ..Default::default()
    }
}

fn put(key: Bytes, Entry { value, lease }: Entry) -> Request {
    Request::RequestPut(pb::PutRequest { key, value: value.into(), lease, ..Default::default() })
}

fn delete(key: &str) -> Request {
    Request::RequestDeleteRange(pb::DeleteRangeRequest { key: key.to_owned().into(), ..Default::default() })
}

//! Reads etcd or the new cluster through the etcd API. Only [`Store::grant`] and [`Store::revoke`] write, and they are for the new cluster.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use outrigger_connect::{Asked, ClientChannel, ConnectError, Endpoints};
use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use outrigger_proto::etcdserverpb::cluster_client::ClusterClient;
use outrigger_proto::etcdserverpb::kv_client::KvClient;
use outrigger_proto::etcdserverpb::lease_client::LeaseClient;
use outrigger_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use outrigger_proto::etcdserverpb::watch_client::WatchClient;
use outrigger_proto::etcdserverpb::{self as pb, watch_request};
use outrigger_proto::mvccpb::KeyValue;
use tokio_stream::StreamExt as _;
use tonic::{Code, Streaming};

use super::classify::Lifetime;
use crate::error::MigrateError;

/// The first key, and as the end of a range, no end.
pub(super) const NO_BOUND: Bytes = Bytes::from_static(&[0]);
/// For a scan without values.
pub(super) const PAGE_KEYS: i64 = 5000;
/// For requests that name one key or lease each.
pub(super) const REQUESTS_AT_ONCE: usize = 32;
/// The command may run within a sidecar's memory limit.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

pub(super) fn key_after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The roles of each user, or the permissions of each role.
pub(super) type Grants = BTreeMap<String, BTreeSet<String>>;

/// One connection, so that what follows a linearizable read is at least as new as it.
pub(super) struct Store(Asked<ClientChannel>);

impl Store {
    pub(super) async fn connect(endpoints: &Endpoints) -> Result<Self, MigrateError> {
        // The token may have expired during the previous step.
        endpoints.forget_token();
        Ok(Self(endpoints.client_port(|channel| channel).await?))
    }

    fn kv(&self) -> KvClient<ClientChannel> {
        KvClient::new(self.0.client.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(super) async fn next<T>(&self, stream: &mut Streaming<T>) -> Result<Option<T>, MigrateError> {
        Ok(self.0.read(stream.message()).await?)
    }

    /// The header of a linearizable read.
    pub(super) async fn header(&self) -> Result<pb::ResponseHeader, MigrateError> {
        let request = pb::RangeRequest { key: NO_BOUND, count_only: true, ..<_>::default() };
        Ok(self.range(request).await?.header.unwrap_or_default())
    }

    pub(super) async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, MigrateError> {
        Ok(self.0.read(self.kv().range(request)).await?.into_inner())
    }

    /// The key at a revision, with version 0 if it does not exist.
    pub(super) async fn get(&self, key: Bytes, revision: i64) -> Result<KeyValue, MigrateError> {
        let request = pb::RangeRequest { key: key.clone(), revision, serializable: true, ..<_>::default() };
        Ok(self.range(request).await?.kvs.pop().unwrap_or(KeyValue { key, ..KeyValue::default() }))
    }

    pub(super) async fn members(&self) -> Result<Vec<pb::Member>, MigrateError> {
        let mut client = ClusterClient::new(self.0.client.clone());
        Ok(self.0.read(client.member_list(pb::MemberListRequest::default())).await?.into_inner().members)
    }

    pub(super) async fn hash(&self, revision: i64) -> Result<pb::HashKvResponse, MigrateError> {
        let mut client = MaintenanceClient::new(self.0.client.clone());
        Ok(self.0.read(client.hash_kv(pb::HashKvRequest { revision })).await?.into_inner())
    }

    pub(super) async fn all_keys(
        &self,
        revision: i64,
    ) -> Result<Streaming<pb::RangeStreamResponse>, MigrateError> {
        let request = pb::RangeRequest { key: NO_BOUND, range_end: NO_BOUND, revision, ..<_>::default() };
        Ok(self.0.read(self.kv().range_stream(request)).await?.into_inner())
    }

    pub(super) async fn events_from(
        &self,
        start_revision: i64,
    ) -> Result<Streaming<pb::WatchResponse>, MigrateError> {
        let create = pb::WatchCreateRequest {
            key: NO_BOUND,
            range_end: NO_BOUND,
            start_revision,
            prev_kv: true,
            fragment: true,
            ..<_>::default()
        };
        let request =
            pb::WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) };
        let mut client =
            WatchClient::new(self.0.client.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        Ok(self
            .0
            .read(client.watch(tokio_stream::once(request).chain(tokio_stream::pending())))
            .await?
            .into_inner())
    }

    pub(super) async fn status(&self) -> Result<pb::StatusResponse, MigrateError> {
        let mut client = MaintenanceClient::new(self.0.client.clone());
        Ok(self.0.read(client.status(pb::StatusRequest {})).await?.into_inner())
    }

    pub(super) async fn snapshot(&self) -> Result<Streaming<pb::SnapshotResponse>, MigrateError> {
        let mut client = MaintenanceClient::new(self.0.client.clone());
        Ok(self.0.read(client.snapshot(pb::SnapshotRequest {})).await?.into_inner())
    }

    pub(super) async fn leases(&self) -> Result<BTreeSet<i64>, MigrateError> {
        let mut client =
            LeaseClient::new(self.0.client.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let listed = self.0.read(client.lease_leases(pb::LeaseLeasesRequest {})).await?;
        Ok(listed.get_ref().leases.iter().map(|lease| lease.id).collect())
    }

    /// `None` if the lease has ended.
    pub(super) async fn lifetime(&self, id: i64) -> Result<Option<Lifetime>, MigrateError> {
        let lease = self.time_to_live(pb::LeaseTimeToLiveRequest { id, keys: false }).await?;
        Ok((lease.granted_ttl > 0)
            .then_some(Lifetime { granted_seconds: lease.granted_ttl, left_seconds: lease.ttl }))
    }

    pub(super) async fn attached_keys(&self, id: i64) -> Result<Vec<Bytes>, MigrateError> {
        Ok(self.time_to_live(pb::LeaseTimeToLiveRequest { id, keys: true }).await?.keys)
    }

    async fn time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse, MigrateError> {
        let mut client =
            LeaseClient::new(self.0.client.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        Ok(self.0.read(client.lease_time_to_live(request)).await?.into_inner())
    }

    pub(super) async fn grant(&self, id: i64, ttl: i64) -> Result<(), MigrateError> {
        let mut client = LeaseClient::new(self.0.client.clone());
        Ok(self.0.read(client.lease_grant(pb::LeaseGrantRequest { id, ttl })).await.map(drop)?)
    }

    pub(super) async fn revoke(&self, id: i64) -> Result<(), MigrateError> {
        let mut client = LeaseClient::new(self.0.client.clone());
        Ok(self.0.read(client.lease_revoke(pb::LeaseRevokeRequest { id })).await.map(drop)?)
    }

    /// `None` before etcd 3.5.
    pub(super) async fn auth_status(&self) -> Result<Option<pb::AuthStatusResponse>, MigrateError> {
        let mut client = AuthClient::new(self.0.client.clone());
        match self.0.read(client.auth_status(pb::AuthStatusRequest {})).await {
            Err(ConnectError::Refused { code: Code::Unimplemented, .. }) => Ok(None),
            response => Ok(Some(response?.into_inner())),
        }
    }

    pub(super) async fn users(&self, is_wanted: impl Fn(&String) -> bool) -> Result<Grants, MigrateError> {
        let (mut client, mut users) = (AuthClient::new(self.0.client.clone()), Grants::new());
        let listed = self.0.read(client.user_list(pb::AuthUserListRequest {})).await?.into_inner();
        for name in listed.users.into_iter().filter(is_wanted) {
            let user = self.0.read(client.user_get(pb::AuthUserGetRequest { name: name.clone() })).await?;
            users.insert(name, user.into_inner().roles.into_iter().collect());
        }
        Ok(users)
    }

    pub(super) async fn roles(&self, is_wanted: impl Fn(&String) -> bool) -> Result<Grants, MigrateError> {
        let (mut client, mut roles) = (AuthClient::new(self.0.client.clone()), Grants::new());
        let listed = self.0.read(client.role_list(pb::AuthRoleListRequest {})).await?.into_inner();
        for name in listed.roles.into_iter().filter(is_wanted) {
            let role = self.0.read(client.role_get(pb::AuthRoleGetRequest { role: name.clone() })).await?;
            // The role `root` may do everything, which etcd's versions report in different ways.
            let permissions = role.get_ref().perm.iter().filter(|_| name != "root");
            let permissions = permissions.map(|permission| format!("{permission:?}")).collect();
            roles.insert(name, permissions);
        }
        Ok(roles)
    }
}

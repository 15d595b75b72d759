//! Leases, and the locks and elections that the server carries out for its clients.

use std::time::Duration;

use bytes::Bytes;
use outrigger_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseRevokeResponse,
};
use tonic::Status;

use super::{
    CampaignRequest, CampaignResponse, Client, LeaseGrantRequest, LeaseGrantResponse, LockRequest,
    LockResponse, UnlockRequest, UnlockResponse,
};

impl Client {
    /// `Lease/LeaseGrant`; returns the lease's id.
    ///
    /// # Errors
    /// As for [`Client::range`].
    pub async fn grant(&mut self, ttl_seconds: i64, within: Duration) -> Result<i64, Status> {
        let request = LeaseGrantRequest { ttl: ttl_seconds, id: 0 };
        let granted: LeaseGrantResponse =
            self.call("/etcdserverpb.Lease/LeaseGrant", request, within).await?;
        Ok(granted.id)
    }

    /// One request on a `Lease/LeaseKeepAlive` stream; returns the TTL, which is 0 if the lease has expired.
    ///
    /// # Errors
    /// As for [`Client::range`].
    pub async fn keep_alive(&mut self, id: i64, within: Duration) -> Result<i64, Status> {
        let renewed: LeaseKeepAliveResponse =
            self.call("/etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveRequest { id }, within).await?;
        Ok(renewed.ttl)
    }

    /// `Lease/LeaseRevoke`.
    ///
    /// # Errors
    /// As for [`Client::range`].
    pub async fn revoke(&mut self, id: i64, within: Duration) -> Result<LeaseRevokeResponse, Status> {
        self.call("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest { id }, within).await
    }

    /// `Lock/Lock`.
    ///
    /// # Errors
    /// As for [`Client::range`].
    pub async fn lock(&mut self, name: &str, lease: i64, within: Duration) -> Result<LockResponse, Status> {
        let request = LockRequest { name: name.to_owned().into(), lease };
        self.call("/v3lockpb.Lock/Lock", request, within).await
    }

    /// `Lock/Unlock`.
    ///
    /// # Errors
    /// As for [`Client::range`].
    pub async fn unlock(&mut self, key: Bytes, within: Duration) -> Result<UnlockResponse, Status> {
        self.call("/v3lockpb.Lock/Unlock", UnlockRequest { key }, within).await
    }

    /// `Election/Campaign`.
    ///
    /// # Errors
    /// As for [`Client::range`].
    pub async fn campaign(
        &mut self,
        request: CampaignRequest,
        within: Duration,
    ) -> Result<CampaignResponse, Status> {
        self.call("/v3electionpb.Election/Campaign", request, within).await
    }
}

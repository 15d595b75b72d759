//! Leases on the wire: the entry that ends them, and what members ask the leader about them.

use super::RefusalWire;
use crate::lease::{Grant, LeaseRequest, Lifetime};
use crate::types::{Index, LeaseId};

/// One grant of a lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct GrantWire {
    #[prost(sfixed64, tag = "1")]
    pub(crate) id: i64,
    /// The entry that granted it.
    #[prost(uint64, tag = "2")]
    pub(crate) at: u64,
}

impl From<&GrantWire> for Grant {
    fn from(wire: &GrantWire) -> Self {
        Self { id: LeaseId(wire.id), at: Index(wire.at) }
    }
}

/// The end of leases whose time is over.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ExpiryCommand {
    /// The term of the leader who knows their time; in an entry of another term, the command does nothing.
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) grants: Vec<GrantWire>,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct LeaseRequestWire {
    #[prost(sfixed64, tag = "1")]
    pub(crate) id: i64,
    #[prost(bool, tag = "2")]
    pub(crate) renews: bool,
}

impl From<&LeaseRequest> for LeaseRequestWire {
    fn from(request: &LeaseRequest) -> Self {
        Self { id: request.id.0, renews: request.renews }
    }
}

impl From<&LeaseRequestWire> for LeaseRequest {
    fn from(wire: &LeaseRequestWire) -> Self {
        Self { id: LeaseId(wire.id), renews: wire.renews }
    }
}

/// A follower's batch. Tag 3 is reserved: members of 0.5.0 send it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct LeaseRequestsWire {
    #[prost(fixed64, tag = "1")]
    pub(crate) batch: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) requests: Vec<LeaseRequestWire>,
}

/// The leases whose keepalives are queued at a follower, behind its batch. It has no response.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct QueuedKeepalivesWire {
    #[prost(sfixed64, repeated, tag = "1")]
    pub(crate) ids: Vec<i64>,
}

/// The leader's response to one request of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseState {
    /// `None` if there is no such lease.
    Known(Option<Lifetime>),
    /// Its expiry is in the log and may yet be lost, so the member must ask again.
    Expiring,
}

/// The time of a lease; a TTL of 0 means that there is no such lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct LifetimeWire {
    #[prost(int64, tag = "1")]
    pub(crate) ttl_seconds: i64,
    #[prost(int64, tag = "2")]
    pub(crate) left_seconds: i64,
    #[prost(bool, tag = "3")]
    pub(crate) is_expiring: bool,
}

impl From<LeaseState> for LifetimeWire {
    fn from(state: LeaseState) -> Self {
        match state {
            LeaseState::Known(Some(Lifetime { ttl_seconds, left_seconds })) => {
                Self { ttl_seconds, left_seconds, is_expiring: false }
            }
            LeaseState::Known(None) => Self::default(),
            LeaseState::Expiring => Self { is_expiring: true, ..Self::default() },
        }
    }
}

impl From<LifetimeWire> for LeaseState {
    fn from(wire: LifetimeWire) -> Self {
        let LifetimeWire { ttl_seconds, left_seconds, is_expiring } = wire;
        if is_expiring {
            return Self::Expiring;
        }
        Self::Known((ttl_seconds != 0).then_some(Lifetime { ttl_seconds, left_seconds }))
    }
}

/// The leader's answer to a batch: one lifetime for each request, in order, or why there is none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct LifetimesWire {
    #[prost(fixed64, tag = "1")]
    pub(crate) batch: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) lifetimes: Vec<LifetimeWire>,
    #[prost(message, optional, tag = "3")]
    pub(crate) refusal: Option<RefusalWire>,
}

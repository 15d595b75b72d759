//! What the campaign needs from the cluster. `etcd` implements it with requests, and the campaign's tests in memory.

use std::time::Duration;

use futures::stream::BoxStream;
use outrigger_connect::{Asked, ConnectError};
use outrigger_proto::mvccpb::KeyValue;
use tonic::Status;

/// The members that serve one election.
pub(super) trait Election {
    type Member: Member;

    /// Connects to the member that is in use. The connection has the timeout for each step of the campaign.
    async fn connect(&self) -> Result<Asked<Self::Member>, ConnectError>;

    /// Makes the next connection go to another member, if there is one.
    fn turn_from(&mut self, error: &ConnectError);

    fn has_several_members(&self) -> bool;

    /// Looks for *relays*: other members that can renew the leader's lease while this one restarts. Returns whether there are enough.
    async fn find_relays(&mut self, member: &Self::Member, lease: i64) -> bool;

    /// Returns whether a relay has renewed the lease, and has found its key to be the leader's.
    async fn renew_through_relay(&self, lease: i64) -> bool;
}

/// The election's keys and leases at one member. A request may hang, and one that fails may still be applied.
pub(super) trait Member {
    /// Returns the new lease's ID.
    async fn grant(&self, ttl: Duration) -> Result<i64, Status>;

    /// Returns false if the lease is gone.
    async fn keep_alive(&self, lease: i64) -> Result<bool, Status>;

    /// A linearizable read of the leader's key, and of `own` at the same revision.
    async fn read(&self, own: Option<&str>) -> Result<Found, Status>;

    /// Deletes the key `former` and creates another one, in one transaction.
    async fn enter(&self, former: Option<&str>, key: &str, entry: Entry) -> Result<(), Status>;

    /// Writes a key, unless it has changed since it was read as `own`. Returns whether it did.
    async fn update(&self, own: &KeyValue, entry: Entry) -> Result<bool, Status>;

    async fn delete(&self, key: &str) -> Result<(), Status>;

    /// Yields when the election may have changed, and never ends. It only saves time, so it may miss a change.
    fn changes(&self) -> BoxStream<'static, ()>;
}

/// What a candidate writes under its key.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) value: String,
    pub(super) lease: i64,
}

#[derive(Debug)]
pub(super) struct Found {
    pub(super) own: Option<KeyValue>,
    /// The key with the oldest create revision.
    pub(super) leader: Option<KeyValue>,
}

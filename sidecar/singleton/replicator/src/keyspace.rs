//! What the files need from the cluster. An implementation has the endpoints, the credentials and the failover between members.

use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;

use crate::error::{Failure, FilesError};

/// Requests of etcd's API. Each method makes one attempt, and after a failure the next one may go to another member.
pub trait Keyspace: Clone + Send + Sync + 'static {
    /// Reads keys.
    fn range(
        &mut self,
        request: pb::RangeRequest,
    ) -> impl Future<Output = Result<pb::RangeResponse, Failure>>;

    /// Passes the keys of one revision to `take` in order, without holding them all.
    fn stream(
        &mut self,
        request: pb::RangeRequest,
        take: &mut dyn FnMut(KeyValue) -> Result<(), FilesError>,
    ) -> impl Future<Output = Result<(), FilesError>>;

    /// Sends a transaction. After a failure it may still be applied.
    fn txn(&mut self, request: pb::TxnRequest) -> impl Future<Output = Result<pb::TxnResponse, Failure>>;

    /// The cluster's quota, if the member says.
    fn quota(&mut self) -> impl Future<Output = Option<u64>>;
}

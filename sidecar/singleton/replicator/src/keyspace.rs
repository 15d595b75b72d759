//! What the files need from the cluster. The command line has the endpoints, the credentials and the failover between members.

use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;

use crate::error::FilesError;

/// Why one attempt has failed.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct Failure {
    /// What that means for another attempt.
    pub kind: FailureKind,
    /// The error, with its remedy.
    pub error: Box<dyn std::error::Error + Send + Sync>,
}

/// What a failure means for another attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// It may succeed without a person's doing.
    Temporary,
    /// The member rejects the user.
    Denied,
    /// The revision is compacted.
    Compacted,
    /// Anything else.
    Other,
}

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

//! What commands and reads answer, unpacked, and why they are refused.

use bytes::Bytes;

use crate::app_log::{Position, SaveRefusal, SkipRefusal};
use crate::auth::AuthRefusal;
use crate::types::Revision;
use crate::values::Unreadable;

/// A pair as it stood at a revision.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The revision of its creation.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// The revision of its last change.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// 1 at creation, one more with every put since.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// The lease; 0 for none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// A range's answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResponse {
    /// The pairs.
    pub kvs: Vec<KeyValue>,
    /// Whether the limit cut off some pairs.
    pub more: bool,
    /// The number of keys in the range, whatever limit and filters say.
    pub count: i64,
}

/// One operation's answer, unpacked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResponse {
    /// The answer to a compaction, a grant, a revoke, or a change of alarms or of the application's limit.
    Done,
    /// The answer to an application's command: where it stands.
    Accepted(Position),
    /// The answer to a read.
    Range(RangeResponse),
    /// The answer to a put.
    Put {
        /// The previous pair, if it was requested.
        prev_kv: Option<KeyValue>,
    },
    /// The answer to a delete.
    DeleteRange {
        /// How many keys it deleted.
        deleted: i64,
        /// The deleted pairs, if they were requested.
        prev_kvs: Vec<KeyValue>,
    },
    /// The answer to a nested transaction.
    Txn {
        /// Whether its compares held.
        succeeded: bool,
        /// Its operations' answers, each with the store's revision after it.
        responses: Vec<(Revision, OpResponse)>,
    },
}

/// Why the key space refuses. The texts are etcd's, without its prefix (`client-api`: the API adds code and prefix).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KvRefusal {
    /// An empty key.
    #[error("key is not provided")]
    EmptyKey,
    /// ignore_value or ignore_lease on a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    /// ignore_value together with a value.
    #[error("value is provided")]
    ValueProvided,
    /// ignore_lease together with a lease.
    #[error("lease is provided")]
    LeaseProvided,
    /// More operations in one list than the limit.
    #[error("too many operations in txn request")]
    TooManyOps,
    /// Compares over ranges that hold too many keys: see [`super::MAX_COMPARED_KEYS`].
    #[error(
        "compares look at more than {} keys in txn request: compare single keys or smaller ranges",
        super::MAX_COMPARED_KEYS
    )]
    ComparesTooMuch,
    /// Two writes of one key in one transaction.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// Below the compacted revision.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// Above the current revision.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// A put attached to a lease that does not exist.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// A grant of a lease that exists.
    #[error("lease already exists")]
    LeaseExists,
    /// A grant for longer than the longest TTL.
    #[error("too large lease TTL")]
    LeaseTtlTooLarge,
    /// An unknown sort order or target.
    #[error("invalid sort option")]
    InvalidSortOption,
    /// An alarm for missing space stands.
    #[error("mvcc: database space exceeded")]
    NoSpace,
    /// An alarm for damaged data stands.
    #[error("corrupt cluster")]
    Corrupt,
    /// There is no such alarm to clear.
    #[error("alarm not found")]
    AlarmNotFound,
    /// More alarms than the limit.
    #[error("too many alarms: clear those of members that are gone")]
    TooManyAlarms,
    /// The application's commands have used up what they may cost.
    #[error("the application's commands take all the space that they have")]
    AppLogFull,
    /// The application's state is not saved.
    #[error(transparent)]
    AppSave(#[from] SaveRefusal),
    /// A command of the application is not held or skipped.
    #[error(transparent)]
    AppSkip(#[from] SkipRefusal),
    /// The command has the same bytes as a recently skipped one.
    #[error("the command was skipped by an administrator")]
    AppCommandSkipped,
    /// The command's idempotency key was used since the member checked it, or may have expired.
    #[error("the idempotency key was used by another proposal, or may have expired")]
    AppKeyRejected,
    /// The cluster has a history of its own, or the keys are not from its past.
    #[error("the keys cannot be amended, because a client has written to this cluster")]
    NotAmendable,
    /// The sender is not authorized, or an auth change is invalid.
    #[error(transparent)]
    Auth(#[from] AuthRefusal),
    /// A value that the request needs cannot be read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The command was written by a newer version.
    #[error("the command is unknown to this version")]
    UnknownCommand,
}

/// The unpacked answer to one command, and the revision that the store had after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The store's revision after the command.
    pub revision: i64,
    /// The answer or the refusal.
    pub result: Result<OpResponse, KvRefusal>,
}

//! The key space's commands, as a proposal carries them.
//!
//! The types are plain; the derived codec (prost) is the log's format, so a field number is never reused. The API
//! translates, so that the log does not depend on a client's wire.

use bytes::Bytes;

use super::alarm_command::SetAlarm;
use super::amend_command::Amend;
use super::app_command::{AppBatch, AppCommand, SaveApp, SetAppLimit, SetAppVersion, SkipApp, SkipStep};
use super::auto_compact_command::AutoCompact;
use super::loss_command::DeclareLoss;
use crate::app_log::KeyRecords;
use crate::auth::{AuthCommand, AuthOp, Principal};
use crate::level::Level;

/// The default limit of operations (or compares) in one list of a transaction, as in etcd.
pub const MAX_TXN_OPS: usize = 128;

/// Puts below this prefix count as commands of the next level, in the build that has one.
const NEXT_LEVEL_KEYS: &[u8] = b"next-level/";

/// A range of keys, read or deleted: `end` empty means the one key, `[0]` means every key ≥ `key`.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct KeyRange {
    /// First key, never empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// End, exclusive.
    #[prost(bytes = "bytes", tag = "2")]
    pub end: Bytes,
}

/// The field by which a range's answer is sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, ::prost::Enumeration)]
#[repr(i32)]
pub enum SortTarget {
    /// The key.
    Key = 0,
    /// The version.
    Version = 1,
    /// The create revision.
    Create = 2,
    /// The mod revision.
    Mod = 3,
    /// The value.
    Value = 4,
}

/// The direction in which a range's answer is sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, ::prost::Enumeration)]
#[repr(i32)]
pub enum SortOrder {
    /// As etcd has it: none for the key, ascending for any other target.
    None = 0,
    /// Ascending.
    Ascend = 1,
    /// Descending.
    Descend = 2,
}

/// A read of a range; also an operation of a transaction.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct Range {
    /// The keys to read.
    #[prost(message, required, tag = "1")]
    pub range: KeyRange,
    /// The most pairs to return, after sort and filter; 0 for all.
    #[prost(int64, tag = "2")]
    pub limit: i64,
    /// The revision to read at; 0 for the newest.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// Sort direction.
    #[prost(enumeration = "SortOrder", tag = "4")]
    pub order: i32,
    /// Sort target.
    #[prost(enumeration = "SortTarget", tag = "5")]
    pub target: i32,
    /// Return the pairs without their values.
    #[prost(bool, tag = "6")]
    pub keys_only: bool,
    /// Return only the count.
    #[prost(bool, tag = "7")]
    pub count_only: bool,
    /// Lower bound on the mod revision; 0 for none, as for the bounds below.
    #[prost(int64, tag = "8")]
    pub min_mod_revision: i64,
    /// Upper bound on the mod revision.
    #[prost(int64, tag = "9")]
    pub max_mod_revision: i64,
    /// Lower bound on the create revision.
    #[prost(int64, tag = "10")]
    pub min_create_revision: i64,
    /// Upper bound on the create revision.
    #[prost(int64, tag = "11")]
    pub max_create_revision: i64,
}

/// A put.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct Put {
    /// The key, never empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease that the key is attached to; 0 for none.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Answer with the previous pair.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keep the value, change the rest.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keep the lease.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

/// A delete of a range.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct DeleteRange {
    /// The keys to delete.
    #[prost(message, required, tag = "1")]
    pub range: KeyRange,
    /// Answer with the deleted pairs.
    #[prost(bool, tag = "2")]
    pub prev_kv: bool,
}

/// The relation of a stored value to the given one, for which a compare holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, ::prost::Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    /// Equal.
    Equal = 0,
    /// The stored value is greater.
    Greater = 1,
    /// The stored value is less.
    Less = 2,
    /// Not equal.
    NotEqual = 3,
}

/// The field that a compare looks at, and the given value.
#[derive(Clone, PartialEq, Eq, ::prost::Oneof)]
pub enum CompareTarget {
    /// The version.
    #[prost(int64, tag = "4")]
    Version(i64),
    /// The create revision.
    #[prost(int64, tag = "5")]
    CreateRevision(i64),
    /// The mod revision.
    #[prost(int64, tag = "6")]
    ModRevision(i64),
    /// The value.
    #[prost(bytes = "bytes", tag = "7")]
    Value(Bytes),
    /// The lease.
    #[prost(int64, tag = "8")]
    Lease(i64),
}

/// One guard of a transaction.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct Compare {
    /// The keys to compare; in a range, all must match.
    #[prost(message, required, tag = "1")]
    pub range: KeyRange,
    /// The relation.
    #[prost(enumeration = "CompareResult", tag = "2")]
    pub result: i32,
    /// What is compared.
    #[prost(oneof = "CompareTarget", tags = "4, 5, 6, 7, 8")]
    pub target: Option<CompareTarget>,
}

/// One operation of a transaction's branch.
#[derive(Clone, PartialEq, Eq, ::prost::Oneof)]
pub enum TxnOp {
    /// A read.
    #[prost(message, tag = "1")]
    Range(Range),
    /// A put.
    #[prost(message, tag = "2")]
    Put(Put),
    /// A delete.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRange),
    /// A nested transaction.
    #[prost(message, tag = "4")]
    Txn(Txn),
}

/// Wraps a [`TxnOp`], because a list cannot hold a oneof.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct TxnOperation {
    /// The operation.
    #[prost(oneof = "TxnOp", tags = "1, 2, 3, 4")]
    pub op: Option<TxnOp>,
}

/// A transaction: if all compares hold, `success` runs, else `failure`; one revision for all of its writes.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct Txn {
    /// The guards; none means success.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// What runs if all hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<TxnOperation>,
    /// What runs if one does not.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<TxnOperation>,
}

/// Drops history below a revision.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct Compact {
    /// The oldest revision that can be read afterwards.
    #[prost(int64, tag = "1")]
    pub revision: i64,
}

/// Grants a lease.
///
/// The id is drawn and the smallest TTL is enforced before the proposal, because applying must be deterministic.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct LeaseGrant {
    /// The lease's id, not 0 and not in use.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// How long it lives without a keepalive, in seconds.
    #[prost(int64, tag = "2")]
    pub ttl_seconds: i64,
}

/// Revokes a lease and deletes the keys attached to it, in one revision.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct LeaseRevoke {
    /// The lease's id.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// A command for the key space.
#[derive(Clone, PartialEq, Eq, ::prost::Oneof)]
pub enum KvOp {
    /// A put.
    #[prost(message, tag = "1")]
    Put(Put),
    /// A delete.
    #[prost(message, tag = "2")]
    DeleteRange(DeleteRange),
    /// A transaction.
    #[prost(message, tag = "3")]
    Txn(Txn),
    /// A compaction.
    #[prost(message, tag = "4")]
    Compact(Compact),
    /// A lease granted.
    #[prost(message, tag = "5")]
    LeaseGrant(LeaseGrant),
    /// A lease revoked.
    #[prost(message, tag = "6")]
    LeaseRevoke(LeaseRevoke),
    /// An alarm raised or cleared.
    #[prost(message, tag = "7")]
    SetAlarm(SetAlarm),
    /// A command of an application's own state machine.
    #[prost(message, tag = "8")]
    AppCommand(AppCommand),
    /// What the commands of the application may cost.
    #[prost(message, tag = "9")]
    SetAppLimit(SetAppLimit),
    /// A step of saving the application's state.
    #[prost(message, tag = "10")]
    SaveApp(SaveApp),
    /// A compaction that no client asked for.
    #[prost(message, tag = "11")]
    AutoCompact(AutoCompact),
    /// A change of users, roles or tokens.
    #[prost(message, tag = "12")]
    Auth(AuthCommand),
    /// A step of skipping a command of the application.
    #[prost(message, tag = "13")]
    SkipApp(SkipApp),
    /// A decision about values that no member has.
    #[prost(message, tag = "14")]
    DeclareLoss(DeclareLoss),
    /// The application's first version, or a rise.
    #[prost(message, tag = "16")]
    SetAppVersion(SetAppVersion),
    /// Several commands of the application.
    #[prost(message, tag = "17")]
    AppBatch(AppBatch),
    /// Idempotency keys and results that a member knows from its replica.
    #[prost(message, tag = "18")]
    RememberKeys(KeyRecords),
    /// What has changed in etcd since a migration's snapshot.
    #[prost(message, tag = "19")]
    Amend(Amend),
}

impl SkipApp {
    /// Stops the delivery of a command. Each hold that is proposed needs a new random `id`.
    #[must_use]
    pub const fn hold(id: u64, number: u64) -> Command {
        Self::command(id, SkipStep::Hold(number))
    }

    /// Skips the held command. Propose it only after every member has confirmed, under this hold, that its replica has not applied the command.
    #[must_use]
    pub const fn skip(id: u64, time_millis: u64) -> Command {
        Self::command(id, SkipStep::Skip(time_millis))
    }

    /// Resumes the delivery.
    #[must_use]
    pub const fn release(id: u64) -> Command {
        Self::command(id, SkipStep::Release(true))
    }

    const fn command(id: u64, step: SkipStep) -> Command {
        Command::new(KvOp::SkipApp(Self { id, step: Some(step) }))
    }
}

impl SetAppVersion {
    /// Starts an unused log at this version.
    #[must_use]
    pub const fn initial(version: u32) -> Command {
        Command::new(KvOp::SetAppVersion(Self { version, is_initial: true }))
    }

    /// Raises the version. Replicas that do not support it are refused from then on.
    #[must_use]
    pub const fn raise(version: u32) -> Command {
        Command::new(KvOp::SetAppVersion(Self { version, is_initial: false }))
    }
}

impl From<AuthOp> for KvOp {
    fn from(op: AuthOp) -> Self {
        Self::Auth(AuthCommand { op: Some(op) })
    }
}

impl KvOp {
    /// Whether the operation may grow the state: see [`Command::grows`].
    pub(in crate::mvcc) fn grows(&self) -> bool {
        match self {
            Self::Put(_)
            | Self::LeaseGrant(_)
            | Self::AppCommand(_)
            | Self::AppBatch(_)
            | Self::RememberKeys(_)
            | Self::Amend(_) => true,
            Self::Txn(txn) => txn.grows(),
            Self::SaveApp(save) => save.grows(),
            // Alarms, users and tokens have their own limits, and are needed to recover from a lack of space.
            Self::DeleteRange(_)
            | Self::Compact(_)
            | Self::AutoCompact(_)
            | Self::LeaseRevoke(_)
            | Self::SetAlarm(_)
            | Self::Auth(_)
            | Self::SkipApp(_)
            | Self::DeclareLoss(_)
            | Self::SetAppVersion(_)
            | Self::SetAppLimit(_) => false,
        }
    }
}

/// What a proposal carries for the key space.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct Command {
    /// The operation; `None` only if a newer version wrote one that this version does not know.
    #[prost(oneof = "KvOp", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 16, 17, 18, 19")]
    pub op: Option<KvOp>,
    /// The sender. A client's command without one is anonymous, and is refused if auth is enabled when it is applied.
    #[prost(message, optional, tag = "15")]
    pub principal: Option<Principal>,
}

impl Command {
    /// A command without a principal.
    #[must_use]
    pub const fn new(op: KvOp) -> Self {
        Self::by(op, None)
    }

    /// A command and its sender. Pass `None` while auth is disabled.
    #[must_use]
    pub const fn by(op: KvOp, principal: Option<Principal>) -> Self {
        Self { op: Some(op), principal }
    }

    /// The command's bytes, as [`crate::state_machine::StateMachine::apply`] takes them.
    #[must_use]
    pub fn encode_to_bytes(&self) -> Bytes {
        Bytes::from(prost::Message::encode_to_vec(self))
    }

    /// The command that the bytes hold; `None` if they hold none.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        prost::Message::decode(bytes).ok()
    }

    /// The feature level that every member needs to apply the command.
    ///
    /// A new operation, or a new meaning of an old one, gets a new level here.
    #[must_use]
    pub fn needs(&self) -> Level {
        match &self.op {
            Some(KvOp::Put(put)) if cfg!(feature = "next-level") && put.key.starts_with(NEXT_LEVEL_KEYS) => {
                Level(Level::UNDERSTOOD.0 + 1)
            }
            Some(
                KvOp::Put(_)
                | KvOp::DeleteRange(_)
                | KvOp::Txn(_)
                | KvOp::Compact(_)
                | KvOp::LeaseGrant(_)
                | KvOp::LeaseRevoke(_)
                | KvOp::SetAlarm(_)
                | KvOp::SetAppLimit(_)
                | KvOp::SaveApp(_)
                | KvOp::AppCommand(_)
                | KvOp::AutoCompact(_)
                | KvOp::Auth(_)
                | KvOp::SkipApp(_)
                | KvOp::DeclareLoss(_)
                | KvOp::SetAppVersion(_)
                | KvOp::AppBatch(_)
                | KvOp::RememberKeys(_)
                | KvOp::Amend(_),
            )
            | None => Level::OLDEST,
        }
    }

    /// Whether the command may grow the state; such commands are refused while there is no space.
    ///
    /// A transaction counts with both of its branches, as in etcd. A delete writes a tombstone, but deletes, compactions and
    /// revokes never count, because they are the way to free space. An operation of a newer version counts.
    #[must_use]
    pub fn grows(&self) -> bool {
        self.op.as_ref().is_none_or(KvOp::grows)
    }

    /// The most keys that its deletes can remove, given the number of keys in each range.
    pub fn deleted_keys(&self, count: &impl Fn(&KeyRange) -> u64) -> u64 {
        if let Some(KvOp::DeleteRange(delete)) = &self.op {
            count(&delete.range)
        } else if let Some(KvOp::Txn(txn)) = &self.op {
            txn.deleted_keys(count)
        } else {
            0
        }
    }
}

impl Range {
    /// Whether the request leaves out pairs by their revisions.
    #[must_use]
    pub const fn has_filters(&self) -> bool {
        self.min_mod_revision != 0
            || self.max_mod_revision != 0
            || self.min_create_revision != 0
            || self.max_create_revision != 0
    }
}

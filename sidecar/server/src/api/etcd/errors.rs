//! Every error of the etcd v3 protocol that this server gives: the exact code and text, because clients compare both.
//!
//! Source: etcd's public error table (`api/v3/rpctypes`), texts and codes.

use outrigger_core::auth::AuthRefusal;
use outrigger_core::error::{MembershipRefusal, Refusal};
use outrigger_core::mvcc::{FILES_END, FILES_PREFIX, KvRefusal, MAX_COMPARED_KEYS};
use outrigger_core::values::{NoCopy, Unreadable};
use outrigger_proto::refusals::{AUTH_REQUIRED, FAULTED, OTHER_HOST};
use tonic::{Code, Status};

use crate::api::auth::Denial;
use crate::api::refusals::unreadable_code;

/// Why a client's call fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClientError {
    /// The key space refuses the request.
    Kv(KvRefusal),
    /// The node refuses the request.
    Refused(Refusal),
    /// Clients are not served here yet; the text says what the member waits for.
    NotServing(String),
    /// This member's disk cannot be used; the text is the fault.
    Faulted(String),
    /// The request is larger than the limit.
    TooLarge,
    /// The answer is longer than gRPC allows; if the request was a write, it was applied.
    AnswerTooLarge,
    /// The tombstones would exceed this member's memory limit.
    DeletesTooMany {
        /// The keys that the request would delete.
        keys: u64,
        /// How many fit.
        most: u64,
    },
    /// An ordinary put names a key of a singleton's stored files.
    PutsFiles,
    /// An ordinary delete overlaps the keys of a singleton's stored files.
    DeletesFiles,
    /// An enumeration holds a number that the protocol does not know.
    UnknownEnum {
        /// The field.
        field: &'static str,
        /// What it held.
        value: i32,
    },
    /// A stream of a range's answer in another order than that of the keys.
    StreamSorted,
    /// A stream of a range's answer without the keys that the request filters out.
    StreamFiltered,
    /// Only the leader can do this.
    NotLeader,
    /// The named member cannot take the leadership.
    BadTransferee,
    /// The target of a downgrade is not a version.
    DowngradeFormat,
    /// etcd 3.7 cannot be downgraded to the given version.
    DowngradeTarget,
    /// There is no older etcd that could take over this data.
    NoDowngrade,
    /// The caller may not make the request.
    Denied(Denial),
    /// A new password is longer than bcrypt allows.
    PasswordTooLong,
    /// This member has no private key to sign a JWT with.
    VerifyOnly,
    /// `--require-auth` forbids disabling authentication.
    DisableForbidden,
    /// The node's answer does not match the request: an internal bug, not the client's error.
    Mismatched,
}

impl From<KvRefusal> for ClientError {
    fn from(refusal: KvRefusal) -> Self {
        Self::Kv(refusal)
    }
}

impl From<Unreadable> for ClientError {
    fn from(error: Unreadable) -> Self {
        Self::Kv(error.into())
    }
}

impl From<Refusal> for ClientError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl ClientError {
    /// The status in the Lock and Election services.
    ///
    /// As in etcd, what is wrong with a request has the code `Unknown` there. What passes keeps its own, so that clients try again.
    pub(super) fn of_lock_or_election(self) -> Status {
        let refuses_request = !matches!(self, Self::Kv(KvRefusal::Unreadable(_)))
            && matches!(
                self,
                Self::Kv(_)
                    | Self::TooLarge
                    | Self::Denied(Denial::Rules(_) | Denial::InvalidToken)
                    | Self::Refused(Refusal::NoSpace | Refusal::NoMemory(_) | Refusal::TooLarge { .. })
            );
        let status = Status::from(self);
        if refuses_request {
            Status::with_metadata(Code::Unknown, status.message(), status.metadata().clone())
        } else {
            status
        }
    }
}

fn deletes_too_many(keys: u64, most: u64) -> Status {
    Status::resource_exhausted(format!(
        "etcdserver: deleting {keys} keys at once would exceed this member's memory limit: \
         delete at most {most} keys in a request and compact in between, or raise the limit"
    ))
}

fn puts_files() -> Status {
    Status::failed_precondition(format!(
        "etcdserver: the prefix {FILES_PREFIX} is reserved for a singleton's stored files: use another key, or change the files with \
         `outrigger files import --replace` or `outrigger files remove`"
    ))
}

fn deletes_files() -> Status {
    Status::failed_precondition(format!(
        "etcdserver: the request would delete keys of a singleton's stored files, which have the prefix {FILES_PREFIX}: \
         delete only ranges that end at {FILES_PREFIX} or begin at {FILES_END}, remove the files with `outrigger files remove`, \
         or replace them with `outrigger files import --replace`"
    ))
}

// The text of `ComparesTooMuch` says the number.
const _: () = assert!(MAX_COMPARED_KEYS == 10_000);

/// The code of a key space's refusal, and its text without the prefix `etcdserver: `.
fn kv(refusal: &KvRefusal) -> (Code, &'static str) {
    match refusal {
        KvRefusal::EmptyKey => (Code::InvalidArgument, "key is not provided"),
        KvRefusal::KeyNotFound => (Code::InvalidArgument, "key not found"),
        KvRefusal::ValueProvided => (Code::InvalidArgument, "value is provided"),
        KvRefusal::LeaseProvided => (Code::InvalidArgument, "lease is provided"),
        KvRefusal::TooManyOps => (Code::InvalidArgument, "too many operations in txn request"),
        KvRefusal::ComparesTooMuch => (
            Code::InvalidArgument,
            "compares look at more than 10000 keys in txn request: compare single keys or smaller ranges",
        ),
        KvRefusal::DuplicateKey => (Code::InvalidArgument, "duplicate key given in txn request"),
        KvRefusal::Compacted => (Code::OutOfRange, "mvcc: required revision has been compacted"),
        KvRefusal::FutureRevision => (Code::OutOfRange, "mvcc: required revision is a future revision"),
        KvRefusal::LeaseNotFound => (Code::NotFound, "requested lease not found"),
        KvRefusal::LeaseExists => (Code::FailedPrecondition, "lease already exists"),
        KvRefusal::LeaseTtlTooLarge => (Code::OutOfRange, "too large lease TTL"),
        KvRefusal::InvalidSortOption => (Code::InvalidArgument, "invalid sort option"),
        KvRefusal::NoSpace => (Code::ResourceExhausted, "mvcc: database space exceeded"),
        KvRefusal::Corrupt => (Code::DataLoss, "corrupt cluster"),
        KvRefusal::AlarmNotFound => (Code::NotFound, "alarm not found"),
        KvRefusal::TooManyAlarms => {
            (Code::ResourceExhausted, "too many alarms: clear those of members that are gone")
        }
        KvRefusal::AppLogFull => {
            (Code::ResourceExhausted, "the application's commands take all the space that they have")
        }
        // `From` gives the text, which some of these compute.
        KvRefusal::Auth(refusal) => (auth_code(*refusal), "the request is not allowed"),
        KvRefusal::Unreadable(_) => kv(&KvRefusal::Compacted),
        KvRefusal::AppSave(_) => (Code::Aborted, "the application's state is not saved"),
        KvRefusal::AppSkip(_) => (Code::FailedPrecondition, "the application's command is not skipped"),
        KvRefusal::AppCommandSkipped => {
            (Code::InvalidArgument, "the command was skipped by an administrator")
        }
        KvRefusal::AppKeyRejected => (Code::Unavailable, "the idempotency key was used by another proposal"),
        KvRefusal::NotAmendable => (Code::FailedPrecondition, "the keys cannot be amended"),
        KvRefusal::UnknownCommand => (
            Code::Unimplemented,
            "the command was written by a newer version: upgrade every member before using what is new",
        ),
    }
}

const fn auth_code(refusal: AuthRefusal) -> Code {
    use AuthRefusal as A;
    match refusal {
        A::PermissionDenied => Code::PermissionDenied,
        A::UserEmpty
        | A::OldRevision
        | A::AuthFailed
        | A::InvalidManagement
        | A::RoleEmpty
        | A::PermissionNotGiven
        | A::InvalidPasswordHash
        | A::NameTooLong => Code::InvalidArgument,
        A::NotEnabled
        | A::RootUserMissing
        | A::RootRoleMissing
        | A::UserExists
        | A::UserNotFound
        | A::RoleExists
        | A::RoleNotFound
        | A::RoleNotGranted
        | A::PermissionNotGranted => Code::FailedPrecondition,
        A::TooManyUsers | A::TooManyRoles | A::TooManyGrants | A::TooLarge => Code::ResourceExhausted,
    }
}

fn denied(denial: Denial) -> Status {
    match denial {
        Denial::Rules(refusal) => Status::new(auth_code(refusal), format!("etcdserver: {refusal}")),
        Denial::InvalidToken => Status::unauthenticated("etcdserver: invalid auth token"),
        Denial::NoPasswordUser => {
            Status::unknown("auth: authentication failed, password was given for no password user")
        }
        Denial::AuthRequired => Status::unavailable(AUTH_REQUIRED),
        Denial::OtherHost => Status::permission_denied(format!("etcdserver: {OTHER_HOST}")),
        Denial::TooManyPasswords => ClientError::Refused(Refusal::TooManyRequests).into(),
    }
}

/// The code of a node's refusal, and its text without the prefix.
fn refused(refusal: &Refusal) -> (Code, &'static str) {
    match refusal {
        Refusal::NoLeader => (Code::Unavailable, "no leader"),
        Refusal::LeaderChanged => (Code::Unavailable, "leader changed"),
        Refusal::TooManyRequests => (Code::ResourceExhausted, "too many requests"),
        Refusal::NoSpace | Refusal::NoMemory(_) => kv(&KvRefusal::NoSpace),
        Refusal::TooLarge { .. } => (Code::InvalidArgument, "request is too large"),
        Refusal::Timeout => (Code::Unavailable, "request timed out"),
        // The protocol's only text which says that the request may have been applied.
        Refusal::OutcomeUnknown => {
            (Code::Unavailable, "request timed out, possibly due to previous leader failure")
        }
        Refusal::NotFormed => (Code::Unavailable, "no leader: the cluster is not formed yet"),
        Refusal::BelowOldestLevel { .. } => (Code::Unavailable, "no leader: the cluster is being upgraded"),
        Refusal::Stopped => (Code::Unavailable, "server stopped"),
        // `From` adds what holds the level back.
        Refusal::LevelTooLow { .. } => (Code::FailedPrecondition, "the cluster's feature level is too low"),
        Refusal::Membership(refusal) => membership(refusal),
    }
}

fn membership(refusal: &MembershipRefusal) -> (Code, &'static str) {
    match refusal {
        MembershipRefusal::MemberNotFound => (Code::NotFound, "member not found"),
        MembershipRefusal::WrongCluster { .. } => (Code::FailedPrecondition, "cluster ID mismatch"),
        MembershipRefusal::NoTransferee | MembershipRefusal::TransfereeDrains { .. } => {
            (Code::FailedPrecondition, "bad leader transferee")
        }
        MembershipRefusal::ConfChangeInProgress
        | MembershipRefusal::StaleConfiguration { .. }
        | MembershipRefusal::NotAdmitted { .. }
        | MembershipRefusal::AlreadyExists { .. }
        | MembershipRefusal::HolderUndecided { .. }
        | MembershipRefusal::Tombstoned(_)
        | MembershipRefusal::QuorumAtRisk { .. }
        | MembershipRefusal::NameHeldTwice { .. }
        | MembershipRefusal::InvalidRoster { .. }
        | MembershipRefusal::NotReadyToForm { .. }
        | MembershipRefusal::TooOld { .. }
        | MembershipRefusal::AlreadyFormed
        | MembershipRefusal::InvalidMetadata { .. } => (
            Code::FailedPrecondition,
            "the membership change was refused: see the member's own status for the reason",
        ),
    }
}

impl From<ClientError> for Status {
    fn from(error: ClientError) -> Self {
        let (code, text) = match &error {
            ClientError::Kv(KvRefusal::Auth(refusal)) => return denied(Denial::Rules(*refusal)),
            ClientError::Kv(KvRefusal::Unreadable(error)) if error.cause != NoCopy::Compacted => {
                return Status::new(unreadable_code(error), format!("etcdserver: {error}"));
            }
            ClientError::Kv(refusal) => kv(refusal),
            ClientError::Refused(refusal @ Refusal::LevelTooLow { .. }) => {
                return Status::failed_precondition(format!("etcdserver: {refusal}"));
            }
            ClientError::Refused(refusal @ Refusal::NoMemory(_)) => {
                return crate::api::refusals::with_remedy(
                    ClientError::Kv(KvRefusal::NoSpace).into(),
                    refusal,
                );
            }
            ClientError::Refused(refusal) => refused(refusal),
            ClientError::NotServing(reason) => {
                return Status::unavailable(format!("etcdserver: no leader: {reason}"));
            }
            // `Unavailable` makes a client with other endpoints try the next one.
            ClientError::Faulted(fault) => return Status::unavailable(format!("{FAULTED}{fault}")),
            ClientError::TooLarge => (Code::InvalidArgument, "request is too large"),
            ClientError::DeletesTooMany { keys, most } => return deletes_too_many(*keys, *most),
            ClientError::PutsFiles => return puts_files(),
            ClientError::DeletesFiles => return deletes_files(),
            ClientError::AnswerTooLarge => (
                Code::ResourceExhausted,
                "the response is larger than 4 GiB: request fewer keys with a limit (any writes in the request were applied)",
            ),
            ClientError::UnknownEnum { field, value } => {
                return Status::invalid_argument(format!("etcdserver: {field} {value} is not known"));
            }
            // These two have no prefix.
            ClientError::StreamSorted => {
                return Status::unimplemented("RangeStream does not support custom sort orders");
            }
            ClientError::StreamFiltered => {
                return Status::unimplemented("RangeStream does not support revision filters");
            }
            ClientError::NotLeader => (Code::FailedPrecondition, "not leader"),
            ClientError::BadTransferee => (Code::FailedPrecondition, "bad leader transferee"),
            ClientError::DowngradeFormat => (Code::InvalidArgument, "wrong downgrade target version format"),
            ClientError::DowngradeTarget => (Code::InvalidArgument, "invalid downgrade target version"),
            ClientError::NoDowngrade => (
                Code::FailedPrecondition,
                "no version of etcd reads this data: to go back, start an older version of outrigger",
            ),
            ClientError::Denied(denial) => return denied(*denial),
            ClientError::PasswordTooLong => {
                return Status::unknown("bcrypt: password length exceeds 72 bytes");
            }
            ClientError::VerifyOnly => {
                return Status::unknown("auth: token signing attempted with verify-only key");
            }
            ClientError::DisableForbidden => (
                Code::FailedPrecondition,
                "authentication cannot be disabled under --require-auth: set spec.auth.enabled to false, or restart without the flag",
            ),
            ClientError::Mismatched => (Code::Internal, "the response type does not match the request"),
        };
        Status::new(code, format!("etcdserver: {text}"))
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::types::{ClusterId, MemberId};

    use super::*;

    #[test]
    fn code_and_text_are_the_protocols_own() {
        use KvRefusal as K;
        let table: Vec<(ClientError, Code, &str)> = vec![
            (K::EmptyKey.into(), Code::InvalidArgument, "etcdserver: key is not provided"),
            (K::KeyNotFound.into(), Code::InvalidArgument, "etcdserver: key not found"),
            (K::ValueProvided.into(), Code::InvalidArgument, "etcdserver: value is provided"),
            (K::LeaseProvided.into(), Code::InvalidArgument, "etcdserver: lease is provided"),
            (K::TooManyOps.into(), Code::InvalidArgument, "etcdserver: too many operations in txn request"),
            (K::DuplicateKey.into(), Code::InvalidArgument, "etcdserver: duplicate key given in txn request"),
            (K::Compacted.into(), Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted"),
            (
                K::FutureRevision.into(),
                Code::OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            (K::LeaseNotFound.into(), Code::NotFound, "etcdserver: requested lease not found"),
            (K::NoSpace.into(), Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
            (K::Corrupt.into(), Code::DataLoss, "etcdserver: corrupt cluster"),
            (ClientError::TooLarge, Code::InvalidArgument, "etcdserver: request is too large"),
            (
                Refusal::TooLarge { size_bytes: 2, limit_bytes: 1 }.into(),
                Code::InvalidArgument,
                "etcdserver: request is too large",
            ),
            (K::InvalidSortOption.into(), Code::InvalidArgument, "etcdserver: invalid sort option"),
            (K::LeaseExists.into(), Code::FailedPrecondition, "etcdserver: lease already exists"),
            (K::LeaseTtlTooLarge.into(), Code::OutOfRange, "etcdserver: too large lease TTL"),
            (ClientError::NotLeader, Code::FailedPrecondition, "etcdserver: not leader"),
            (ClientError::BadTransferee, Code::FailedPrecondition, "etcdserver: bad leader transferee"),
            (
                K::Auth(AuthRefusal::NotEnabled).into(),
                Code::FailedPrecondition,
                "etcdserver: authentication is not enabled",
            ),
            (Refusal::NoLeader.into(), Code::Unavailable, "etcdserver: no leader"),
            (Refusal::LeaderChanged.into(), Code::Unavailable, "etcdserver: leader changed"),
            (Refusal::Timeout.into(), Code::Unavailable, "etcdserver: request timed out"),
            (
                Refusal::OutcomeUnknown.into(),
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            (Refusal::Stopped.into(), Code::Unavailable, "etcdserver: server stopped"),
            (Refusal::TooManyRequests.into(), Code::ResourceExhausted, "etcdserver: too many requests"),
            (Refusal::NoSpace.into(), Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
            (
                Refusal::from(MembershipRefusal::MemberNotFound).into(),
                Code::NotFound,
                "etcdserver: member not found",
            ),
            (
                Refusal::from(MembershipRefusal::WrongCluster { actual: ClusterId(1), given: ClusterId(2) })
                    .into(),
                Code::FailedPrecondition,
                "etcdserver: cluster ID mismatch",
            ),
            (
                ClientError::NotServing("waiting for bootstrap".into()),
                Code::Unavailable,
                "etcdserver: no leader: waiting for bootstrap",
            ),
            (
                ClientError::Faulted("segment 3 is damaged".into()),
                Code::Unavailable,
                "etcdserver: this member is faulted and serves nobody: segment 3 is damaged",
            ),
        ];
        for (error, code, text) in table {
            let status = Status::from(error);
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }

    #[test]
    fn a_text_of_the_key_space_is_its_own_refusals_display() {
        for refusal in [
            KvRefusal::EmptyKey,
            KvRefusal::Compacted,
            KvRefusal::NoSpace,
            KvRefusal::Corrupt,
            KvRefusal::TooManyAlarms,
        ] {
            assert_eq!(kv(&refusal).1, refusal.to_string());
        }
        let tombstoned = Refusal::from(MembershipRefusal::Tombstoned(MemberId(1)));
        assert_eq!(refused(&tombstoned).0, Code::FailedPrecondition);
    }
}

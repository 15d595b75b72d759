//! Proves that etcd still has the history that the copy was compared with.
//!
//! Copying only the later events is right only then. Without that proof, all keys are compared again.

use outrigger_connect::{ConnectError, Endpoints};
use outrigger_proto::migration::History;
use tonic::Code;

use super::members::HASH_TIMEOUT;
use super::store::Store;
use crate::error::MigrateError;

/// `None` if etcd has compacted the revision, or has not reached it.
pub(super) async fn up_to(source: &Endpoints, revision: i64) -> Result<Option<History>, MigrateError> {
    match Store::connect(&source.with_timeout(HASH_TIMEOUT)).await?.hash(revision).await {
        Ok(found) => {
            Ok(Some(History { revision, compact_revision: found.compact_revision, hash: found.hash }))
        }
        Err(MigrateError::Connect(ConnectError::Refused { code: Code::OutOfRange, .. })) => Ok(None),
        Err(error) => Err(error),
    }
}

pub(super) async fn is_unchanged(
    source: &Endpoints,
    recorded: Option<History>,
) -> Result<bool, MigrateError> {
    let Some(History { revision, .. }) = recorded else { return Ok(false) };
    Ok(up_to(source, revision).await? == recorded)
}

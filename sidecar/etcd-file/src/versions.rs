//! The application's versions, which format 3 of a file adds. A file of a cluster at version 0 keeps its older format.

use outrigger_core::app_log::{AppLog, Versions};

use super::errors::Problem;
use super::open::Buckets;
use super::{METADATA, OWN};

/// The key of [`Versions::encode`] in the bucket `outrigger`.
///
/// It takes the place of the empty metadata key, which no cluster can have.
pub(super) const KEY: &[u8] = METADATA;

/// The pair for the bucket `outrigger`.
pub(super) fn own_pair(log: &AppLog) -> Option<(Vec<u8>, Vec<u8>)> {
    (log.versions().current() > 0).then(|| (KEY.to_vec(), log.versions().encode()))
}

/// The versions of a file whose last command has this number.
pub(super) fn read(buckets: &Buckets<'_>, last: u64) -> Result<Versions, Problem> {
    let Some(bytes) = buckets.get(OWN, KEY)? else { return Ok(Versions::default()) };
    Versions::decode(&bytes, last).ok_or(Problem::Content("the application's versions are invalid"))
}

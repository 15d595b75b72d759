//! Finds the leases that a client may still hold.
//!
//! A holder may write nothing, and may renew at the last moment. So only the end of a lease proves that it has none, or a person's word.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use outrigger_text::lease_hex;

use super::classify::{MAX_AWAITED_SECONDS, Observed, may_be_held};
use super::findings::{Findings, named};
use super::store::{REQUESTS_AT_ONCE, Store};
use crate::error::MigrateError;

const HELD: &str = "a client may still hold a lease in etcd, and another one could then get the same lock in the new cluster";
const REMEDY: &str = "Stop their holders. Then let these leases expire or revoke them (`etcdctl lease revoke ID`), which deletes their keys, \
                      and run the command again. To keep keys whose leases no client renews any more, pass --unheld-prefix PREFIX.";

/// Such leases, each with the names of some of its keys.
#[derive(Debug, Default)]
pub(super) struct Held(BTreeMap<i64, String>);

impl Held {
    /// `unheld` are the values of `--unheld-prefix`.
    pub(super) async fn among(
        etcd: &Store,
        leases: &Observed,
        unheld: &[String],
    ) -> Result<Self, MigrateError> {
        if unheld.iter().any(String::is_empty) {
            return Ok(Self::default());
        }
        let keys_of = async |id: &i64| {
            let mut keys = etcd.attached_keys(*id).await?;
            keys.retain(|key| may_be_held(key, unheld));
            Ok::<_, MigrateError>((!keys.is_empty()).then(|| (*id, named(&keys))))
        };
        let found = stream::iter(leases.leases.keys()).map(keys_of).buffer_unordered(REQUESTS_AT_ONCE);
        Ok(Self(found.try_collect::<Vec<_>>().await?.into_iter().flatten().collect()))
    }

    /// How long the last of them has left, or `None` if all have ended.
    pub(super) fn seconds_left(&self, now: &Observed) -> Option<i64> {
        self.0.keys().filter_map(|id| now.leases.get(id)).map(|lease| lease.seconds_to_end()).max()
    }

    /// Fails unless all have ended.
    pub(super) fn refuse(&self, now: &Observed) -> Result<(), MigrateError> {
        let mut alive = Vec::from_iter(
            self.0.iter().filter_map(|(id, keys)| Some((now.leases.get(id)?.seconds_to_end(), *id, keys))),
        );
        alive.sort_unstable_by(|one, other| other.cmp(one));
        let mut findings = Findings::default();
        for (seconds, id, keys) in alive {
            findings.problem(format!("the lease {} has {seconds} s left, and holds {keys}", lease_hex(id)));
        }
        findings.into_result(HELD, REMEDY)
    }

    /// Names the leases that the last run would not wait for, while there is time to decide about them.
    pub(super) fn announce(&self, now: &Observed, findings: &mut Findings) {
        for (id, keys) in &self.0 {
            if let Some(lease) =
                now.leases.get(id).filter(|lease| lease.granted_seconds > MAX_AWAITED_SECONDS)
            {
                findings.warn(format!(
                    "the lease {} of {keys} has a TTL of {} s: the last run fails unless it has ended by then, or --unheld-prefix names its keys",
                    lease_hex(*id),
                    lease.granted_seconds
                ));
            }
        }
    }
}

//! Finds what was written to etcd after its snapshot.

use outrigger_text::lease_hex;

use super::findings::{Findings, quoted};
use super::store::Store;
use crate::error::CliError;

/// Where etcd stood at the snapshot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Baseline {
    pub(super) revision: i64,
    pub(super) auth_revision: u64,
    pub(super) keeps_revisions: bool,
}

/// The end of a lease is only a warning, because it ends in the new cluster too. With kept revisions it is a problem: both would use one
/// revision for different events.
pub(super) async fn since(etcd: &Store, baseline: Baseline) -> Result<Findings, CliError> {
    let (mut findings, current) = (Findings::default(), etcd.header().await?.revision);
    if etcd.auth_revision().await? != baseline.auth_revision {
        findings.problem("a user, a password or a role was changed".to_owned());
    }
    let revisions = format!("etcd is at revision {current}, and the snapshot at {}", baseline.revision);
    if current < baseline.revision {
        findings.problem(format!("{revisions}: etcd was restored or recreated"));
    }
    if current <= baseline.revision {
        return Ok(findings);
    }
    let (leases, mut events) = (etcd.leases().await?, etcd.events_from(baseline.revision + 1).await?);
    while !findings.is_full() {
        let Some(response) = etcd.next(&mut events).await?.filter(|response| !response.canceled) else {
            findings.problem(format!(
                "{revisions}; the keys are unknown, because etcd has compacted those revisions"
            ));
            break;
        };
        let mut reached = 0;
        for event in response.events {
            let (kv, lease) = (event.kv.unwrap_or_default(), event.prev_kv.map_or(0, |kv| kv.lease));
            let key = quoted(&kv.key);
            reached = kv.mod_revision;
            if kv.version > 0 {
                findings.problem(format!("{key} was written"));
            } else if reached > current && !baseline.keeps_revisions && lease != 0 {
                // The list of leases is older than this event.
            } else if lease == 0 || leases.contains(&lease) {
                findings.problem(format!("{key} was deleted"));
            } else if baseline.keeps_revisions {
                findings.problem(format!(
                    "{key} was deleted with its lease, which --keep-revisions does not allow"
                ));
            } else {
                findings.warn(format!(
                    "etcd has deleted {key} with the lease {}; the copy expires unless a client renews it",
                    lease_hex(lease)
                ));
            }
        }
        if reached >= current && !response.fragment {
            break;
        }
    }
    Ok(findings)
}

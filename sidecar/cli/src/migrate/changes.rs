//! Finds what was written to etcd after its snapshot.

use outrigger_proto::etcdserverpb::RangeRequest;
use outrigger_text::lease_hex;

use super::findings::{Findings, quoted};
use super::store::{NO_BOUND, Store, key_after};
use crate::error::CliError;

const PAGE_KEYS: i64 = 5000;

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
            findings.problem(format!("{revisions}; it has compacted those revisions, so its deletions are unknown, and may only be expired leases"));
            written_since(etcd, baseline.revision, &mut findings).await?;
            break;
        };
        let mut reached = 0;
        for event in response.events {
            let has_previous = event.prev_kv.is_some();
            let (kv, lease) = (event.kv.unwrap_or_default(), event.prev_kv.map_or(0, |kv| kv.lease));
            let key = quoted(&kv.key);
            reached = kv.mod_revision;
            if kv.version > 0 {
                findings.problem(format!("{key} was written"));
            } else if !has_previous {
                findings.problem(format!(
                    "{key} was deleted, perhaps by an expired lease: etcd has compacted its last version"
                ));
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

/// Names the newer keys that still exist. With `min_mod_revision`, etcd would load all its values at once.
async fn written_since(etcd: &Store, revision: i64, findings: &mut Findings) -> Result<(), CliError> {
    let mut next = Some(NO_BOUND);
    while let Some(key) = next.filter(|_| !findings.is_full()) {
        let request =
            RangeRequest { key, range_end: NO_BOUND, limit: PAGE_KEYS, keys_only: true, ..<_>::default() };
        let page = etcd.range(request).await?.kvs;
        for kv in page.iter().filter(|kv| kv.mod_revision > revision) {
            findings.problem(format!("{} was written", quoted(&kv.key)));
        }
        next = page.last().map(|last| key_after(&last.key));
    }
    Ok(())
}

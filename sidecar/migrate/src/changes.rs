//! Finds what clients have changed in etcd since the copy. [`super::classify`] decides what each observation means.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use outrigger_etcd_file::Verified;
use outrigger_proto::etcdserverpb::RangeRequest;
use outrigger_proto::migration::{Leases, Record};
use outrigger_text::lease_hex;

use super::classify::{KeyChange, LeaseChange, MAX_AWAITED_SECONDS, Observed, key_change};
use super::download::Download;
use super::findings::{Findings, named, quoted};
use super::holders::Held;
use super::store::{NO_BOUND, PAGE_KEYS, REQUESTS_AT_ONCE, Store, key_after};
use crate::error::MigrateError;

/// How many elections the command sits through before it gives up on etcd's leases.
const MAX_ELECTIONS: usize = 5;
/// How often the leases are read while the command waits for their end.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// etcd revokes expired leases at a limited rate, so it gets this much more time.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(30);

/// What etcd's API shows of its users and roles.
#[derive(Clone, Copy, Debug)]
pub(super) struct AuthState {
    pub(super) revision: u64,
    pub(super) is_enabled: bool,
}

/// etcd 3.4 has no request for this, so it is read from a snapshot, which is stored in `dir` meanwhile.
pub(super) async fn auth_state(etcd: &Store, dir: &Path) -> Result<AuthState, MigrateError> {
    if let Some(status) = etcd.auth_status().await? {
        return Ok(AuthState { revision: status.auth_revision, is_enabled: status.enabled });
    }
    if etcd.users(|_| true).await?.is_empty() && etcd.roles(|_| true).await?.is_empty() {
        return Ok(AuthState { revision: 1, is_enabled: false });
    }
    let download = Download::from(etcd, etcd.status().await?.db_size.unsigned_abs(), dir).await?;
    let path = download.path();
    let read = tokio::task::spawn_blocking(move || {
        Verified::open_checked(&path, None, u64::MAX).map(|file| file.found)
    });
    let found = read.await.map_err(|error| MigrateError::Runtime(error.into()))??;
    Ok(AuthState { revision: found.auth_revision, is_enabled: found.has_users })
}

pub(super) fn auth(now: AuthState, record: &Record, findings: &mut Findings) {
    if record.auth_revision != 0 && now.revision != record.auth_revision {
        findings.problem("a user, a password or a role was changed".to_owned());
    }
    if record.auth_enabled.is_some_and(|was_enabled| was_enabled != now.is_enabled) {
        findings
            .problem(format!("authentication was {}", if now.is_enabled { "enabled" } else { "disabled" }));
    }
}

/// Reads all leases. If etcd elects a leader meanwhile, they are read again.
pub(super) async fn observe(etcd: &Store) -> Result<Observed, MigrateError> {
    for _ in 0..MAX_ELECTIONS {
        let term = etcd.header().await?.raft_term;
        let from_millis = now_millis();
        let lifetime = async |id| Ok::<_, MigrateError>(etcd.lifetime(id).await?.map(|lease| (id, lease)));
        let read = stream::iter(etcd.leases().await?).map(lifetime).buffer_unordered(REQUESTS_AT_ONCE);
        let leases = read.try_collect::<Vec<_>>().await?.into_iter().flatten().collect();
        let until_millis = now_millis() + 1;
        if etcd.header().await?.raft_term == term {
            return Ok(Observed { term, from_millis, until_millis, leases });
        }
    }
    Err(unstable())
}

/// Finds the leases that clients have changed, and returns what it saw last. If there is no problem, it waits for `awaited` to end,
/// unless one of them has too much time left.
///
/// A new leader of etcd renews every lease, so after an election `baseline` is replaced and the wait starts over.
pub(super) async fn leases(
    etcd: &Store,
    baseline: &mut Leases,
    awaited: &Held,
    findings: &mut Findings,
    note: fn(&str),
) -> Result<Observed, MigrateError> {
    let (mut elections, mut deadline) = (0, None);
    while elections < MAX_ELECTIONS {
        let now = observe(etcd).await?;
        for (id, change) in now.changes_since(baseline) {
            if !findings.is_full() {
                findings.problem(describe(etcd, id, change).await?);
            }
        }
        if findings.has_problem() {
            return Ok(now);
        } else if now.term != baseline.term {
            (*baseline, elections, deadline) = (now.baseline(), elections + 1, None);
        }
        let Some(seconds) = awaited.seconds_left(&now).filter(|seconds| *seconds <= MAX_AWAITED_SECONDS)
        else {
            return Ok(now);
        };
        let deadline = *deadline.get_or_insert_with(|| {
            note(&format!(
                "Waiting {} s for etcd's leases to end, which shows that no client holds one",
                seconds + 1
            ));
            Instant::now() + Duration::from_secs(seconds.unsigned_abs()) + REVOCATION_TIMEOUT
        });
        if Instant::now() > deadline {
            return Ok(now);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(unstable())
}

async fn describe(etcd: &Store, id: i64, change: LeaseChange) -> Result<String, MigrateError> {
    let keys = etcd.attached_keys(id).await?;
    let holding = if keys.is_empty() { String::new() } else { format!(", and holds {}", named(&keys)) };
    let id = lease_hex(id);
    Ok(match change {
        LeaseChange::Granted => format!("the lease {id} was granted{holding}"),
        LeaseChange::Renewed => format!("the lease {id} was renewed{holding}"),
        LeaseChange::Revoked { early_seconds } => {
            format!("the lease {id} was revoked with at least {early_seconds} s left")
        }
    })
}

fn unstable() -> MigrateError {
    MigrateError::Unstable
}

fn now_millis() -> i64 {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(0)
}

/// Finds the keys that were changed after the record's revision.
///
/// An expiry is no problem, because the lease ends in the new cluster too. With kept revisions it is one: both would use one
/// revision for different events.
pub(super) async fn keys(etcd: &Store, record: &Record, findings: &mut Findings) -> Result<(), MigrateError> {
    let current = etcd.header().await?.revision;
    let keeps_revisions = record.first_revision == record.revision;
    let settled = record.settled_revision();
    let revisions = format!("etcd is at revision {current}, and the copy at {settled}");
    if current < settled {
        findings.problem(format!("{revisions}: etcd was restored or recreated"));
    }
    if current <= settled {
        return Ok(());
    }
    let mut events = etcd.events_from(settled + 1).await?;
    while !findings.is_full() {
        let Some(response) = etcd.next(&mut events).await?.filter(|response| !response.canceled) else {
            findings.problem(format!("{revisions}; it has compacted those revisions, so its deletions are unknown, and may only be expired leases"));
            return written_since(etcd, settled, findings).await;
        };
        let leases = etcd.leases().await?;
        let mut reached = 0;
        for event in &response.events {
            let Some(kv) = &event.kv else { continue };
            let key = quoted(&kv.key);
            reached = kv.mod_revision;
            match key_change(event, &leases) {
                KeyChange::Written => findings.problem(format!("{key} was written")),
                KeyChange::Deleted => findings.problem(format!("{key} was deleted")),
                KeyChange::DeletedOrExpired => findings.problem(format!(
                    "{key} was deleted, perhaps by an expired lease: etcd has compacted its last version"
                )),
                KeyChange::EndedWithLease(_) if keeps_revisions => {
                    findings.problem(format!(
                        "{key} was deleted with its lease, which --keep-revisions does not allow"
                    ));
                }
                KeyChange::EndedWithLease(_) if !record.verified => {}
                KeyChange::EndedWithLease(lease) => findings.warn(format!(
                    "etcd has deleted {key} with the lease {}; the copy expires unless a client renews it",
                    lease_hex(lease)
                )),
            }
        }
        if reached >= current && !response.fragment {
            break;
        }
    }
    findings.list_all_with(format!("etcdctl watch --prefix '' --rev {}", settled + 1));
    Ok(())
}

/// Names the newer keys that still exist. With `min_mod_revision`, etcd would load all its values at once.
async fn written_since(etcd: &Store, revision: i64, findings: &mut Findings) -> Result<(), MigrateError> {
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

//! Compares what etcd and the new cluster serve. It shares no code with the import.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, FuturesOrdered};
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::migration::Record;
use outrigger_proto::mvccpb::KeyValue;
use outrigger_settings::migrate::Managed;
use outrigger_text::{Progress, lease_hex};
use tonic::Streaming;

use super::classify::{Lifetime, Observed};
use super::findings::{Findings, quoted};
use super::store::{NO_BOUND, REQUESTS_AT_ONCE, Store, key_after};
use crate::error::MigrateError;

/// Each is held twice, within the sidecar's memory limit.
const PAGES_AT_ONCE: usize = 3;
/// How many keys that the copy lacks are read with each page.
const EXTRA_KEYS: i64 = 10;

pub(super) struct Comparison<'a> {
    pub(super) etcd: &'a Store,
    pub(super) copy: &'a Store,
    pub(super) findings: Findings,
}

impl Comparison<'_> {
    /// Returns the number of keys. The copy decides the pages, because etcd walks a whole range even if the request has a limit.
    pub(super) async fn keys(&mut self, record: &Record) -> Result<usize, MigrateError> {
        let progress = Progress::always("Comparing");
        let (etcd, copy) = (self.etcd, self.copy);
        let (leases, mut pages) = (etcd.leases().await?, copy.all_keys(record.first_revision).await?);
        let (mut next_key, mut count, mut reading) = (Some(NO_BOUND), 0, FuturesOrdered::new());
        while !self.findings.is_full() {
            if let Some(key) = next_key.take_if(|_| reading.len() < PAGES_AT_ONCE) {
                let copied = next_page(copy, &mut pages).await?;
                next_key = copied.last().map(|last| key_after(&last.key));
                let request = pb::RangeRequest {
                    key,
                    range_end: next_key.clone().unwrap_or(NO_BOUND),
                    limit: copied.len() as i64 + EXTRA_KEYS,
                    revision: record.revision,
                    serializable: true,
                    ..<_>::default()
                };
                reading.push_back(etcd.range(request).map_ok(|originals| (originals, copied)));
            } else if let Some((originals, copied)) = reading.try_next().await? {
                differences(&originals, &copied, &leases, &mut self.findings);
                count += copied.len();
                progress.add(copied.iter().map(|kv| kv.key.len() + kv.value.len()).sum());
            } else {
                break;
            }
        }
        Ok(count)
    }

    /// Returns the number of leases. A later check finds those that etcd has granted or ended since `expected` was read.
    pub(super) async fn leases(&mut self, expected: &Observed) -> Result<usize, MigrateError> {
        let copy = self.copy;
        let both = async |(id, original): (&i64, &Lifetime)| {
            Ok::<_, MigrateError>((*id, *original, copy.lifetime(*id).await?))
        };
        let mut pairs = stream::iter(&expected.leases).map(both).buffered(REQUESTS_AT_ONCE);
        let mut count = 0;
        while let Some((id, Lifetime { granted_seconds: ttl, .. }, copied)) = pairs.try_next().await? {
            match copied.map(|lease| lease.granted_seconds) {
                Some(copied) if copied == ttl => count += 1,
                None if self.etcd.lifetime(id).await?.is_none() => {}
                None => self.findings.problem(format!("the lease {} is missing", lease_hex(id))),
                Some(copied) => {
                    self.findings.problem(format!(
                        "the lease {} has a TTL of {copied} s instead of {ttl} s",
                        lease_hex(id)
                    ));
                }
            }
        }
        Ok(count)
    }

    /// Returns the number of users. The operator may have added others by now.
    pub(super) async fn users(&mut self, managed: &Managed, is_enabled: bool) -> Result<usize, MigrateError> {
        let (users, roles) =
            (self.etcd.users(|name| !managed.users.contains(name)).await?, self.etcd.roles(|_| true).await?);
        let copied_users = self.copy.users(|name| users.contains_key(name)).await?;
        let copied_roles = self.copy.roles(|name| roles.contains_key(name)).await?;
        for (kind, originals, copies) in [("user", &users, copied_users), ("role", &roles, copied_roles)] {
            for (name, _) in originals.iter().filter(|(name, grants)| copies.get(*name) != Some(grants)) {
                self.findings.problem(format!("the {kind} {name:?} is missing or has other permissions"));
            }
        }
        let copied = self.copy.auth_status().await?;
        if managed.auth_enabled.is_none() && copied.is_some_and(|copy| copy.enabled != is_enabled) {
            self.findings.problem("authentication is enabled in only one of them".to_owned());
        }
        Ok(users.len())
    }
}

/// Empty only after the last key.
async fn next_page(
    copy: &Store,
    parts: &mut Streaming<pb::RangeStreamResponse>,
) -> Result<Vec<KeyValue>, MigrateError> {
    while let Some(part) = copy.next(parts).await? {
        if let Some(page) = part.range_response.filter(|page| !page.kvs.is_empty()) {
            return Ok(page.kvs);
        }
    }
    Ok(Vec::new())
}

fn differences(
    originals: &pb::RangeResponse,
    copies: &[KeyValue],
    leases: &BTreeSet<i64>,
    findings: &mut Findings,
) {
    if originals.kvs == copies {
        return;
    }
    let mut copies = BTreeMap::from_iter(copies.iter().map(|kv| (&kv.key, kv)));
    for original in &originals.kvs {
        let key = quoted(&original.key);
        match copies.remove(&original.key) {
            None => findings.problem(format!("{key} is missing")),
            Some(copy) if copy == original => {}
            Some(copy)
                if !leases.contains(&original.lease)
                    && *copy == (KeyValue { lease: 0, ..original.clone() }) =>
            {
                findings.warn(format!("{key} names a lease that etcd does not have, so it never expires"));
            }
            Some(_) => findings.problem(format!("{key} has another value, revision, version or lease")),
        }
    }
    for key in copies.keys().filter(|_| !originals.more) {
        findings.problem(format!("{} is not in etcd", quoted(key)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_in_any_field_names_its_key() {
        let kv = KeyValue {
            key: "k".into(),
            value: "v".into(),
            create_revision: 2,
            mod_revision: 3,
            version: 2,
            lease: 7,
        };
        let compare = |change: fn(&mut Vec<KeyValue>), lease| {
            let (mut copies, mut findings) = (vec![kv.clone()], Findings::default());
            let originals = pb::RangeResponse { kvs: copies.clone(), ..<_>::default() };
            change(&mut copies);
            differences(&originals, &copies, &[lease].into(), &mut findings);
            findings.into_result("", "").map_err(|error| error.to_string())
        };
        let changes: [fn(&mut Vec<KeyValue>); 7] = [
            Vec::clear,
            |kvs| kvs.push(KeyValue { key: "k2".into(), ..kvs[0].clone() }),
            |kvs| kvs[0].value.clear(),
            |kvs| kvs[0].create_revision = 1,
            |kvs| kvs[0].mod_revision = 4,
            |kvs| kvs[0].version = 1,
            |kvs| kvs[0].lease = 0,
        ];
        for change in changes {
            assert!(compare(change, 7).unwrap_err().contains("\"k"));
        }
        assert_eq!(compare(|_| {}, 7), Ok(()));
        assert_eq!(compare(|kvs| kvs[0].lease = 0, 8), Ok(()), "etcd has lost the lease");
    }
}

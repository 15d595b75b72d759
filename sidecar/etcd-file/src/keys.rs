//! Streams the live keys and the leases of a file.
//!
//! The file lists versions in revision order, so a version is known to be the latest of its key only at the end. A first pass
//! finds those versions, and later passes read only them.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use outrigger_core::lease::{Lease, MAX_TTL_SECONDS};
use outrigger_core::mvcc::{Content, ImportError, Version};
use outrigger_core::types::{Index, LeaseId};
use outrigger_proto::{Message, mvccpb};

use super::errors::Problem;
use super::open::Buckets;
use super::{KEYS, LEASES, StoredLease, parse_revision_key};
use crate::exclusions::Exclusions;

/// The name that `--log-level` directives use for this module.
const LOG_TARGET: &str = "outrigger_sidecar::etcd_file::keys";

/// 96 bits of a randomly keyed hash of a key. Among a billion keys, two collide with a probability below 10^-11.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Fingerprint(u32, u32, u32);

impl Fingerprint {
    fn of(key: &[u8], hasher: &RandomState) -> Self {
        let (first, second) = (hasher.hash_one((0_u8, key)), hasher.hash_one((1_u8, key)));
        Self(first as u32, (first >> 32) as u32, second as u32)
    }
}

/// Which versions in the file are the latest of a key that is not deleted.
#[derive(Debug)]
pub(super) struct LiveKeys {
    /// One bit for each version, by its position in the bucket.
    bits: Vec<u64>,
    pub(super) count: usize,
    /// The highest revision in the bucket.
    pub(super) revision: i64,
}

impl LiveKeys {
    /// Needs about 27 bytes for each key while it runs.
    pub(super) fn find(buckets: &Buckets<'_>) -> Result<Self, Problem> {
        Self::at(buckets, i64::MAX)
    }

    /// The versions that were live after the revision `last`.
    fn at(buckets: &Buckets<'_>, last: i64) -> Result<Self, Problem> {
        // Not a hash table: that holds two copies of itself while it grows.
        let mut latest = BTreeMap::<Fingerprint, u32>::new();
        let (hasher, mut versions, mut highest) = (RandomState::new(), 0_u32, 0);
        buckets.each(KEYS, |key, value| {
            let (revision, _, is_deletion) = revision_of(key)?;
            highest = highest.max(revision);
            // `etcdutl snapshot restore --bump-revision` marks its new revision with an empty value.
            if !value.is_empty() && revision <= last {
                let fingerprint = Fingerprint::of(&decode(value)?.key, &hasher);
                if is_deletion {
                    latest.remove(&fingerprint);
                } else {
                    latest.insert(fingerprint, versions);
                }
            }
            versions = versions.checked_add(1).ok_or(Problem::Content("it has over 4 billion versions"))?;
            Ok(())
        })?;
        let mut bits = vec![0; (versions as usize).div_ceil(64)];
        for position in latest.values() {
            if let Some(word) = bits.get_mut(*position as usize / 64) {
                *word |= 1 << (position % 64);
            }
        }
        Ok(Self { bits, count: latest.len(), revision: highest })
    }

    /// Drops the keys that `exclusions` match, and returns their number.
    pub(super) fn exclude(
        &mut self,
        buckets: &Buckets<'_>,
        exclusions: &Exclusions,
    ) -> Result<usize, Problem> {
        let (mut position, mut excluded) = (0_usize, 0);
        let mut unmatched = exclusions.prefixes.clone();
        buckets.each(KEYS, |_, value| {
            let bit = 1 << (position % 64);
            if let Some(word) = self.bits.get_mut(position / 64).filter(|word| **word & bit != 0) {
                let kv = decode(value)?;
                if exclusions.matches(&kv.key, kv.lease) {
                    *word &= !bit;
                    excluded += 1;
                    unmatched.retain(|prefix| !kv.key.starts_with(prefix));
                }
            }
            position += 1;
            Ok(())
        })?;
        for prefix in unmatched {
            tracing::warn!(
                target: LOG_TARGET,
                ?prefix,
                "no key starts with this excluded prefix; a prefix is literal, without wildcards or lists"
            );
        }
        self.count -= excluded;
        Ok(excluded)
    }

    fn has(&self, position: usize) -> bool {
        self.bits.get(position / 64).is_some_and(|word| word & (1 << (position % 64)) != 0)
    }

    /// Passes the live versions and those of the `history` to `take`, in revision order.
    pub(super) fn versions(
        &self,
        buckets: &Buckets<'_>,
        history: Option<&History>,
        mut take: impl FnMut(&Version<'_>, Age) -> Result<(), ImportError>,
    ) -> Result<(), Problem> {
        let mut position = 0_usize;
        buckets.each(KEYS, |key, value| {
            let (revision, sub, is_deletion) = revision_of(key)?;
            let is_live = self.has(position);
            let is_kept = history.is_some_and(|history| {
                history.base.has(position) || history.is_watchable(revision, is_deletion)
            });
            position += 1;
            if is_live || (is_kept && !value.is_empty()) {
                let kv = decode(value)?;
                let mvccpb::KeyValue { create_revision, version, lease, .. } = kv;
                let content = (!is_deletion).then(|| Content {
                    create_revision,
                    version,
                    lease,
                    value: kv.value[..].into(),
                });
                take(
                    &Version { revision, sub, key: &kv.key, content },
                    if is_live { Age::Live } else { Age::Past },
                )?;
            }
            Ok(())
        })
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Age {
    Live,
    Past,
}

/// Which versions clients can still read or watch. A file has more than those while a compaction is unfinished.
#[derive(Debug)]
pub(super) struct History {
    pub(super) compacted: i64,
    base: LiveKeys,
}

impl History {
    pub(super) fn find(buckets: &Buckets<'_>, compacted: i64) -> Result<Self, Problem> {
        Ok(Self { compacted, base: LiveKeys::at(buckets, compacted)? })
    }

    /// The puts of the compacted revision are in `base`.
    const fn is_watchable(&self, revision: i64, is_deletion: bool) -> bool {
        revision > self.compacted || (revision == self.compacted && is_deletion)
    }
}

fn revision_of(key: &[u8]) -> Result<(i64, u32, bool), Problem> {
    parse_revision_key(key).ok_or(Problem::Content("a version has no revision"))
}

fn decode(value: &[u8]) -> Result<mvccpb::KeyValue, Problem> {
    // From a slice, prost would allocate and copy for each field.
    mvccpb::KeyValue::decode(Bytes::copy_from_slice(value))
        .map_err(|_| Problem::Content("a version does not decode"))
}

/// Passes the leases to `take`, and returns their number.
pub(super) fn leases(
    buckets: &Buckets<'_>,
    mut take: impl FnMut(Lease) -> Result<(), ImportError>,
) -> Result<usize, Problem> {
    let mut count = 0;
    buckets.each(LEASES, |_, value| {
        let StoredLease { id, ttl } =
            StoredLease::decode(value).map_err(|_| Problem::Content("a lease does not decode"))?;
        if id == 0 || !(1..=MAX_TTL_SECONDS).contains(&ttl) {
            return Err(Problem::Content("a lease has no id, or no possible time to live"));
        }
        count += 1;
        // As if the first entry of the new cluster had granted it: it has its whole time from there on.
        Ok(take(Lease { id: LeaseId(id), ttl_seconds: ttl, granted_at: Index(1) })?)
    })?;
    Ok(count)
}

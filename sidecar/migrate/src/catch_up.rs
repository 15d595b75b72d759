//! Brings an unfinished copy to etcd's current revision, so that the clients pause only for what has changed since.
//!
//! Each step sets a key to a state that it had in etcd, and the record moves on only at the end. An interrupted run is therefore just repeated.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use outrigger_connect::ConnectError;
use outrigger_core::mvcc::MAX_AMENDED_KEYS;
use outrigger_proto::Message as _;
use outrigger_proto::etcdserverpb::RangeRequest;
use outrigger_proto::migration::Record;
use outrigger_proto::mvccpb::KeyValue;

use super::findings::quoted;
use super::store::{NO_BOUND, PAGE_KEYS, REQUESTS_AT_ONCE, Store, key_after};
use super::target::Target;
use crate::error::MigrateError;

/// With one more key, a batch still fits the smallest request limit.
const BATCH_BYTES: usize = 60 << 10;
/// What the admin service accepts in one message.
const MAX_PAIR_BYTES: usize = (4 << 20) - 1024;

pub(super) struct CatchUp<'a> {
    pub(super) etcd: &'a Store,
    pub(super) copy: &'a Store,
    pub(super) target: &'a Target,
    pub(super) note: fn(&str),
}

/// The changes that are not sent yet. A deleted key has version 0.
#[derive(Default)]
struct Batch {
    first_revision: i64,
    leases: BTreeSet<i64>,
    pairs: BTreeMap<Bytes, KeyValue>,
    bytes: usize,
    sent: usize,
}

/// The value of [`Record::lease_sum`].
pub(super) fn lease_sum(leases: &BTreeSet<i64>) -> i64 {
    leases.iter().fold(0, |sum, id| sum.wrapping_add(*id))
}

impl CatchUp<'_> {
    /// Copies the leases, and the keys too unless revisions are kept. The copy must still be at its first revision.
    pub(super) async fn run(&self, record: &mut Record) -> Result<(), MigrateError> {
        // A lease of a key at `revision` is in one of the two lists, unless its whole life lies between them.
        let mut leases = self.etcd.leases().await?;
        let revision = self.etcd.header().await?.revision;
        leases.extend(self.etcd.leases().await?);
        let keeps_revisions = record.first_revision == record.revision;
        if revision < record.revision || (keeps_revisions && revision > record.revision) {
            // The check that follows names the changes.
            return Ok(());
        }
        // After an interruption the copy is ahead of the record, so the hash would not cover all that it has.
        let had_history = record.history.take_if(|history| history.revision != revision).is_some();
        if record.lease_sum.take().is_some() || had_history {
            self.target.store(record).await?;
        }
        let copied = self.copy.leases().await?;
        let grant = async |id: &i64| {
            let lifetime = self.etcd.lifetime(*id).await?;
            self.copy.grant(*id, lifetime.map_or(1, |lease| lease.granted_seconds)).await
        };
        stream::iter(leases.difference(&copied))
            .map(grant)
            .buffer_unordered(REQUESTS_AT_ONCE)
            .try_collect::<()>()
            .await?;
        let mut batch = Batch { first_revision: record.first_revision, leases, ..Batch::default() };
        if revision > record.revision {
            if !self.follow_events(record.revision, revision, &mut batch).await? {
                (self.note)(
                    "etcd has compacted its changes since the copy, or one is too large, so all keys are compared",
                );
                self.compare_pages(revision, &mut batch).await?;
            }
            self.flush(&mut batch).await?;
            self.check_count(revision).await?;
            (self.note)(&format!("Copied {} changes, up to revision {revision}", batch.sent));
        }
        // Their keys are deleted by now, so this creates no revision.
        let revocations = stream::iter(copied.difference(&batch.leases)).map(|id| self.copy.revoke(*id));
        revocations.buffer_unordered(REQUESTS_AT_ONCE).try_collect::<()>().await?;
        record.revision = revision;
        record.lease_sum = Some(lease_sum(&batch.leases));
        self.target.store(record).await
    }

    /// Returns false if etcd no longer has the events, or one is too large. Its key may have been overwritten since.
    async fn follow_events(&self, after: i64, until: i64, batch: &mut Batch) -> Result<bool, MigrateError> {
        let mut events = self.etcd.events_from(after + 1).await?;
        // An etcd that has compacted exactly this revision may have dropped its deletions without saying so.
        let is_readable = RangeRequest { key: NO_BOUND, revision: after, count_only: true, ..<_>::default() };
        if let Err(MigrateError::Connect(ConnectError::Refused { code: tonic::Code::OutOfRange, .. })) =
            self.etcd.range(is_readable).await
        {
            return Ok(false);
        }
        while let Some(response) = self.etcd.next(&mut events).await?.filter(|response| !response.canceled) {
            let mut reached = 0;
            for kv in response.events.into_iter().filter_map(|event| event.kv) {
                reached = kv.mod_revision;
                if kv.encoded_len() > MAX_PAIR_BYTES {
                    return Ok(false);
                } else if reached <= until {
                    self.push(kv, batch).await?;
                }
            }
            if reached > until || (reached == until && !response.fragment) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Finds the changed keys by their revisions, without reading the values of the others.
    async fn compare_pages(&self, revision: i64, batch: &mut Batch) -> Result<(), MigrateError> {
        self.flush(batch).await?;
        let mut next = Some(NO_BOUND);
        while let Some(key) = next {
            let all = RangeRequest { key, range_end: NO_BOUND, keys_only: true, ..<_>::default() };
            let page = self.etcd.range(RangeRequest { limit: PAGE_KEYS, revision, ..all.clone() }).await?;
            next = page.kvs.last().filter(|_| page.more).map(|last| key_after(&last.key));
            let copied =
                self.copy.range(RangeRequest { range_end: next.clone().unwrap_or(NO_BOUND), ..all }).await?;
            let mut copied = BTreeMap::from_iter(copied.kvs.into_iter().map(|kv| (kv.key, kv.mod_revision)));
            let changed = Vec::from_iter(
                page.kvs.into_iter().filter(|kv| copied.remove(&kv.key) != Some(kv.mod_revision)),
            );
            let mut values =
                stream::iter(changed).map(|kv| self.etcd.get(kv.key, revision)).buffered(REQUESTS_AT_ONCE);
            while let Some(kv) = values.try_next().await? {
                self.push(kv, batch).await?;
            }
            for key in copied.into_keys() {
                self.push(KeyValue { key, ..KeyValue::default() }, batch).await?;
            }
        }
        Ok(())
    }

    async fn push(&self, kv: KeyValue, batch: &mut Batch) -> Result<(), MigrateError> {
        let bytes = kv.encoded_len() + 4;
        if bytes > MAX_PAIR_BYTES {
            return Err(MigrateError::TooLarge(quoted(&kv.key)));
        }
        if batch.bytes + bytes > BATCH_BYTES || batch.pairs.len() == MAX_AMENDED_KEYS {
            self.flush(batch).await?;
        }
        let expected = match kv.version {
            0 => KeyValue { key: kv.key, ..KeyValue::default() },
            // The end of its lease deletes it with a later event.
            _ if !batch.leases.contains(&kv.lease) => KeyValue { lease: 0, ..kv },
            _ => kv,
        };
        batch.bytes += bytes;
        batch.pairs.insert(expected.key.clone(), expected);
        Ok(())
    }

    /// Sends the batch, and reads each key back.
    async fn flush(&self, batch: &mut Batch) -> Result<(), MigrateError> {
        let pairs = std::mem::take(&mut batch.pairs);
        batch.bytes = 0;
        batch.sent += pairs.len();
        if pairs.is_empty() {
            return Ok(());
        }
        self.target.amend(batch.first_revision, pairs.values()).await?;
        let check = async |expected: &KeyValue| {
            if self.copy.get(expected.key.clone(), 0).await? == *expected {
                return Ok(());
            }
            Err(MigrateError::KeyDiffers(quoted(&expected.key)))
        };
        stream::iter(pairs.values()).map(check).buffer_unordered(REQUESTS_AT_ONCE).try_collect().await
    }

    async fn check_count(&self, revision: i64) -> Result<(), MigrateError> {
        let count = |revision| RangeRequest {
            key: NO_BOUND,
            range_end: NO_BOUND,
            count_only: true,
            revision,
            ..<_>::default()
        };
        let (original, copied) =
            tokio::try_join!(self.etcd.range(count(revision)), self.copy.range(count(0)))?;
        if original.count == copied.count {
            return Ok(());
        }
        Err(MigrateError::CountDiffers { revision, original: original.count, copied: copied.count })
    }
}

//! Learns what was written at each revision while a cluster runs, and compacts it behind that: at the end, the old revisions are gone.
//!
//! Most revisions are in the answers that writers got. Of the others, the store itself tells what changed at them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use outrigger_tests::cluster::STEP;
use outrigger_tests::etcd_wire::{Client, KeyValue, RangeRequest, RangeResponse};
use outrigger_tests::history::Revision;
use outrigger_tests::journal::{Change, Journal, Write, shortened};
use outrigger_tests::wait;
use tonic::{Code, Status};

use super::record::Pair;
use super::truth::Truth;

/// The deadline of a call; after it, the next member is asked.
const DEADLINE: Duration = Duration::from_secs(2);
/// The first and the last key.
const ALL: &[u8] = b"\0";

/// What is known of a cluster's history.
#[derive(Debug)]
pub struct Chronicle {
    journal: Journal,
    members: Vec<Client>,
    /// The number of the member that is asked; it changes when that one does not answer.
    asked: AtomicUsize,
    changes: BTreeMap<Revision, Vec<Change>>,
    compactions: BTreeSet<Revision>,
    /// All changes up to this revision are known; a new store has revision 1.
    upto: Revision,
}

impl Chronicle {
    /// Begins with an empty cluster whose only writers share the journal.
    ///
    /// # Errors
    /// Never for addresses of this form.
    pub fn new(endpoints: &[SocketAddr], journal: Journal) -> Result<Self> {
        let connect = |endpoint: &SocketAddr| Client::lazy(*endpoint).context("making a client");
        let members = endpoints.iter().map(connect).collect::<Result<_>>()?;
        let (changes, compactions) = (BTreeMap::new(), BTreeSet::new());
        let asked = AtomicUsize::new(0);
        Ok(Self { journal, members, asked, changes, compactions, upto: Revision(1) })
    }

    /// Learns what was written until now, and compacts what it had learnt before.
    ///
    /// # Errors
    /// When the cluster does not answer in time, or nobody has made a change.
    pub async fn go_on(&mut self) -> Result<()> {
        let known = self.upto;
        self.learn().await?;
        if known > Revision(1) && known < self.upto {
            // First, because the answer may get lost.
            self.compactions.insert(known);
            self.compact(known).await?;
        }
        Ok(())
    }

    /// The whole history, once all writers have finished.
    ///
    /// # Errors
    /// As for [`Chronicle::go_on`], and when what was learnt does not lead to what the store holds.
    pub async fn finish(mut self) -> Result<Truth> {
        self.learn().await?;
        for write in self.journal.writes() {
            let Some(revision) = write.revision else { continue };
            let known = self.changes.get(&revision);
            ensure!(known == Some(&write.changes), "{write:?} was acknowledged, but there is {known:?}");
        }
        let truth = Truth::replayed(&self.changes, self.compactions.clone());
        let found = self.range(RangeRequest { revision: self.upto.0, ..everything() }).await?;
        let found: BTreeMap<String, Pair> =
            found.kvs.iter().map(pair).map(|pair| (pair.key.clone(), pair)).collect();
        for key in found.keys().chain(truth.state().keys()) {
            let (found, known) = (found.get(key), truth.state().get(key));
            ensure!(found == known, "the store ended with {found:?}, the writers' record with {known:?}");
        }
        Ok(truth)
    }

    async fn learn(&mut self) -> Result<()> {
        let newest =
            self.range(RangeRequest { key: Bytes::from_static(ALL), ..RangeRequest::default() }).await?;
        let newest = Revision(newest.header.context("an answer without a header")?.revision);
        // Whoever wrote one of these revisions has called before it was read.
        self.journal.settled().await?;
        let (known, unknown): (Vec<_>, Vec<_>) =
            self.journal.writes().into_iter().partition(|write| write.revision.is_some());
        for Write { changes, revision } in known {
            let Some(revision) = revision.filter(|at| *at > self.upto && *at <= newest) else { continue };
            let other = self.changes.insert(revision, changes);
            ensure!(other.is_none(), "revision {revision} was given to two writes, one with {other:?}");
        }
        for revision in (self.upto.0 + 1..=newest.0).map(Revision) {
            if !self.changes.contains_key(&revision) {
                let changes = self.find(revision, &unknown).await?;
                self.changes.insert(revision, changes);
            }
        }
        self.upto = newest;
        Ok(())
    }

    /// The changes of a revision whose writer got no answer.
    async fn find(&self, revision: Revision, unknown: &[Write]) -> Result<Vec<Change>> {
        let at = |revision: i64| RangeRequest { revision, ..everything() };
        let put = self.range(RangeRequest { min_mod_revision: revision.0, ..at(revision.0) }).await?;
        if let Some(put) = put.kvs.first().map(pair) {
            let is_it = |change: &Change| matches!(change, Change::Put { key, value } if *key == put.key && *value == put.value);
            let write = unknown.iter().find(|write| write.changes.iter().any(is_it));
            return Ok(write.with_context(|| format!("no client wrote {put:?}"))?.changes.clone());
        }
        let mut tried = Vec::new();
        for write in unknown {
            let [Change::Delete { from, end }] = &write.changes[..] else { continue };
            if tried.contains(&from) {
                continue;
            }
            tried.push(from);
            let (key, range_end) = (Bytes::from(from.clone()), Bytes::from(end.clone()));
            let count = async |revision| {
                let (key, range_end) = (key.clone(), range_end.clone());
                self.range(RangeRequest { key, range_end, count_only: true, ..at(revision) }).await
            };
            if count(revision.0).await?.count == 0 && count(revision.0 - 1).await?.count > 0 {
                return Ok(write.changes.clone());
            }
        }
        bail!("nothing that a client did explains revision {revision}")
    }

    async fn compact(&self, at: Revision) -> Result<()> {
        let is_done = |answer: Result<_, Status>| match answer {
            // An earlier attempt has arrived.
            Err(status) if status.code() == Code::OutOfRange => Ok(()),
            answer => answer.map(drop),
        };
        self.ask("a compaction", async |mut member| is_done(member.compact(at.0, DEADLINE).await)).await
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        self.ask("a range", async |mut member| member.range(request.clone(), DEADLINE).await).await
    }

    /// Asks the member that answered last, then the others, until one answers.
    async fn ask<T>(&self, what: &str, call: impl AsyncFn(Client) -> Result<T, Status>) -> Result<T> {
        wait::until_ok(what, STEP, async || {
            let at = self.asked.load(Ordering::Relaxed);
            let member = self.members.iter().cycle().nth(at).cloned();
            let answer = call(member.ok_or_else(|| Status::unavailable("no member"))?).await;
            self.asked.store((at + usize::from(answer.is_err())) % self.members.len(), Ordering::Relaxed);
            answer
        })
        .await
    }
}

fn everything() -> RangeRequest {
    RangeRequest {
        key: Bytes::from_static(ALL),
        range_end: Bytes::from_static(ALL),
        ..RangeRequest::default()
    }
}

fn pair(from: &KeyValue) -> Pair {
    Pair {
        key: String::from_utf8_lossy(&from.key).into_owned(),
        value: shortened(&from.value),
        create_revision: from.create_revision,
        mod_revision: from.mod_revision,
        version: from.version,
        lease: from.lease,
    }
}

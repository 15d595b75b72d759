//! Checks that the healthy members serve writes, reads, leases and watches while a fault lasts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::stream::{self, FuturesUnordered, StreamExt as _};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::{Cluster, ClusterMember, STEP};
use crate::etcd_wire::{Client, PutRequest, WatchCreateRequest, WatchRequest};
use crate::journal::{Change, Journal, shortened};
use crate::wait;

const TTL_SECONDS: i64 = 5;
const RENEW_EVERY: Duration = Duration::from_millis(250);
/// The deadline of one attempt.
const ATTEMPT: Duration = Duration::from_secs(2);

/// Makes every value unique, so that a write without a response can be recognized later.
static NEXT_VALUE: AtomicU64 = AtomicU64::new(0);

/// One client per member, each of which keeps a lease alive until this is dropped.
#[derive(Debug)]
pub struct Availability {
    probes: Vec<Probe>,
    _keepalives: JoinSet<()>,
}

#[derive(Debug)]
struct Probe {
    name: String,
    client: Client,
    /// When the last successful keepalive was sent. The channel closes if the lease expires.
    renewed: watch::Receiver<Instant>,
}

impl Availability {
    /// Grants a lease through each member. Call this before the fault begins.
    ///
    /// # Errors
    /// When a member does not grant a lease in time.
    pub async fn start(cluster: &Cluster) -> Result<Self> {
        let (mut probes, mut keepalives) = (Vec::new(), JoinSet::new());
        for member in &cluster.members {
            probes.push(Probe::start(member, &mut keepalives).await?);
        }
        Ok(Self { probes, _keepalives: keepalives })
    }

    /// Waits until all members but `excused` have served their client, who must still have its lease.
    ///
    /// # Errors
    /// When more than `excused` members fail, with the reason for each.
    pub async fn check(&self, excused: usize, journal: &Journal) -> Result<()> {
        let mut checks: FuturesUnordered<_> = self
            .probes
            .iter()
            .map(|probe| async { probe.check(journal).await.with_context(|| probe.name.clone()) })
            .collect();
        let mut failures = Vec::new();
        while checks.len() + failures.len() > excused {
            let Some(checked) = checks.next().await else { break };
            failures.extend(checked.err().map(|error| format!("{error:#}")));
        }
        ensure!(failures.len() <= excused, "members do not serve: {}", failures.join("; "));
        Ok(())
    }
}

impl Probe {
    async fn start(member: &ClusterMember, keepalives: &mut JoinSet<()>) -> Result<Self> {
        let mut client = member.etcd()?;
        let what = format!("a lease from {}", member.name);
        let lease = wait::until_ok(&what, STEP, async || client.grant(TTL_SECONDS, ATTEMPT).await).await?;
        let (renew, renewed) = watch::channel(Instant::now());
        let mut keeper = client.clone();
        keepalives.spawn(async move {
            loop {
                let sent = Instant::now();
                match keeper.keep_alive(lease, ATTEMPT).await {
                    Ok(0) => return,
                    Ok(_) => drop(renew.send_replace(sent)),
                    Err(_) => {}
                }
                tokio::time::sleep(RENEW_EVERY).await;
            }
        });
        Ok(Self { name: member.name.clone(), client, renewed })
    }

    async fn check(&self, journal: &Journal) -> Result<()> {
        let key = format!("available/{}", self.name);
        let revision = wait::until_ok("a write", STEP, async || self.put(&key, journal).await).await?;
        let written = Instant::now();
        let key = Bytes::from(key);
        let read = async || self.client.clone().get(&key, false, ATTEMPT).await;
        let (pair, _) = wait::until_ok("a linearizable read", STEP, read).await?;
        ensure!(pair.is_some_and(|pair| pair.mod_revision >= revision), "the read misses the write");
        tokio::time::timeout(STEP, self.event_at(key, revision)).await.context("no watch event")??;
        let mut renewed = self.renewed.clone();
        let renewal = tokio::time::timeout(STEP, renewed.wait_for(|sent| *sent >= written)).await;
        renewal.context("no keepalive response")?.context("the lease has expired").map(drop)
    }

    /// One attempt to write; returns the revision.
    async fn put(&self, key: &str, journal: &Journal) -> Result<i64> {
        let value = NEXT_VALUE.fetch_add(1, Ordering::Relaxed).to_string();
        let changes = vec![Change::Put { key: key.to_owned(), value: shortened(value.as_bytes()) }];
        // Recorded first, because the check of an excused member is cancelled in the middle of a write.
        journal.attempts(changes);
        let request = PutRequest { key: key.to_owned().into(), value: value.into(), ..PutRequest::default() };
        let response = self.client.clone().put(request, ATTEMPT).await?;
        Ok(response.header.context("a response without a header")?.revision)
    }

    async fn event_at(&self, key: Bytes, start_revision: i64) -> Result<()> {
        let create = Some(WatchCreateRequest { key, range_end: Bytes::new(), start_revision });
        let requests = stream::iter([WatchRequest { create }]).chain(stream::pending());
        let mut responses = self.client.clone().watch(requests).await?;
        while let Some(response) = responses.message().await? {
            ensure!(!response.canceled, "the watch was canceled: {response:?}");
            if !response.events.is_empty() {
                return Ok(());
            }
        }
        bail!("the watch stream ended")
    }
}

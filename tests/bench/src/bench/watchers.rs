//! Watchers that note when each event came.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use outrigger_tests::etcd_wire::{Client, WatchCreateRequest, WatchRequest, WatchResponse};
use outrigger_tests::wait;
use tokio::task::JoinSet;
use tonic::Streaming;

/// Events that are on their way may take this long.
const DELIVERY: Duration = Duration::from_secs(60);

/// Events of one revision that one watcher got.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    /// The revision that the message's header names.
    pub(super) revision: i64,
    /// When the message was read.
    pub(super) at: Instant,
}

/// Running watchers; dropping them ends their streams.
#[derive(Debug)]
pub(super) struct Watchers {
    events: Arc<AtomicU64>,
    streams: JoinSet<Vec<Arrival>>,
    stop: tokio::sync::watch::Sender<bool>,
}

impl Watchers {
    /// Creates the watchers of each element of `streams` on a stream and a connection of their own, and waits until all are there.
    ///
    /// # Errors
    /// When a watcher is not created.
    pub(super) async fn start(endpoint: SocketAddr, streams: Vec<Vec<WatchCreateRequest>>) -> Result<Self> {
        let (stop, stopped) = tokio::sync::watch::channel(false);
        let mut watchers = Self { events: Arc::default(), streams: JoinSet::new(), stop };
        for creates in streams {
            let count = creates.len();
            let requests = futures::stream::iter(
                creates.into_iter().map(|create| WatchRequest { create: Some(create) }),
            );
            let mut client = Client::lazy(endpoint).context("making a client")?;
            // The stream of requests never ends: with it the watchers would.
            let mut answers = client.watch(requests.chain(futures::stream::pending())).await?;
            let mut created = 0;
            let mut early = 0;
            while created < count {
                let answer = answers.message().await?.context("the stream of watchers ended")?;
                ensure!(!answer.canceled, "a watcher was cancelled");
                created += usize::from(answer.created);
                early += answer.events.len();
            }
            watchers.events.fetch_add(u64::try_from(early)?, Ordering::Relaxed);
            watchers.streams.spawn(read(answers, Arc::clone(&watchers.events), stopped.clone()));
        }
        Ok(watchers)
    }

    /// How many events all watchers together got.
    pub(super) fn events(&self) -> u64 {
        self.events.load(Ordering::Relaxed)
    }

    /// Waits until `count` events came.
    ///
    /// # Errors
    /// When they do not come.
    pub(super) async fn reach(&self, count: u64) -> Result<()> {
        let is_there = async || (self.events() >= count).then_some(());
        wait::until(&format!("{count} events"), DELIVERY, is_there)
            .await
            .with_context(|| format!("{} came", self.events()))
    }

    /// Ends the streams, and returns when each event came.
    ///
    /// # Errors
    /// When a stream's task has failed.
    pub(super) async fn finish(mut self) -> Result<Vec<Arrival>> {
        self.stop.send_replace(true);
        let mut all = Vec::new();
        while let Some(arrivals) = self.streams.join_next().await {
            all.extend(arrivals.context("a stream of watchers")?);
        }
        Ok(all)
    }
}

async fn read(
    mut answers: Streaming<WatchResponse>,
    events: Arc<AtomicU64>,
    mut stopped: tokio::sync::watch::Receiver<bool>,
) -> Vec<Arrival> {
    let mut arrivals = Vec::new();
    loop {
        let answer = tokio::select! {
            biased;
            _ = stopped.changed() => return arrivals,
            answer = answers.message() => answer,
        };
        let Ok(Some(answer)) = answer else { return arrivals };
        let at = Instant::now();
        let revision = answer.header.map_or(0, |header| header.revision);
        events.fetch_add(u64::try_from(answer.events.len()).unwrap_or(0), Ordering::Relaxed);
        arrivals.extend(answer.events.iter().map(|()| Arrival { revision, at }));
    }
}

//! Clients that write several keys in one revision, and delete ranges; `outrigger_tests::workload` has single keys only.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use outrigger_tests::etcd_wire::{
    Client, DeleteRangeRequest, PutRequest, RequestOp, RequestUnion, ResponseUnion, TxnRequest, TxnResponse,
};
use outrigger_tests::history::{Revision, ValueId};
use outrigger_tests::journal::{Change, Journal, Write, shortened};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

const CLIENTS: u32 = 2;
/// The clients' numbers in the journal begin here; those of a workload are smaller.
const FIRST_CLIENT: u32 = 1000;
/// The values' numbers begin here, each client's with a range of its own; those of a workload are smaller.
const FIRST_VALUE: u64 = 1 << 40;
/// Each group of keys is written and deleted together.
const GROUPS: u32 = 4;
const KEYS: [u8; 12] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11];
const DEADLINE: Duration = Duration::from_secs(2);
/// With the size of most values: more events in a few seconds than a member keeps for a stream.
const PAUSE: Duration = Duration::from_millis(20);
const VALUE_BYTES: usize = 2 << 10;
/// Each client begins with so many large values, and again after each thousand calls. Then it deletes them at once: with the pairs before
/// them, these events have more than 2 MiB, so that watchers who agree to it get them in parts.
const LARGE_VALUES: u64 = 36;
const LARGE_VALUE_BYTES: usize = 60 << 10;
const CALLS_BETWEEN: u64 = 1000;

/// The running clients.
#[derive(Debug)]
pub struct Bundles {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<()>,
}

impl Bundles {
    /// Starts the clients, which write through all members.
    ///
    /// # Errors
    /// Never for addresses of this form.
    pub fn start(endpoints: &[SocketAddr], seed: u64, journal: &Journal) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for number in 0..CLIENTS {
            let connect = |endpoint: &SocketAddr| Client::lazy(*endpoint).context("making a client");
            let connections = endpoints.iter().map(connect).collect::<Result<Vec<_>>>()?;
            let client = FIRST_CLIENT + number;
            journal.joined(client);
            let writer = Writer {
                calls: 0,
                large: format!("set/large-{number}"),
                random: StdRng::seed_from_u64(seed ^ u64::from(client)),
                last_value: FIRST_VALUE * u64::from(number + 1),
            };
            tasks.spawn(writer.run(client, connections, journal.clone(), Arc::clone(&stop)));
        }
        Ok(Self { stop, tasks })
    }

    /// Stops the clients after their current calls.
    ///
    /// # Errors
    /// When a client ended early.
    pub async fn finish(mut self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(one) = self.tasks.join_next().await {
            one.context("a client task ended early")?;
        }
        Ok(())
    }
}

struct Writer {
    calls: u64,
    /// What the keys of its large values begin with.
    large: String,
    random: StdRng,
    last_value: u64,
}

impl Writer {
    async fn run(mut self, client: u32, connections: Vec<Client>, journal: Journal, stop: Arc<AtomicBool>) {
        while !stop.load(Ordering::Relaxed) {
            let (request, changes) = self.choose();
            let Some(connection) = connections.choose(&mut self.random) else { break };
            let write = match connection.clone().txn(request, DEADLINE).await {
                Ok(answer) => {
                    let revision = Revision(answer.header.map_or(0, |header| header.revision));
                    let has_put = changes.iter().any(|change| matches!(change, Change::Put { .. }));
                    // A deletion alone writes only if there was something.
                    (has_put || has_deleted(&answer)).then_some(Write { changes, revision: Some(revision) })
                }
                Err(_) => Some(Write { changes, revision: None }),
            };
            journal.returned(client, write);
            tokio::time::sleep(PAUSE).await;
        }
        journal.left(client);
    }

    fn choose(&mut self) -> (TxnRequest, Vec<Change>) {
        let at = self.calls % CALLS_BETWEEN;
        self.calls += 1;
        let (operation, change) = if at < LARGE_VALUES {
            self.put(format!("{}/{at:02}", self.large), LARGE_VALUE_BYTES)
        } else if at == LARGE_VALUES {
            delete(format!("{}/", self.large), format!("{}0", self.large))
        } else {
            let group = self.random.random_range(0..GROUPS);
            if self.random.random_ratio(1, 12) {
                delete(format!("set/{group}/"), format!("set/{group}0"))
            } else {
                return self.bundle(group);
            }
        };
        (TxnRequest { success: vec![operation], ..TxnRequest::default() }, vec![change])
    }

    /// Puts of some keys of a group, often with the deletion of another one.
    fn bundle(&mut self, group: u32) -> (TxnRequest, Vec<Change>) {
        let count = self.random.random_range(1..5);
        let keys: Vec<u8> = KEYS.sample(&mut self.random, count).copied().collect();
        let deletes = count > 1 && self.random.random_bool(0.5);
        let operation = |(at, key)| {
            let key = format!("set/{group}/{key:02}");
            if at == 0 && deletes {
                delete(key.clone(), format!("{key}\0"))
            } else {
                self.put(key, VALUE_BYTES)
            }
        };
        let (success, changes) = keys.into_iter().enumerate().map(operation).unzip();
        (TxnRequest { success, ..TxnRequest::default() }, changes)
    }

    fn put(&mut self, key: String, size_bytes: usize) -> (RequestOp, Change) {
        self.last_value += 1;
        let value = ValueId(self.last_value).to_bytes(size_bytes);
        let change = Change::Put { key: key.clone(), value: shortened(&value) };
        let put = PutRequest { key: Bytes::from(key), value, ..PutRequest::default() };
        (RequestOp { request: Some(RequestUnion::RequestPut(put)) }, change)
    }
}

/// Whether a transaction of one deletion has deleted anything.
fn has_deleted(answer: &TxnResponse) -> bool {
    answer.responses.iter().any(|one| match &one.response {
        Some(ResponseUnion::ResponseDeleteRange(answer)) => answer.deleted > 0,
        Some(
            ResponseUnion::ResponseRange(_) | ResponseUnion::ResponsePut(_) | ResponseUnion::ResponseTxn(_),
        )
        | None => false,
    })
}

/// Deletes the keys from `from` to below `end`.
fn delete(from: String, end: String) -> (RequestOp, Change) {
    let (key, range_end) = (Bytes::from(from.clone()), Bytes::from(end.clone()));
    let request = RequestUnion::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false });
    (RequestOp { request: Some(request) }, Change::Delete { from, end })
}

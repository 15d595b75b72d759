//! A recorded load for proofs of correctness: clients that put, read and compare on few keys, through any member.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tonic::Status;

use crate::etcd_wire::{
    Client, Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyValue, PutRequest, RangeRequest,
    RequestOp, RequestUnion, TargetUnion, TxnRequest, prefix_end,
};
use crate::history::{Call, Clock, KeyId, Operation, Outcome, Recorder, Revision, Stored, ValueId};
use crate::journal::{Change, Journal, Write, shortened};

/// The prefix of all keys of a run.
const PREFIX: &[u8] = b"run/";

/// Keys from here on are written once, so that a lost write cannot hide behind a later one.
const FIRST_UNIQUE_KEY: u32 = 1 << 24;

/// After an error a client pauses this long, so that a dead member is not asked in a tight loop.
const AFTER_ERROR: Duration = Duration::from_millis(5);

/// What the clients do.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The members' addresses; each client starts with a different one, and takes the next one after an error.
    pub endpoints: Vec<SocketAddr>,
    /// How many clients, each with one call in flight.
    pub clients: u32,
    /// How many keys they share.
    pub keys: u32,
    /// Size of a value, in bytes.
    pub value_size_bytes: usize,
    /// A call without an answer after this long has an unknown outcome.
    pub deadline: Duration,
    /// Pause between two calls of a client.
    pub pause: Duration,
    /// Seed of all random choices.
    pub seed: u64,
}

impl Plan {
    /// Eight clients on 16 keys with small values, for much contention; the deadline of a call is 2 s.
    #[must_use]
    pub const fn contended(endpoints: Vec<SocketAddr>, seed: u64) -> Self {
        let deadline = Duration::from_secs(2);
        let pause = Duration::ZERO;
        Self { endpoints, clients: 8, keys: 16, value_size_bytes: 32, deadline, pause, seed }
    }
}

/// How many calls failed, by the second of the run in which they ended and by their error.
#[derive(Clone, Debug, Default)]
pub struct Errors(Arc<Mutex<BTreeMap<(u64, String), u32>>>);

impl Errors {
    fn note(&self, at: Duration, error: &Status) {
        let key = (at.as_secs(), format!("{:?}: {}", error.code(), error.message()));
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_default() += 1;
    }

    /// The number of each error in the seconds that overlap this part of the run.
    #[must_use]
    pub fn between(&self, start: Duration, end: Duration) -> BTreeMap<String, u32> {
        let mut counts = BTreeMap::new();
        for ((second, error), count) in self.0.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            if (start.as_secs()..=end.as_secs()).contains(second) {
                *counts.entry(error.clone()).or_default() += count;
            }
        }
        counts
    }
}

/// The running clients.
#[derive(Debug)]
pub struct Workload {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    errors: Errors,
    tasks: JoinSet<Vec<Operation>>,
}

impl Workload {
    /// Starts the clients.
    ///
    /// # Errors
    /// When the plan names no endpoint.
    pub fn start(plan: &Plan) -> Result<Self> {
        Self::start_with(plan, &Journal::default())
    }

    /// As [`Workload::start`]; what the clients write is in the journal as soon as their calls return.
    ///
    /// # Errors
    /// When the plan names no endpoint.
    pub fn start_with(plan: &Plan, journal: &Journal) -> Result<Self> {
        if plan.endpoints.is_empty() {
            bail!("a workload needs at least one endpoint");
        }
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let (clock, errors) = (Clock::start(), Errors::default());
        let values = Arc::new(AtomicU64::new(1));
        let mut tasks = JoinSet::new();
        for number in 0..plan.clients {
            let mut connections = Vec::new();
            for endpoint in &plan.endpoints {
                connections.push(Client::lazy(*endpoint).context("making a client")?);
            }
            journal.joined(number);
            let client = RecordedClient {
                number,
                journal: journal.clone(),
                connections,
                at: usize::try_from(number).unwrap_or(0),
                random: StdRng::seed_from_u64(plan.seed ^ u64::from(number)),
                recorder: Recorder::new(number, clock),
                values: Arc::clone(&values),
                acknowledged: Arc::clone(&acknowledged),
                clock,
                errors: errors.clone(),
                last_seen: HashMap::new(),
                plan: plan.clone(),
            };
            tasks.spawn(client.run(Arc::clone(&stop)));
        }
        Ok(Self { stop, acknowledged, errors, tasks })
    }

    /// The errors of the clients' calls, including later ones.
    #[must_use]
    pub fn errors(&self) -> Errors {
        self.errors.clone()
    }

    /// Writes that were acknowledged so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Stops the clients after their current calls, and returns the whole history.
    ///
    /// # Errors
    /// When a client ended early.
    pub async fn finish(mut self) -> Result<Vec<Operation>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut history = Vec::new();
        while let Some(one) = self.tasks.join_next().await {
            history.extend(one.context("a client task ended early")?);
        }
        Ok(history)
    }
}

/// Reads all keys of a run linearizably through `client`.
///
/// # Errors
/// The server's refusal, or a value that no client of a workload wrote.
pub async fn final_state(client: &mut Client) -> Result<HashMap<KeyId, Stored>> {
    let request = RangeRequest {
        key: Bytes::from_static(PREFIX),
        range_end: prefix_end(PREFIX),
        ..RangeRequest::default()
    };
    let answer = client.range(request, Duration::from_secs(60)).await.context("reading all keys")?;
    let mut state = HashMap::new();
    for pair in &answer.kvs {
        let key = pair.key.strip_prefix(PREFIX).and_then(|digits| std::str::from_utf8(digits).ok());
        let key = key.and_then(|digits| digits.parse().ok()).map(KeyId);
        let key = key.with_context(|| format!("a key that nobody wrote: {:?}", pair.key))?;
        let found = stored(pair).with_context(|| format!("a value that nobody wrote, at {key:?}"))?;
        state.insert(key, found);
    }
    Ok(state)
}

fn key_bytes(key: KeyId) -> Bytes {
    Bytes::from([PREFIX, format!("{:010}", key.0).as_bytes()].concat())
}

fn stored(pair: &KeyValue) -> Option<Stored> {
    let value = ValueId::from_bytes(&pair.value)?;
    Some(Stored { value, mod_revision: Revision(pair.mod_revision) })
}

struct RecordedClient {
    number: u32,
    journal: Journal,
    connections: Vec<Client>,
    at: usize,
    random: StdRng,
    recorder: Recorder,
    values: Arc<AtomicU64>,
    acknowledged: Arc<AtomicU64>,
    clock: Clock,
    errors: Errors,
    /// The last value that this client saw of each key; compare-and-set calls expect it, so that many of them succeed.
    last_seen: HashMap<KeyId, ValueId>,
    plan: Plan,
}

impl RecordedClient {
    async fn run(mut self, stop: Arc<AtomicBool>) -> Vec<Operation> {
        while !stop.load(Ordering::Relaxed) {
            let (key, call) = self.choose();
            let connections = self.connections.len().max(1);
            let Some(connection) = self.connections.get(self.at % connections) else { break };
            let exchange = async {
                exchange(connection.clone(), key, call, &self.plan).await.unwrap_or_else(|error| {
                    self.errors.note(Duration::from_nanos(self.clock.now()), &error);
                    // No status code proves that a write was not proposed: a member that forwards a proposal may lose the leader's answer.
                    Outcome::Unknown
                })
            };
            let outcome = self.recorder.record(key, call, exchange).await;
            self.journal.returned(self.number, written(key, call, outcome, &self.plan));
            match outcome {
                Outcome::Written { .. } => {
                    self.acknowledged.fetch_add(1, Ordering::Relaxed);
                    self.last_seen.extend(call.writes().map(|value| (key, value)));
                }
                Outcome::Read { stored, .. } => {
                    self.last_seen.extend(stored.map(|stored| (key, stored.value)));
                }
                Outcome::NotEqual { .. } => {}
                Outcome::Unknown | Outcome::Failed => {
                    self.at = self.at.wrapping_add(1);
                    tokio::time::sleep(AFTER_ERROR).await;
                }
            }
            if !self.plan.pause.is_zero() {
                tokio::time::sleep(self.plan.pause).await;
            }
        }
        self.journal.left(self.number);
        self.recorder.into_operations()
    }

    fn choose(&mut self) -> (KeyId, Call) {
        let key = KeyId(self.random.random_range(0..self.plan.keys.max(1)));
        let number = self.values.fetch_add(1, Ordering::Relaxed);
        let new = ValueId(number);
        let is_deleted = key.0 + 1 == self.plan.keys;
        match self.random.random_range(0..10_u8) {
            0 if is_deleted => (key, Call::Delete),
            0..4 => (key, Call::Get),
            4..6 => (key, Call::Put(new)),
            6..8 => (key, Call::CompareAndSet { expected: self.last_seen.get(&key).copied(), new }),
            _ => (KeyId(FIRST_UNIQUE_KEY + u32::try_from(number).unwrap_or(0)), Call::Put(new)),
        }
    }
}

/// What the call has written, or may write.
fn written(key: KeyId, call: Call, outcome: Outcome, plan: &Plan) -> Option<Write> {
    let revision = match outcome {
        Outcome::Written { revision } => Some(revision),
        Outcome::Unknown => None,
        Outcome::NotEqual { .. } | Outcome::Read { .. } | Outcome::Failed => return None,
    };
    let key = String::from_utf8_lossy(&key_bytes(key)).into_owned();
    let change = match call {
        Call::Get => return None,
        Call::Delete => Change::delete(&key),
        Call::Put(value) | Call::CompareAndSet { new: value, .. } => {
            Change::Put { key, value: shortened(&value.to_bytes(plan.value_size_bytes)) }
        }
    };
    Some(Write { changes: vec![change], revision })
}

async fn exchange(mut client: Client, key: KeyId, call: Call, plan: &Plan) -> Result<Outcome, Status> {
    let bytes = key_bytes(key);
    match call {
        Call::Get => {
            let (pair, revision) = client.get(&bytes, false, plan.deadline).await?;
            let revision = Revision(revision);
            match pair.as_ref().map(stored) {
                // A value that no client wrote must not count as an absent key.
                Some(None) => Ok(Outcome::Read { stored: Some(FOREIGN), revision }),
                Some(found @ Some(_)) => Ok(Outcome::Read { stored: found, revision }),
                None => Ok(Outcome::Read { stored: None, revision }),
            }
        }
        Call::Delete => {
            let answer =
                client.delete(DeleteRangeRequest { key: bytes, ..Default::default() }, plan.deadline).await?;
            let revision = Revision(answer.header.map_or(0, |header| header.revision));
            Ok(match answer.deleted {
                0 => Outcome::Read { stored: None, revision },
                _ => Outcome::Written { revision },
            })
        }
        Call::Put(value) => {
            let put = put(bytes, value, plan);
            let header = client.put(put, plan.deadline).await?.header;
            Ok(Outcome::Written { revision: Revision(header.map_or(0, |header| header.revision)) })
        }
        Call::CompareAndSet { expected, new } => {
            let answer = client.txn(compare_and_set(bytes, expected, new, plan), plan.deadline).await?;
            let revision = Revision(answer.header.map_or(0, |header| header.revision));
            Ok(if answer.succeeded { Outcome::Written { revision } } else { Outcome::NotEqual { revision } })
        }
    }
}

/// Stands for bytes that no client wrote; no write has this value, so the checker rejects the read.
const FOREIGN: Stored = Stored { value: ValueId(u64::MAX), mod_revision: Revision(0) };

fn put(key: Bytes, value: ValueId, plan: &Plan) -> PutRequest {
    PutRequest { key, value: value.to_bytes(plan.value_size_bytes), ..PutRequest::default() }
}

fn compare_and_set(key: Bytes, expected: Option<ValueId>, new: ValueId, plan: &Plan) -> TxnRequest {
    let (target, right) = match expected {
        Some(value) => (CompareTarget::Value, TargetUnion::Value(value.to_bytes(plan.value_size_bytes))),
        None => (CompareTarget::Version, TargetUnion::Version(0)),
    };
    let compare = Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key: key.clone(),
        target_union: Some(right),
        ..Compare::default()
    };
    let success = RequestOp { request: Some(RequestUnion::RequestPut(put(key, new, plan))) };
    TxnRequest { compare: vec![compare], success: vec![success], failure: Vec::new() }
}

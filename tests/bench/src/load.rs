//! The load generator: N clients in a closed loop on few connections, against servers of any system.

mod batches;
mod kv_client;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use outrigger_proto::Message as _;
use outrigger_proto::v1::consensus_client::ConsensusClient;
use outrigger_proto::v1::session_result::Status as Outcome;
use outrigger_proto::v1::{ProposeRequest, SessionCommand, SessionResult};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};

pub use self::batches::Batches;
use self::kv_client::KvClient;
use crate::histogram::Histogram;
use outrigger_tests::client_pki::ClientPki;
use outrigger_tests::etcd_wire::{Client, PutRequest, RequestOp, RequestUnion, TxnRequest, lazy_channel};
use outrigger_tests::http1::Connection;
use outrigger_tests::proc_stat::{self, Usage};

/// A request that takes longer is an error.
const REQUEST_DEADLINE: Duration = Duration::from_secs(30);

/// The prefix of all keys.
pub const PREFIX: &str = "bench/";

/// What each client does, again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Put a random key of the key set.
    Put,
    /// The same as JSON over HTTP/1.1, where each client has a connection of its own.
    GatewayPut,
    /// Get a random key of the key set, linearizably.
    Read,
    /// Get a random key of the key set from the server's own state, without asking the leader.
    SerializableRead,
    /// [`Action::Read`] nine times out of ten, else [`Action::Put`].
    Mixed,
    /// [`Action::Put`] through tonic's client, as an application would send it.
    TonicPut,
    /// [`Action::Mixed`] through tonic's client.
    TonicMixed,
    /// Propose a command to the state machine of an application, on the member's port for applications.
    Command,
}

/// How clients reach a server with TLS and authentication.
#[derive(Clone, Debug)]
pub struct Login {
    /// The CA of the server's certificate.
    pub pki: Arc<ClientPki>,
    /// The user's token.
    pub token: AsciiMetadataValue,
}

/// One measurement.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The servers, over which the clients are spread evenly.
    pub endpoints: Vec<SocketAddr>,
    /// For [`run`] over gRPC; `None` is plaintext without a user.
    pub login: Option<Login>,
    /// What to do.
    pub action: Action,
    /// How many clients, each with one request in flight.
    pub clients: u32,
    /// How many clients share one HTTP/2 connection.
    pub clients_per_connection: u32,
    /// Size of the key set.
    pub keys: u32,
    /// Size of a value, in bytes.
    pub value_size_bytes: usize,
    /// The time before the measurement.
    pub warm_up: Duration,
    /// The time of the measurement.
    pub measured: Duration,
}

impl Plan {
    /// As many connections to each server, and none without a client.
    fn connections(&self) -> u32 {
        let servers = u32::try_from(self.endpoints.len()).unwrap_or(1).max(1);
        self.clients.div_ceil(self.clients_per_connection.max(1)).next_multiple_of(servers).min(self.clients)
    }
}

/// What one measurement found.
#[derive(Clone, Debug)]
pub struct Measurement {
    /// Requests that were answered within the measured time.
    pub requests: u64,
    /// Requests that failed in that time.
    pub errors: u64,
    /// How long the measurement really took.
    pub elapsed: Duration,
    /// Latencies of the answered requests.
    pub latencies: Histogram,
    /// HTTP/2 connections used.
    pub connections: u32,
    /// CPU time of the servers, all together.
    pub server_cpu: Duration,
    /// CPU time of this process.
    pub client_cpu: Duration,
    /// CPU time of everyone else on the machine.
    pub other_cpu: Duration,
}

/// CPU meters at one instant.
#[derive(Clone, Copy, Debug)]
pub struct Meters {
    at: Instant,
    servers: Duration,
    client: Duration,
    machine: Duration,
}

impl Meters {
    /// Reads the meters of these servers, this process and the machine.
    ///
    /// # Errors
    /// When a server is gone.
    pub fn read(servers: &[u32]) -> Result<Self> {
        let mut sum = Duration::ZERO;
        for pid in servers {
            sum += Usage::of(*pid)?.cpu;
        }
        Ok(Self {
            servers: sum,
            client: proc_stat::own_cpu()?,
            machine: proc_stat::machine_busy()?,
            at: Instant::now(),
        })
    }

    /// Time since this reading.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.at.elapsed()
    }

    /// Time between two readings, and the CPU times in it: servers, this process, everyone else.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> (Duration, [Duration; 3]) {
        let servers = self.servers.saturating_sub(earlier.servers);
        let client = self.client.saturating_sub(earlier.client);
        let others = self.machine.saturating_sub(earlier.machine).saturating_sub(servers + client);
        (self.at.duration_since(earlier.at), [servers, client, others])
    }
}

const WARMING: u8 = 0;
const MEASURING: u8 = 1;
const ENDING: u8 = 2;

#[derive(Default)]
struct ClientTally {
    errors: u64,
    last_error: Option<Status>,
    latencies: Histogram,
}

/// Runs one measurement; `servers` are the pids whose CPU time counts.
///
/// # Errors
/// When a server ends meanwhile, or not one request was answered.
pub async fn run(plan: &Plan, servers: &[u32]) -> Result<Measurement> {
    let after = async |time: Duration| {
        tokio::time::sleep(time).await;
        anyhow::Ok(())
    };
    run_between(plan, servers, after(plan.warm_up), after(plan.measured)).await
}

/// As [`run`], but warms up while `begin` runs, and then measures while `end` runs.
///
/// # Errors
/// Those of [`run`], `begin` and `end`.
pub async fn run_between(
    plan: &Plan,
    servers: &[u32],
    begin: impl Future<Output = Result<()>>,
    end: impl Future<Output = Result<()>>,
) -> Result<Measurement> {
    let phase = Arc::new(AtomicU8::new(WARMING));
    let mut tasks = JoinSet::new();
    for (number, caller) in (0..).zip(callers(plan)?) {
        tasks.spawn(one_client(caller, plan.clone(), number, Arc::clone(&phase)));
    }
    begin.await?;
    let before = Meters::read(servers)?;
    phase.store(MEASURING, Ordering::Release);
    end.await?;
    phase.store(ENDING, Ordering::Release);
    let after = Meters::read(servers)?;
    let mut tally = ClientTally::default();
    while let Some(one) = tasks.join_next().await {
        let one = one.context("a client task ended early")?;
        tally.errors += one.errors;
        tally.last_error = one.last_error.or(tally.last_error);
        tally.latencies.add(&one.latencies);
    }
    let said = &tally.last_error;
    ensure!(tally.latencies.total() > 0, "not one request was answered by {:?}: {said:?}", plan.endpoints);
    let (elapsed, [server_cpu, client_cpu, other_cpu]) = after.since(&before);
    Ok(Measurement {
        requests: tally.latencies.total(),
        errors: tally.errors,
        elapsed,
        latencies: tally.latencies,
        connections: plan.connections(),
        server_cpu,
        client_cpu,
        other_cpu,
    })
}

/// The plan's clients, which connect on first use.
fn callers(plan: &Plan) -> Result<Vec<Caller>> {
    let mut channels = Vec::new();
    for (_, endpoint) in (0..plan.connections()).zip(plan.endpoints.iter().copied().cycle()) {
        let channel = lazy_channel(endpoint).context("making a channel")?;
        channels.push((endpoint, channel, KvClient::new(endpoint, plan.login.as_ref())?));
    }
    let callers = (0..plan.clients).zip(channels.iter().cycle());
    Ok(callers.map(|(_, (endpoint, channel, etcd))| Caller::new(*endpoint, channel, etcd.clone())).collect())
}

async fn one_client(mut caller: Caller, plan: Plan, number: u64, phase: Arc<AtomicU8>) -> ClientTally {
    let mut random = StdRng::seed_from_u64(number);
    let value = value(plan.value_size_bytes, number);
    let mut tally = ClientTally::default();
    loop {
        let key = key(random.random_range(0..plan.keys.max(1)));
        let measured = phase.load(Ordering::Acquire);
        if measured == ENDING {
            return tally;
        }
        let start = Instant::now();
        let answer = caller.exchange(plan.action, key, &value).await;
        // Only a request that began and ended within the measured time counts.
        if measured != MEASURING || phase.load(Ordering::Acquire) != MEASURING {
            continue;
        }
        match answer {
            Ok(()) => tally.latencies.record(start.elapsed()),
            Err(status) => (tally.errors, tally.last_error) = (tally.errors + 1, Some(status)),
        }
    }
}

/// One client of either API.
#[derive(Debug)]
pub struct Caller {
    endpoint: SocketAddr,
    gateway: Option<Connection>,
    etcd: KvClient,
    tonic: Client,
    application: ConsensusClient<Channel>,
    session: Bytes,
    sequence: u64,
}

impl Caller {
    /// A client that connects on first use.
    ///
    /// # Errors
    /// Never for an address of this form.
    pub fn connect(endpoint: SocketAddr) -> Result<Self> {
        let channel = lazy_channel(endpoint).context("making a channel")?;
        Ok(Self::new(endpoint, &channel, KvClient::new(endpoint, None)?))
    }

    fn new(endpoint: SocketAddr, channel: &Channel, etcd: KvClient) -> Self {
        Self {
            endpoint,
            gateway: None,
            etcd,
            tonic: Client::on(channel.clone()),
            application: ConsensusClient::new(channel.clone()),
            session: Bytes::copy_from_slice(&rand::random::<u128>().to_le_bytes()),
            sequence: 0,
        }
    }

    /// Does this once.
    ///
    /// # Errors
    /// The server's answer.
    pub async fn exchange(&mut self, action: Action, key: Bytes, value: &Bytes) -> Result<(), Status> {
        match action {
            Action::Mixed if rand::random_ratio(9, 10) => self.etcd.get(key, false).await.map(drop),
            Action::Put | Action::Mixed => {
                let request = PutRequest { key, value: value.clone(), ..PutRequest::default() };
                self.etcd.put(&request).await.map(drop)
            }
            Action::TonicMixed if rand::random_ratio(9, 10) => {
                self.tonic.get(&key, false, REQUEST_DEADLINE).await.map(drop)
            }
            Action::TonicPut | Action::TonicMixed => {
                let request = PutRequest { key, value: value.clone(), ..PutRequest::default() };
                self.tonic.put(request, REQUEST_DEADLINE).await.map(drop)
            }
            Action::GatewayPut => {
                let put = tokio::time::timeout(REQUEST_DEADLINE, self.put_json(&key, value)).await;
                put.context("no response").flatten().map_err(|error| Status::unknown(format!("{error:#}")))
            }
            Action::Read => self.etcd.get(key, false).await.map(drop),
            Action::SerializableRead => self.etcd.get(key, true).await.map(drop),
            Action::Command => self.propose(value).await,
        }
    }

    async fn put_json(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        // After an error, the next request reconnects.
        let mut connection = match self.gateway.take() {
            Some(connection) => connection,
            None => Connection::open(self.endpoint).await?,
        };
        let put = format!(r#"{{"key":"{}","value":"{}"}}"#, STANDARD.encode(key), STANDARD.encode(value));
        let head = connection.send("POST /v3/kv/put", Some("Content-Type: application/json"), &put).await?;
        let body = String::from_utf8(connection.body().await?)?;
        ensure!(head.status == 200 && body.contains("revision"), "{} {body}", head.status);
        self.gateway = Some(connection);
        Ok(())
    }

    /// Proposes with a session, as the client libraries do.
    ///
    /// # Errors
    /// The member's answer, or one for a command that is not applied.
    pub async fn propose(&mut self, data: &Bytes) -> Result<(), Status> {
        let answer = self.propose_next(data).await;
        if answer.is_err() {
            // A session whose first command was refused is not known, and takes no second one.
            self.session = Bytes::copy_from_slice(&rand::random::<u128>().to_le_bytes());
            self.sequence = 0;
        }
        answer
    }

    async fn propose_next(&mut self, data: &Bytes) -> Result<(), Status> {
        self.sequence += 1;
        let (session, sequence, data) = (self.session.clone(), self.sequence, data.clone());
        let command =
            SessionCommand { session, sequence, data, ..SessionCommand::default() }.encode_to_vec().into();
        let mut request = Request::new(ProposeRequest { command, ..Default::default() });
        request.set_timeout(REQUEST_DEADLINE);
        let answer = self.application.propose(request).await?.into_inner();
        let result = SessionResult::decode(answer.result);
        let status = result.map_err(|error| Status::internal(error.to_string()))?.status();
        if status == Outcome::Applied { Ok(()) } else { Err(Status::internal(status.as_str_name())) }
    }
}

/// Puts `count` values, the keys `0..keys` in turn, with `clients` clients; every put must be acknowledged.
///
/// # Errors
/// The first put that fails.
pub async fn fill(plan: &Plan, count: u64) -> Result<()> {
    fill_by(plan, count, 1).await
}

/// As [`fill`], each key once, but many in one transaction: for those whom only the keys concern.
///
/// # Errors
/// The first transaction that fails.
pub async fn fill_keys(plan: &Plan) -> Result<()> {
    fill_by(plan, u64::from(plan.keys), 100).await
}

async fn fill_by(plan: &Plan, count: u64, puts_each: u64) -> Result<()> {
    let next = Arc::new(AtomicU64::new(0));
    let mut tasks: JoinSet<Result<(), Status>> = JoinSet::new();
    for (number, caller) in (0..).zip(callers(plan)?) {
        let (mut client, next) = (caller.etcd, Arc::clone(&next));
        let value = value(plan.value_size_bytes, number);
        let keys = u64::from(plan.keys.max(1));
        let put = move |turn: u64| {
            let key = key(u32::try_from(turn % keys).unwrap_or(0));
            PutRequest { key, value: value.clone(), ..PutRequest::default() }
        };
        tasks.spawn(async move {
            loop {
                let first = next.fetch_add(puts_each, Ordering::Relaxed);
                if first >= count {
                    return Ok(());
                }
                if puts_each == 1 {
                    client.put(&put(first)).await?;
                    continue;
                }
                let puts = (first..count.min(first + puts_each)).map(&put);
                let success =
                    puts.map(|put| RequestOp { request: Some(RequestUnion::RequestPut(put)) }).collect();
                client.txn(&TxnRequest { success, ..TxnRequest::default() }).await?;
            }
        });
    }
    while let Some(one) = tasks.join_next().await {
        one.context("a client task ended early")?.context("a put while filling the store")?;
    }
    Ok(())
}

fn key(number: u32) -> Bytes {
    Bytes::from(format!("{PREFIX}{number:010}"))
}

/// Random bytes, different for each client, so that they cannot be compressed.
fn value(size_bytes: usize, seed: u64) -> Bytes {
    let mut random = StdRng::seed_from_u64(!seed);
    (0..size_bytes).map(|_| random.random::<u8>()).collect()
}

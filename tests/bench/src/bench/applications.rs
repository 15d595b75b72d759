//! Starts a cluster with a counter as the state machine beside each member, and measures proposals through its library.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use anyhow::{Context, Result};
use outrigger_client::{Application, LoadError, StateMachine};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::counter_app::connected;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;

use super::overload::{self, Offer, Outcomes};
use super::system::MEMBERS;
use super::{Side, System};
use crate::histogram::Histogram;

/// Notifies its waiters whenever a Rust application begins to save its state.
pub(super) static SAVE_BEGAN: Notify = Notify::const_new();

/// Which client library the applications use.
#[derive(Clone, Copy, Debug)]
pub(super) enum Language {
    Rust,
    Go,
    Python,
}

/// Starts members with these extra flags, and waits until each has its application.
pub(super) async fn with_apps(
    side: &Side,
    folder: &Path,
    language: Language,
    flags: &[String],
) -> Result<(System, Applications)> {
    let mut cluster = Cluster::prepare(&side.program, folder, MEMBERS).await?;
    cluster.has_apps = true;
    cluster.extra_flags.extend_from_slice(flags);
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let apps = match language {
        Language::Rust => Applications::Rust(
            cluster
                .members
                .iter()
                .map(|member| RustApplication::start(member.app()))
                .collect::<Result<_>>()?,
        ),
        Language::Go => Applications::spawn(&cluster, &mut Command::new(binaries::client_in("counter-go")?))?,
        Language::Python => {
            let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
            let mut python = Command::new(binaries::client_in("application-python")?);
            python
                .arg(tests.join("counters/counter.py"))
                .env("PYTHONPATH", tests.join("../sidecar/clients/python"));
            Applications::spawn(&cluster, &mut python)?
        }
    };
    connected(&cluster).await?;
    Ok((System::Outrigger(Box::new(cluster)), apps))
}

/// Clients that each propose one command after the other. The programs in `tests/counters` read it as JSON.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Load {
    pub(super) clients: u32,
    pub(super) command_bytes: usize,
    pub(super) seconds: f64,
}

/// What a load achieved, as those programs and `tests/dragonboat` print it.
#[derive(Debug, Deserialize)]
pub(super) struct Report {
    pub(super) requests: f64,
    pub(super) seconds: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
}

/// Counts the bytes of its commands. One that begins with `size ` makes the state as large as it says, `slow` sleeps, and `busy` computes.
#[derive(Debug, Default)]
pub(super) struct Counter {
    bytes: u64,
    rest: Vec<u8>,
    /// Set in the one replica that computes. The others stand for pods on other nodes, and must not take its CPU.
    pub(super) is_offering: AtomicBool,
}

impl StateMachine for Counter {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        if command == b"slow" {
            std::thread::sleep(overload::COST);
        }
        if command == b"busy" && self.is_offering.load(Ordering::Relaxed) {
            let end = std::time::Instant::now() + overload::COST;
            while std::time::Instant::now() < end {
                std::hint::spin_loop();
            }
        }
        self.bytes += command.len() as u64;
        let size =
            command.strip_prefix(b"size ").and_then(|size| std::str::from_utf8(size).ok()?.parse().ok());
        self.rest.resize(size.unwrap_or(self.rest.len()), 7);
        self.bytes.to_le_bytes().to_vec()
    }

    fn digest(&self) -> Option<Vec<u8>> {
        Some([self.bytes, self.rest.len() as u64].map(u64::to_le_bytes).concat())
    }

    fn save(&self) -> Vec<u8> {
        SAVE_BEGAN.notify_waiters();
        [&self.bytes.to_le_bytes(), self.rest.as_slice()].concat()
    }

    fn load(state: &[u8]) -> Result<Self, LoadError> {
        let (bytes, rest) = state.split_first_chunk().ok_or("fewer than 8 bytes")?;
        Ok(Self { bytes: u64::from_le_bytes(*bytes), rest: rest.to_vec(), ..Self::default() })
    }
}

/// The applications beside all members; they end with this.
#[derive(Debug)]
pub(super) enum Applications {
    Rust(Vec<RustApplication>),
    /// They also exit when their stdin closes.
    Processes(Vec<Child>),
}

impl Applications {
    /// Runs the load in the application of this member. A failed proposal is an error.
    pub(super) async fn measure(&mut self, member: usize, load: Load) -> Result<Report> {
        match self {
            Self::Rust(applications) => {
                let application = applications.get(member).context("no such member")?;
                application.runtime.spawn(propose(Arc::clone(&application.replica), load)).await?
            }
            Self::Processes(children) => ask(children.get_mut(member).context("no such member")?, load).await,
        }
    }

    /// Offers commands at a fixed rate in the application of this member.
    pub(super) async fn offer(&mut self, member: usize, offer: Offer) -> Result<Outcomes> {
        match self {
            Self::Rust(applications) => {
                let application = applications.get(member).context("no such member")?;
                application.runtime.spawn(overload::offer(Arc::clone(&application.replica), offer)).await?
            }
            Self::Processes(children) => {
                ask(children.get_mut(member).context("no such member")?, offer).await
            }
        }
    }

    /// The processes other than this one.
    pub(super) fn pids(&self) -> Vec<u32> {
        match self {
            Self::Rust(_) => Vec::new(),
            Self::Processes(children) => children.iter().filter_map(Child::id).collect(),
        }
    }

    fn spawn(cluster: &Cluster, program: &mut Command) -> Result<Self> {
        program.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let children = cluster
            .members
            .iter()
            .map(|member| program.env("OUTRIGGER_APP", member.app().to_string()).spawn());
        Ok(Self::Processes(children.collect::<Result<_, _>>().context("starting an application")?))
    }
}

pub(super) async fn ask<T: DeserializeOwned>(child: &mut Child, request: impl Serialize) -> Result<T> {
    let (stdin, stdout) = child.stdin.as_mut().zip(child.stdout.as_mut()).context("no pipes")?;
    stdin.write_all(format!("{}\n", serde_json::to_string(&request)?).as_bytes()).await?;
    let line = BufReader::new(stdout).lines().next_line().await?;
    Ok(serde_json::from_str(&line.context("the application has exited")?)?)
}

/// It has a thread of this process to itself, so that the leader's replica does not wait for the others.
#[derive(Debug)]
pub(super) struct RustApplication {
    replica: Arc<Application<Counter>>,
    runtime: Handle,
    /// Dropping it ends the thread.
    _end: oneshot::Sender<()>,
}

impl RustApplication {
    fn start(member: SocketAddr) -> Result<Self> {
        let own = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (runtime, (end, ended)) = (own.handle().clone(), oneshot::channel::<()>());
        std::thread::Builder::new().name("application".to_owned()).spawn(move || own.block_on(ended))?;
        let _entered = runtime.enter();
        let replica = Arc::new(Application::start(&member.to_string())?);
        Ok(Self { replica, runtime: runtime.clone(), _end: end })
    }
}

async fn propose(replica: Arc<Application<Counter>>, load: Load) -> Result<Report> {
    let (begin, mut clients) = (Instant::now(), JoinSet::new());
    for _ in 0..load.clients {
        let (replica, command) = (Arc::clone(&replica), vec![0; load.command_bytes]);
        clients.spawn(async move {
            let mut latencies = Vec::new();
            while begin.elapsed().as_secs_f64() < load.seconds {
                let start = Instant::now();
                replica.propose(&command).await?;
                latencies.push(start.elapsed());
            }
            anyhow::Ok(latencies)
        });
    }
    let clients = clients.join_all().await;
    let (seconds, mut all) = (begin.elapsed().as_secs_f64(), Histogram::default());
    for latencies in clients {
        latencies?.into_iter().for_each(|latency| all.record(latency));
    }
    let [p50_ms, p99_ms] = [500, 990].map(|per_thousand| all.quantile(per_thousand).as_secs_f64() * 1e3);
    Ok(Report { requests: all.total() as f64, seconds, p50_ms, p99_ms })
}

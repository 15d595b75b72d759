//! Paused, slow and many callers of the application port stay within the memory that `limits.md` adds up for it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use outrigger_client::{Application, LoadError, Options, StateMachine};
use outrigger_proto::v1::batching_client::BatchingClient;
use outrigger_proto::{Message as _, v1};
use outrigger_tests::attacks::{WITHIN, peak_bytes, report};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::counter_app::client;
use outrigger_tests::etcd_wire::lazy_channel;
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::codegen::{Service as _, http};

use crate::cgroup::Limited;

const CALLERS: usize = 16;
const APP_LIMIT_MIB: u64 = 8;
/// The smallest member, its state machine, the port's shared buffers, and each connection.
const LIMIT_MIB: u64 = 128 + (7 * APP_LIMIT_MIB + 80) + 128 + 8 * CALLERS as u64;

/// `large` has the largest result.
#[derive(Default)]
struct Machine;

impl StateMachine for Machine {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        vec![7; if command == b"large" { 500 << 10 } else { 1 }]
    }

    fn save(&self) -> Vec<u8> {
        Vec::new()
    }

    fn load(_: &[u8]) -> Result<Self, LoadError> {
        Ok(Self)
    }
}

#[derive(Clone, Copy, Debug)]
enum Caller {
    PausedStream,
    SlowStream,
    UnreadCalls,
    UnfinishedCalls,
    LargeCommands,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_application_port_stays_within_its_sum() -> Result<()> {
    let cgroup = Limited::new(LIMIT_MIB << 20)?;
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 1).await?;
    cluster.has_apps = true;
    cluster.extra_flags.push(format!("--app-limit-bytes={APP_LIMIT_MIB}MiB"));
    cgroup.spawn_member(&mut cluster, 0)?;
    cluster.found_and_form().await?;
    let address = cluster.member(0)?.app();
    let application = Application::<Machine>::start(&address.to_string())?;
    let works = async || application.propose_with(b"small", Options::new().timeout(WITHIN)).await;
    works().await?;
    let all = [
        Caller::PausedStream,
        Caller::SlowStream,
        Caller::UnreadCalls,
        Caller::UnfinishedCalls,
        Caller::LargeCommands,
    ];
    for kinds in all.chunks(1).chain([all.as_slice()]) {
        let started = kinds.iter().cycle().take(CALLERS).map(|kind| kind.start(address));
        let callers = futures::future::try_join_all(started).await;
        let outcome = works().await;
        cgroup.check_no_oom_kill()?;
        drop((callers?, outcome?));
        let peak = peak_bytes(&mut cluster)?.iter().sum::<u64>() >> 20;
        report(&format!("peak RSS after {CALLERS} callers of {kinds:?}: {peak} of {LIMIT_MIB} MiB"))?;
    }
    ensure!(
        cluster.member(0)?.metric("outrigger_app_connections_total").await? == 1,
        "the replica was disconnected"
    );
    Ok(())
}

fn command(data: impl Into<Bytes>) -> Bytes {
    let session = rand::random::<u64>().to_string().into();
    v1::SessionCommand { session, sequence: 1, data: data.into(), begun: 1 << 40, ..Default::default() }
        .encode_to_vec()
        .into()
}

impl Caller {
    /// Asks for 100 MiB or more. Returns once the member has responded, with the tasks that keep the requests open.
    async fn start(self, address: SocketAddr) -> Result<JoinSet<()>> {
        match self {
            Self::PausedStream => batches(address, WITHIN * 10).await,
            Self::SlowStream => batches(address, Duration::from_millis(500)).await,
            Self::UnreadCalls => raw_calls(address, true).await,
            Self::UnfinishedCalls => raw_calls(address, false).await,
            Self::LargeCommands => {
                let (client, command) = (client(address)?, command(vec![7; 1_000_000]));
                let request = v1::ProposeRequest { command, ..Default::default() };
                let calls = (0..100).map(async |_| client.clone().propose(request.clone()).await);
                futures::future::join_all(calls).await;
                Ok(JoinSet::new())
            }
        }
    }
}

async fn batches(address: SocketAddr, pause: Duration) -> Result<JoinSet<()>> {
    let proposal =
        |id| v1::BatchedProposal { id, command: command("large"), shrinks: false, timeout_ms: u32::MAX };
    let batch = v1::ProposalBatch { proposals: (0..1024).map(proposal).collect(), cancelled: Vec::new() };
    let requests = stream::iter([batch]).chain(stream::pending());
    let mut tasks = JoinSet::new();
    // Beside other callers, the member may refuse the stream.
    if let Ok(response) = BatchingClient::new(lazy_channel(address)?).propose(requests).await {
        let mut outcomes = response.into_inner();
        outcomes.by_ref().take(2).count().await;
        tasks.spawn(outcomes.for_each(move |_| tokio::time::sleep(pause)));
    }
    Ok(tasks)
}

/// Unary calls whose responses are never read. An unfinished one announces 1 MB, and sends most of it.
async fn raw_calls(address: SocketAddr, is_finished: bool) -> Result<JoinSet<()>> {
    let (mut channel, mut responses) = (lazy_channel(address)?, Vec::new());
    let most = Bytes::from(vec![7; 900_000]);
    for _ in 0..256 {
        let whole = Bytes::from(
            v1::ProposeRequest { command: command("large"), ..Default::default() }.encode_to_vec(),
        );
        let (length, message) =
            if is_finished { (u32::try_from(whole.len())?, whole) } else { (1_000_000, most.clone()) };
        let parts = stream::iter([[&[0][..], &length.to_be_bytes()].concat().into(), message]);
        let frames = parts
            .chain(stream::pending().take(usize::from(!is_finished)))
            .map(|part| Ok::<_, tonic::Status>(http_body::Frame::data(part)));
        let request =
            http::Request::post("/outrigger.v1.Consensus/Propose").header("content-type", "application/grpc");
        std::future::poll_fn(|context| channel.poll_ready(context)).await?;
        responses.push(channel.call(request.body(Body::new(http_body_util::StreamBody::new(frames)))?));
    }
    let unread = futures::future::join_all(responses).await;
    Ok(JoinSet::from_iter([async move {
        std::future::pending::<()>().await;
        drop((unread, channel));
    }]))
}

//! A full application port closes other connections, not the one with the state machine's `Apply` stream.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, stream};
use outrigger_proto::v1;
use outrigger_proto::v1::apply_response::Kind;
use outrigger_proto::v1::consensus_client::ConsensusClient;
use outrigger_tests::attacks::{PREFACE, allow_many_files, strangers};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::counter_app::{client, connected};
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

/// The connection limit of the application port.
const LIMIT: usize = 64;

type Apply = Streaming<v1::ApplyResponse>;

/// One member, and an `Apply` stream on the oldest connection of its application port.
async fn start(folder: &Path) -> Result<(Cluster, Apply)> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, 1).await?;
    cluster.has_apps = true;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let hello = v1::ApplyRequest { kind: Some(v1::apply_request::Kind::Hello(v1::AppHello::default())) };
    let requests = stream::iter([hello]).chain(stream::pending());
    let mut apply = client(cluster.member(0)?.app())?.apply(requests).await?.into_inner();
    let first = next(&mut apply).await?;
    ensure!(matches!(first, Kind::Welcome(_)), "{first:?}");
    connected(&cluster).await?;
    Ok((cluster, apply))
}

async fn next(apply: &mut Apply) -> Result<Kind> {
    let message = timeout(STEP, apply.message()).await?.context("the Apply stream broke")?;
    message.and_then(|message| message.kind).context("the Apply stream ended")
}

/// Opens connections that each make one request and then stay idle.
async fn idle_clients(member: &ClusterMember, count: usize) -> Result<Vec<ConsensusClient<Channel>>> {
    let mut clients = Vec::new();
    for _ in 0..count {
        let mut client = client(member.app())?;
        timeout(STEP, client.read_index(v1::ReadIndexRequest {})).await??;
        clients.push(client);
    }
    Ok(clients)
}

/// Checks that the port has reached its limit, and that the stream still delivers a command.
async fn assert_survived(cluster: &Cluster, apply: &mut Apply) -> Result<()> {
    let mut proposer = client(cluster.member(0)?.app())?;
    tokio::select! {
        message = next(apply) => {
            let message = message?;
            ensure!(matches!(message, Kind::Commands(_)), "{message:?}");
        }
        // Nothing answers the command, so the proposal ends only if it fails.
        ended = proposer.propose(v1::ProposeRequest { command: "a".into(), ..Default::default() }) => {
            bail!("the proposal ended: {ended:?}");
        }
    }
    let process = cluster.member(0)?.process.as_ref().context("the member is down")?;
    let is_logged = async || process.log().contains("connection limit").then_some(()).context("not logged");
    cluster.seen("a full port", is_logged).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_do_not_evict_the_state_machine() -> Result<()> {
    allow_many_files()?;
    let folder = tempfile::tempdir()?;
    let (cluster, mut apply) = start(folder.path()).await?;
    let _silent = strangers(cluster.member(0)?.app(), PREFACE).await?;
    assert_survived(&cluster, &mut apply).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_of_clients_does_not_evict_the_state_machine() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, mut apply) = start(folder.path()).await?;
    let _clients = idle_clients(cluster.member(0)?, LIMIT * 3).await?;
    assert_survived(&cluster, &mut apply).await
}

//! Produces a saved application state, commands after it, a skipped command, and a save that is still in progress.

use anyhow::{Context, Result, bail, ensure};
use outrigger_proto::Message as _;
use outrigger_proto::v1::{self, apply_request, apply_response};
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::counter_app::client;
use outrigger_tests::releases::application::{ListApp, STAMPED};
use outrigger_tests::wait;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Appends enough items to trigger a save, waits for it, and appends one more.
pub(crate) async fn save(cluster: &Cluster, prefix: &str) -> Result<()> {
    let leader = cluster.member(cluster.leader().await?)?;
    let status = async || leader.status().await?.application.context("no application status");
    let app = ListApp::connect(leader).await?;
    let before = status().await?.last_command;
    app.append(prefix, 4).await?;
    let is_saved = async || {
        let status = status().await?;
        ensure!(status.snapshot_command > before, "{status:?}");
        Ok(())
    };
    cluster.seen("a saved state", is_saved).await?;
    app.append(&format!("after-{prefix}"), 1).await
}

/// Skips one command, after an attempt that is released again, and appends an item that keeps its time and seed.
pub(crate) async fn skip_and_stamp(cluster: &Cluster, prefix: &str) -> Result<()> {
    let leader = cluster.member(cluster.leader().await?)?;
    let number = leader.status().await?.application.context("no application status")?.last_command + 1;
    // If a later version delivered this command, the list would have one more item.
    let command = v1::SessionCommand {
        session: prefix.to_owned().into(),
        sequence: 1,
        data: "skipped".into(),
        ..Default::default()
    };
    let request = v1::ProposeRequest { command: command.encode_to_vec().into(), ..Default::default() };
    let mut replica = Replica::connect(leader).await?;
    // The proposal is refused until the replica has loaded its state, and then waits for a result that never comes.
    let proposal = cluster
        .seen("an accepted proposal", async || Ok(client(leader.app())?.propose(request.clone()).await?));
    tokio::select! {
        ended = proposal => bail!("the proposal ended: {ended:?}"),
        received = async { while replica.apply_before(number).await?.is_some() {} anyhow::Ok(()) } => received?,
    }
    drop(replica);

    let skip = async |keep_hold| {
        let response = leader.admin()?.skip_command(v1::SkipCommandRequest { number, keep_hold }).await?;
        anyhow::Ok(response.into_inner())
    };
    ensure!(!skip(false).await?.skipped && !skip(true).await?.skipped, "no replica has confirmed yet");
    let apps = cluster.members.iter().map(ListApp::start).collect::<Result<Vec<_>>>()?;
    let is_skipped = async || {
        let response = skip(true).await?;
        ensure!(response.skipped, "{response:?}");
        Ok(())
    };
    cluster.seen("the skip", is_skipped).await?;
    drop(apps);
    ListApp::connect(leader).await?.append(&format!("{STAMPED}-{prefix}"), 1).await
}

/// Leaves the first piece of a save in the log.
pub(crate) async fn interrupt_save(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader().await?;
    // A follower's application is asked to save only after the leader's had ten seconds to do so.
    let (follower, leader) =
        (ListApp::connect(cluster.member((leader + 1) % 3)?).await?, cluster.member(leader)?);
    let both = async { tokio::try_join!(follower.append("unsaved", 4), send_first_piece(leader)).map(drop) };
    match tokio::time::timeout(STEP, both).await {
        Ok(result) => result,
        Err(_) => {
            bail!("the leader's replica was not asked to save: {:?}", leader.status().await?.application)
        }
    }
}

async fn send_first_piece(member: &ClusterMember) -> Result<()> {
    let mut replica = Replica::connect(member).await?;
    let save = replica.apply_before(u64::MAX).await?.context("no request to save")?;
    let mut client = client(member.app())?;
    // The member appends a piece once it has `--max-request-bytes` of the state.
    let piece =
        v1::SaveSnapshotRequest { save, data: vec![0; 256 << 10].into(), last: false, total_bytes: 0 };
    let status =
        client.save_snapshot(futures::stream::iter([piece])).await.err().context("the save finished")?;
    ensure!(status.code() == tonic::Code::InvalidArgument, "{status}");
    Ok(())
}

/// A replica without a state, which gives every command an empty result.
struct Replica {
    requests: mpsc::Sender<v1::ApplyRequest>,
    responses: Streaming<v1::ApplyResponse>,
}

impl Replica {
    async fn connect(member: &ClusterMember) -> Result<Self> {
        let connect = async || {
            let (requests, stream) = mpsc::channel(16);
            let hello = apply_request::Kind::Hello(v1::AppHello::default());
            requests.send(v1::ApplyRequest { kind: Some(hello) }).await?;
            let mut responses = client(member.app())?.apply(ReceiverStream::new(stream)).await?.into_inner();
            responses.message().await?.context("no welcome")?;
            anyhow::Ok(Self { requests, responses })
        };
        wait::until_ok("an accepted replica", STEP, connect).await
    }

    /// Responds until it receives the command `number`, or a request to save, whose id it returns.
    async fn apply_before(&mut self, number: u64) -> Result<Option<u64>> {
        loop {
            let response = self.responses.message().await?.and_then(|one| one.kind);
            let numbers: Vec<u64> = match response.context("the stream ended")? {
                apply_response::Kind::TakeSnapshot(take) => return Ok(Some(take.save)),
                apply_response::Kind::Commands(batch) => {
                    batch.commands.iter().map(|one| one.number).collect()
                }
                apply_response::Kind::LoadSnapshot(load) if load.last => vec![load.number],
                apply_response::Kind::LoadSnapshot(_)
                | apply_response::Kind::Welcome(_)
                | apply_response::Kind::Ping(_)
                | apply_response::Kind::TakeDigest(_) => continue,
            };
            if numbers.contains(&number) {
                return Ok(None);
            }
            let answers =
                numbers.into_iter().map(|number| v1::Answer { number, ..Default::default() }).collect();
            let answers = apply_request::Kind::Answers(v1::Answers { answers, ..v1::Answers::default() });
            self.requests.send(v1::ApplyRequest { kind: Some(answers) }).await?;
        }
    }
}

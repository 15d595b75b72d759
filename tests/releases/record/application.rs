//! Produces a saved application state, commands after it, and a save that is still in progress.

use anyhow::{Context, Result, ensure};
use outrigger_proto::v1::{self, apply_request, apply_response};
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::counter_app::client;
use outrigger_tests::releases::application::ListApp;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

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

/// Leaves the first piece of a save in the log.
pub(crate) async fn interrupt_save(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader().await?;
    // A follower's application is asked to save only after the leader's had ten seconds to do so.
    ListApp::connect(cluster.member((leader + 1) % 3)?).await?.append("unsaved", 4).await?;
    tokio::time::timeout(STEP, send_first_piece(cluster.member(leader)?)).await?
}

async fn send_first_piece(member: &ClusterMember) -> Result<()> {
    let mut client = client(member.app())?;
    let (sender, requests) = mpsc::channel(16);
    let request = |kind| v1::ApplyRequest { kind: Some(kind) };
    sender.send(request(apply_request::Kind::Hello(v1::AppHello::default()))).await?;
    let mut responses = client.apply(ReceiverStream::new(requests)).await?.into_inner();
    let save = loop {
        let numbers: Vec<u64> =
            match responses.message().await?.and_then(|one| one.kind).context("the stream ended")? {
                apply_response::Kind::TakeSnapshot(take) => break take.save,
                apply_response::Kind::Commands(batch) => {
                    batch.commands.iter().map(|one| one.number).collect()
                }
                apply_response::Kind::LoadSnapshot(load) if load.last => vec![load.number],
                apply_response::Kind::LoadSnapshot(_)
                | apply_response::Kind::Welcome(_)
                | apply_response::Kind::TakeDigest(_) => continue,
            };
        let answers = numbers.into_iter().map(|number| v1::Answer { number, ..Default::default() }).collect();
        sender
            .send(request(apply_request::Kind::Answers(v1::Answers { answers, ..v1::Answers::default() })))
            .await?;
    };
    // The member appends a piece once it has `--max-request-bytes` of the state.
    let piece =
        v1::SaveSnapshotRequest { save, data: vec![0; 256 << 10].into(), last: false, total_bytes: 0 };
    let status =
        client.save_snapshot(futures::stream::iter([piece])).await.err().context("the save finished")?;
    ensure!(status.code() == tonic::Code::InvalidArgument, "{status}");
    Ok(())
}

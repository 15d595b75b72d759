//! An application saves its state, so that the commands before it are dropped, and another one begins with it.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use outrigger_proto::v1;
use outrigger_proto::v1::apply_response::Kind;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::counter_app::{Counted, CounterApp, client, connected};
use outrigger_tests::{binaries, wait};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::application::taken;

/// A cluster whose applications have little space, so that they have to save their states.
async fn with_little_space(folder: &Path, members: u8) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, members).await?;
    cluster.has_apps = true;
    cluster.extra_flags.push("--app-limit-bytes=1MiB".to_owned());
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_commands_than_there_is_space_for_are_taken_because_the_state_is_saved() -> Result<()> {
    // Each costs 136 bytes: together 1.5 MiB.
    const COMMANDS: u64 = 12_000;
    let folder = tempfile::tempdir()?;
    let cluster = with_little_space(folder.path(), 3).await?;
    let mut apps: Vec<_> =
        cluster.members.iter().map(|member| CounterApp::start(member.app(), Counted::default())).collect();
    connected(&cluster).await?;
    let caller = client(cluster.member(1)?.app())?;
    for first in (0..COMMANDS).step_by(500) {
        let calls =
            (first..first + 500).map(|number| taken(&caller, Bytes::copy_from_slice(&number.to_le_bytes())));
        futures::future::try_join_all(calls).await?;
    }
    // One that begins anew gets the saved state, and the commands after it.
    apps.remove(0).kill().await;
    apps.insert(0, CounterApp::start(cluster.member(0)?.app(), Counted::default()));
    for app in &apps {
        let has_all = async || (app.counted().position.0 == COMMANDS).then_some(());
        wait::until("an application that has every command", STEP, has_all).await?;
        ensure!(app.counted().sum == COMMANDS * (COMMANDS - 1) / 2, "{}", app.counted().sum);
    }
    ensure!(apps[0].counted().loads == 1, "it got {} states", apps[0].counted().loads);
    Ok(())
}

/// Connects with an empty state; returns what to answer through, and the stream behind its welcome.
async fn connect(
    member: SocketAddr,
) -> Result<(mpsc::Sender<v1::ApplyRequest>, Streaming<v1::ApplyResponse>)> {
    let hello = v1::ApplyRequest { kind: Some(v1::apply_request::Kind::Hello(v1::AppHello::default())) };
    let open = async || {
        let (asked, stream) = mpsc::channel(16);
        asked.send(hello.clone()).await?;
        let stream = ReceiverStream::new(stream);
        let mut given = client(member)?.apply(stream).await?.into_inner();
        ensure!(matches!(kind(&mut given).await?, Kind::Welcome(_)));
        Ok((asked, given))
    };
    // The place of the stream before it may not be free yet.
    wait::until_ok("a stream for an application", STEP, open).await
}

async fn kind(given: &mut Streaming<v1::ApplyResponse>) -> Result<Kind> {
    let next = tokio::time::timeout(STEP, given.message()).await??;
    next.and_then(|message| message.kind).context("the stream ended")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_application_that_hangs_holds_up_its_own_callers_only() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = with_little_space(folder.path(), 3).await?;
    let leader = cluster.leader().await?;
    let (hung, well) = (cluster.member(leader)?.app(), cluster.member((leader + 1) % 3)?.app());
    let (asked, mut given) = connect(hung).await?;
    let _app = CounterApp::start(well, Counted::default());
    let (mut reader, caller) = (client(hung)?, client(well)?);
    let add = async |number: u64| taken(&caller, Bytes::copy_from_slice(&number.to_le_bytes())).await;
    let mut last = add(1).await?.number;
    let read = tokio::spawn(async move { reader.read_index(v1::ReadIndexRequest {}).await });
    for number in 2..=100 {
        last = add(number).await?.number;
    }
    ensure!(!read.is_finished(), "a read passed an application that has answered nothing");
    let mut answers = Vec::new();
    while (answers.len() as u64) < last {
        let Kind::Commands(v1::Commands { commands }) = kind(&mut given).await? else { continue };
        answers.extend(
            commands.iter().map(|command| v1::Answer { number: command.number, ..v1::Answer::default() }),
        );
    }
    asked
        .send(v1::ApplyRequest {
            kind: Some(v1::apply_request::Kind::Answers(v1::Answers { answers, ..v1::Answers::default() })),
        })
        .await?;
    ensure!(tokio::time::timeout(STEP, read).await???.into_inner().number >= 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_comes_back_as_it_was_saved_and_only_if_it_was_whole() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = with_little_space(folder.path(), 1).await?;
    let member = cluster.member(0)?.app();
    let caller = client(member)?;
    let (asked, mut given) = connect(member).await?;
    let answer = async {
        let Kind::Commands(commands) = kind(&mut given).await? else { bail!("no command came") };
        ensure!(commands.commands.len() == 1);
        let answers = vec![v1::Answer { number: 1, ..v1::Answer::default() }];
        let answers = v1::apply_request::Kind::Answers(v1::Answers { answers, ..v1::Answers::default() });
        Ok(asked.send(v1::ApplyRequest { kind: Some(answers) }).await?)
    };
    tokio::try_join!(taken(&caller, Bytes::from(vec![7; 100_000])), answer)?;

    let state: Bytes =
        (0..1_000_000_u32).map(|place| place.to_le_bytes()[0] ^ place.to_le_bytes()[1]).collect();
    let half =
        |save, last| v1::SaveSnapshotRequest { save, data: state.slice(..500_000), last, total_bytes: 0 };
    let rest = v1::SaveSnapshotRequest { save: 0, data: state.slice(500_000..), last: true, total_bytes: 0 };
    let send = async |messages: Vec<v1::SaveSnapshotRequest>| {
        client(member)?.save_snapshot(futures::stream::iter(messages)).await.map_err(anyhow::Error::from)
    };
    let Kind::TakeSnapshot(v1::TakeSnapshot { save }) = kind(&mut given).await? else {
        bail!("no state is asked for")
    };
    let refusals = [(1, "no state is due under the number"), (0, "the stream ended without `last`")];
    for (wrong_by, expected) in refusals {
        let refused = send(vec![half(save + wrong_by, false)]).await.err().context("it is taken")?;
        ensure!(format!("{refused:?}").contains(expected), "{refused:?}");
    }
    let Kind::TakeSnapshot(v1::TakeSnapshot { save }) = kind(&mut given).await? else {
        bail!("no state is asked for")
    };
    let saved = send(vec![half(save, false), rest]).await?.into_inner();
    ensure!(saved.total_bytes == state.len() as u64);
    drop((asked, given));

    let (_asked, mut given) = connect(member).await?;
    let mut loaded = Vec::new();
    loop {
        let Kind::LoadSnapshot(piece) = kind(&mut given).await? else { bail!("no state came") };
        ensure!(piece.number == 1);
        loaded.extend_from_slice(&piece.data);
        if piece.last {
            break;
        }
    }
    ensure!(loaded == state, "{} bytes came back, or others", loaded.len());
    Ok(())
}

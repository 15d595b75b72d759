//! What feature level 2 adds to an application's commands: a time and a seed, and a reserve for shrinking the state.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use outrigger_proto::v1;
use outrigger_proto::v1::apply_response::Kind;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::counter_app::{client, connected};
use outrigger_tests::process::Process;
use outrigger_tests::{binaries, wait};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::application::taken;
use super::snapshot::said;

const LIMIT_BYTES: usize = 1 << 20;

/// A replica that records its commands. Its state is empty until the command `grow`, and over the limit from then until a command that starts with `clear`.
struct Recorder {
    commands: Arc<Mutex<Vec<v1::Command>>>,
    task: JoinHandle<()>,
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn locked(commands: &Mutex<Vec<v1::Command>>) -> MutexGuard<'_, Vec<v1::Command>> {
    commands.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Recorder {
    /// It starts empty on each connection.
    fn start(member: SocketAddr) -> Self {
        let commands = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&commands);
        let task = tokio::spawn(async move {
            loop {
                // The member may not serve yet.
                drop(record(member, &recorded).await);
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        Self { commands, task }
    }

    /// Waits for this many commands, and returns them without their terms, which a restore changes.
    async fn commands(&self, count: usize) -> Result<Vec<v1::Command>> {
        let has_all = async || Some(locked(&self.commands).clone()).filter(|all| all.len() == count);
        let commands = wait::until("a replica with every command", STEP, has_all).await?;
        Ok(commands.into_iter().map(|command| v1::Command { term: 0, ..command }).collect())
    }
}

async fn record(member: SocketAddr, recorded: &Mutex<Vec<v1::Command>>) -> Result<()> {
    let request = |kind| v1::ApplyRequest { kind: Some(kind) };
    let (requests, stream) = mpsc::channel(16);
    requests.send(request(v1::apply_request::Kind::Hello(v1::AppHello::default()))).await?;
    let mut client = client(member)?;
    let mut given = client.apply(ReceiverStream::new(stream)).await?.into_inner();
    locked(recorded).clear();
    let mut state_bytes = 0;
    while let Some(message) = given.message().await? {
        if let Some(Kind::TakeSnapshot(v1::TakeSnapshot { save })) = message.kind {
            let data = vec![0; state_bytes].into();
            let state = v1::SaveSnapshotRequest { save, data, last: true, total_bytes: state_bytes as u64 };
            // It is refused while the state is over the limit.
            drop(client.save_snapshot(futures::stream::iter([state])).await);
        } else if let Some(Kind::Commands(v1::Commands { commands })) = message.kind {
            let mut answers = v1::Answers::default();
            for command in commands {
                if command.data == "grow" {
                    state_bytes = LIMIT_BYTES + 1;
                } else if command.data.starts_with(b"clear") {
                    state_bytes = 0;
                }
                answers.answers.push(v1::Answer { number: command.number, ..v1::Answer::default() });
                locked(recorded).push(command);
            }
            requests.send(request(v1::apply_request::Kind::Answers(answers))).await?;
        }
    }
    Ok(())
}

async fn prepare(folder: &Path, members: u8) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, members).await?;
    cluster.has_apps = true;
    cluster.extra_flags.push(format!("--app-limit-bytes={LIMIT_BYTES}"));
    Ok(cluster)
}

fn recorders(cluster: &Cluster) -> Vec<Recorder> {
    cluster.members.iter().map(|member| Recorder::start(member.app())).collect()
}

fn now_millis() -> Result<u64> {
    Ok(UNIX_EPOCH.elapsed()?.as_millis().try_into()?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn times_and_seeds_are_the_same_on_every_member_and_after_a_restart_and_a_restore() -> Result<()> {
    const COMMANDS: usize = 30;
    let folder = tempfile::tempdir()?;
    let began = now_millis()?;
    let mut cluster = prepare(folder.path(), 3).await?;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let replicas = recorders(&cluster);
    connected(&cluster).await?;
    for member in cluster.members.iter().cycle().take(COMMANDS) {
        taken(&client(member.app())?, "add".into()).await?;
    }
    let first = replicas[0].commands(COMMANDS).await?;
    let times: Vec<_> = first.iter().map(|command| command.time_millis).collect();
    ensure!(times.is_sorted() && began <= times[0] && times[COMMANDS - 1] <= now_millis()?, "{times:?}");
    let seeds: std::collections::BTreeSet<_> = first.iter().map(|command| command.seed).collect();
    ensure!(seeds.len() == COMMANDS && !seeds.contains(&0), "{seeds:?}");
    for replica in replicas {
        assert_eq!(replica.commands(COMMANDS).await?, first);
    }

    cluster.kill_all()?;
    cluster.spawn_all()?;
    for replica in recorders(&cluster) {
        assert_eq!(replica.commands(COMMANDS).await?, first, "after a restart");
    }

    let data = cluster.member(cluster.leader().await?)?.data.display().to_string();
    cluster.kill_all()?;
    let file = folder.path().join("backup.db").display().to_string();
    said(&binaries::outrigger()?, &["snapshot", "export", &data, &file])?;
    let other = tempfile::tempdir()?;
    let mut restored = prepare(other.path(), 3).await?;
    let founder = restored.spec(0, 3)?.argument("--found").flag("--restore-from", &file);
    restored.member_mut(0)?.process = Some(Process::spawn(founder)?);
    // These two get the commands through a Raft snapshot.
    restored.spawn(1)?;
    restored.spawn(2)?;
    for replica in recorders(&restored) {
        assert_eq!(replica.commands(COMMANDS).await?, first, "after a restore");
    }
    Ok(())
}

async fn propose(member: SocketAddr, command: &Bytes, shrinks: bool) -> Result<Result<(), Status>> {
    let request = v1::ProposeRequest { command: command.clone(), shrinks, ..Default::default() };
    Ok(client(member)?.propose(request).await.map(drop))
}

/// Takes the state over its limit, and fills the log to its last byte.
async fn outgrow(cluster: &Cluster) -> Result<()> {
    let member = cluster.member(0)?;
    let caller = client(member.app())?;
    taken(&caller, "grow".into()).await?;
    let free = async || {
        let application = member.status().await?.application.context("no application status")?;
        anyhow::Ok(usize::try_from(application.limit_bytes - application.commands_bytes)?)
    };
    taken(&caller, vec![0; free().await? - 128].into()).await?;
    ensure!(free().await? == 0, "the log is not full");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_over_its_limit_can_be_shrunk_with_and_without_the_flag() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = prepare(folder.path(), 1).await?;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let _replicas = recorders(&cluster);
    connected(&cluster).await?;
    let member = cluster.member(0)?.app();
    let large_clear = Bytes::from("clear".repeat(1_000));
    for (clear, shrinks) in [(large_clear.clone(), true), ("clear".into(), false)] {
        outgrow(&cluster).await?;
        let refused =
            propose(member, &large_clear, false).await?.err().context("a full log took a command")?;
        assert_eq!(refused.code(), Code::ResourceExhausted);
        for remedy in ["spec.application.limit", "`shrinks`", "4096 bytes is accepted every 5 s"] {
            ensure!(refused.message().contains(remedy), "{refused}");
        }
        propose(member, &clear, shrinks).await??;
        // It is accepted only once the state is saved.
        taken(&client(member)?, vec![0; 5_000].into()).await?;
    }
    Ok(())
}

//! An application's own state machine, fed by `outrigger.v1.Consensus`: whoever dies, every command is applied once, in one order, by all.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use outrigger_client::{Application, LoadError, StateMachine};
use outrigger_proto::v1;
use outrigger_proto::v1::consensus_client::ConsensusClient;
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::counter_app::{Counted, CounterApp, client, connected};
use outrigger_tests::wait;
use tonic::Code;
use tonic::transport::Channel;

/// What callers know of the commands that they proposed.
#[derive(Debug, Default)]
struct Told {
    /// By the command: its number and the sum after it.
    answered: BTreeMap<u64, (u64, u64)>,
    /// Certainly not applied.
    refused: Vec<u64>,
    /// Certainly applied, without a result.
    lost: Vec<u64>,
}

/// Proposes different numbers at one member, one after the other, until it is told to stop.
async fn propose(
    member: std::net::SocketAddr,
    next: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
) -> Result<Told> {
    let (mut client, mut told) = (client(member)?, Told::default());
    while !is_over.load(Ordering::Relaxed) {
        let number = next.fetch_add(1, Ordering::Relaxed);
        let command = number.to_le_bytes().to_vec().into();
        let mut request = tonic::Request::new(v1::ProposeRequest { command, ..Default::default() });
        request.set_timeout(Duration::from_secs(5));
        match client.propose(request).await {
            Ok(answer) => {
                let answer = answer.into_inner();
                let sum = u64::from_le_bytes(answer.result.as_ref().try_into()?);
                told.answered.insert(number, (answer.number, sum));
            }
            Err(status) => {
                match status.metadata().get("outrigger-outcome").map(|outcome| outcome.as_bytes()) {
                    Some(b"not-proposed") => told.refused.push(number),
                    Some(b"applied") => told.lost.push(number),
                    // Unknown, or the connection broke.
                    Some(_) | None => {}
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    }
    Ok(told)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_is_applied_once_and_in_one_order_whoever_dies() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 3).await?;
    cluster.has_apps = true;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let address = |cluster: &Cluster, place: usize| cluster.member(place).map(|member| member.app());
    let mut apps = Vec::new();
    for place in 0..3 {
        apps.push(CounterApp::start(address(&cluster, place)?, Counted::default()));
    }
    connected(&cluster).await?;
    let (next, is_over) = (Arc::new(AtomicU64::new(1)), Arc::new(AtomicBool::new(false)));
    let callers: Vec<_> = (0..12)
        .map(|caller| {
            let member = address(&cluster, caller % 3)?;
            Ok(tokio::spawn(propose(member, Arc::clone(&next), Arc::clone(&is_over))))
        })
        .collect::<Result<_>>()?;
    let grown = async |app: &CounterApp, by: u64| {
        let from = app.counted().position.0;
        let probe = async || (app.counted().position.0 >= from + by).then_some(());
        wait::until("more commands that are applied", STEP, probe).await
    };
    grown(&apps[0], 100).await?;
    // One that keeps nothing, and one that goes on where it was.
    apps.remove(0).kill().await;
    apps.insert(0, CounterApp::start(address(&cluster, 0)?, Counted::default()));
    let kept = apps.remove(1).kill().await;
    apps.insert(1, CounterApp::start(address(&cluster, 1)?, kept));
    grown(&apps[2], 100).await?;
    let leader = cluster.leader().await?;
    cluster.kill(leader)?;
    grown(&apps[(leader + 1) % 3], 100).await?;
    cluster.spawn(leader)?;
    grown(&apps[leader], 100).await?;
    is_over.store(true, Ordering::Relaxed);
    let mut told = Told::default();
    for caller in callers {
        let one = caller.await??;
        told.answered.extend(one.answered);
        told.refused.extend(one.refused);
        told.lost.extend(one.lost);
    }
    connected(&cluster).await?;
    let [first, others @ ..] = &apps[..] else { unreachable!("three were started") };
    let first = first.counted();
    ensure!(
        others.iter().all(|app| app.counted().commands == first.commands),
        "the applications have different states"
    );
    judge(&first, &told)
}

/// Compares what callers were told with what was applied.
fn judge(applied: &Counted, told: &Told) -> Result<()> {
    let (mut sum, mut places) = (0, BTreeMap::new());
    for (place, command) in (1..).zip(&applied.commands) {
        sum += command;
        ensure!(places.insert(*command, (place, sum)).is_none(), "{command} was applied twice");
    }
    ensure!(told.answered.len() > 100, "only {} commands were answered", told.answered.len());
    for (command, answer) in &told.answered {
        ensure!(places.get(command) == Some(answer), "{command}: {answer:?}, not {:?}", places.get(command));
    }
    ensure!(told.lost.iter().all(|command| places.contains_key(command)), "a command was not applied");
    let refused = told.refused.iter().find(|command| places.contains_key(command));
    ensure!(refused.is_none(), "{refused:?} was applied although it was refused");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_application_is_told_what_it_does_wrong() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 1).await?;
    cluster.has_apps = true;
    cluster.extra_flags = vec!["--app-limit-bytes=1MiB".to_owned()];
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let member = cluster.member(0)?.app();
    let mut caller = client(member)?;
    let mut propose = async |bytes: usize| {
        let command = vec![0; bytes].into();
        let refused = caller.propose(v1::ProposeRequest { command, ..Default::default() }).await.err();
        refused.context("the command was taken").map(|status| (status.code(), status.message().to_owned()))
    };
    let (code, text) = propose(8).await?;
    ensure!(code == Code::Unavailable && text.contains("no application is connected"), "{text}");
    let (code, text) = propose(0).await?;
    ensure!(code == Code::InvalidArgument && text.contains("1 to 1048576"), "{text}");
    let refused = async |position| {
        let hello = v1::AppHello { position, ..v1::AppHello::default() };
        let first = v1::ApplyRequest { kind: Some(v1::apply_request::Kind::Hello(hello)) };
        let mut stream = client(member)?.apply(futures::stream::iter([first])).await?.into_inner();
        stream.message().await.err().context("the application was taken")
    };
    let status = refused(7).await?;
    ensure!(status.message().contains("start it with an empty state"), "{status}");
    let _app = CounterApp::start(member, Counted::default());
    connected(&cluster).await?;
    let status = refused(0).await?;
    ensure!(status.message().contains("another application is connected"), "{status}");
    // The limit is 1 MiB, and a command costs 128 bytes more than it has: this one never fits.
    let before = cluster.member(0)?.status().await?.last_index;
    for _ in 0..20 {
        let (code, text) = propose(1 << 20).await?;
        ensure!([Code::ResourceExhausted, Code::Unavailable].contains(&code), "{code:?} {text}");
    }
    let grown = cluster.member(0)?.status().await?.last_index - before;
    ensure!(grown < 20, "refused commands are in the log: it has {grown} entries more");
    Ok(())
}

/// Three members, each with an application that is connected.
async fn with_applications(folder: &Path) -> Result<(Cluster, Vec<CounterApp>)> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, 3).await?;
    cluster.has_apps = true;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let apps =
        cluster.members.iter().map(|member| CounterApp::start(member.app(), Counted::default())).collect();
    connected(&cluster).await?;
    Ok((cluster, apps))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_just_started_knows_which_commands_are_old() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut cluster, apps) = with_applications(folder.path()).await?;
    let caller = client(cluster.member(0)?.app())?;
    let mut last = 0;
    for number in 1..=20_u64 {
        last = taken(&caller, Bytes::copy_from_slice(&number.to_le_bytes())).await?.number;
    }
    for app in apps {
        app.kill().await;
    }
    for place in 0..3 {
        cluster.kill(place)?;
    }
    // Alone it cannot know whether the last ones were acknowledged.
    cluster.spawn(0)?;
    wait::until_ok("a member that has started", STEP, async || cluster.member(0)?.status().await).await?;
    let member = cluster.member(0)?.app();
    let first = v1::ApplyRequest { kind: Some(v1::apply_request::Kind::Hello(v1::AppHello::default())) };
    let welcome = async || {
        let mut given = client(member)?.apply(futures::stream::iter([first.clone()])).await?.into_inner();
        match given.message().await?.and_then(|message| message.kind) {
            Some(v1::apply_response::Kind::Welcome(welcome)) => anyhow::Ok(welcome),
            other => anyhow::bail!("{other:?}"),
        }
    };
    let others = async {
        cluster.spawn(1)?;
        cluster.spawn(2)
    };
    let welcome = wait::until_ok("a welcome", STEP, welcome);
    let (welcome, ()) = tokio::try_join!(welcome, others)?;
    ensure!(welcome.replay_up_to >= last, "{} commands count as old, and {last} are", welcome.replay_up_to);
    Ok(())
}

/// Proposes once the leader has set the limit of the commands, and none is just being elected.
pub(super) async fn taken(caller: &ConsensusClient<Channel>, command: Bytes) -> Result<v1::ProposeResponse> {
    let once = async || {
        caller.clone().propose(v1::ProposeRequest { command: command.clone(), ..Default::default() }).await
    };
    Ok(wait::until_ok("a command that is taken", STEP, once).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_application_goes_on_with_the_member_that_comes_back_in_the_same_process() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, apps) = with_applications(folder.path()).await?;
    let caller = client(cluster.member(0)?.app())?;
    let propose = async |number: u64| taken(&caller, Bytes::copy_from_slice(&number.to_le_bytes())).await;
    propose(1).await?;
    let before = cluster.member(2)?.status().await?.member_id;
    cluster.admit(1).await?;
    propose(2).await?;
    cluster.admit(3).await?;
    ensure!(cluster.member(2)?.status().await?.member_id != before, "it was never removed");
    propose(3).await?;
    for app in apps {
        let has_all = async || (app.counted().commands == [1, 2, 3]).then_some(());
        wait::until("an application that has every command", STEP, has_all).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_application_may_send_every_answer_before_it_reads_on() -> Result<()> {
    const COMMANDS: usize = 1_000;
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 1).await?;
    cluster.has_apps = true;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let member = cluster.member(0)?.app();
    let first = tokio::spawn(echo(member, COMMANDS));
    connected(&cluster).await?;
    let (caller, command) = (client(member)?, Bytes::from(vec![7; 4096]));
    taken(&caller, command.clone()).await?;
    let callers = (1..COMMANDS).map(|_| taken(&caller, command.clone()));
    for answer in futures::future::join_all(callers).await {
        ensure!(answer?.result == command);
    }
    first.await??;
    // All of them at once: their answers are more than the buffers on the way take.
    tokio::time::timeout(STEP, echo(member, COMMANDS)).await.context("both wait for the other to read")?
}

/// Answers the first `count` commands with themselves, each in a message of its own, and reads nothing more before it has.
async fn echo(member: std::net::SocketAddr, count: usize) -> Result<()> {
    let (asked, stream) = tokio::sync::mpsc::channel(1);
    let request = |kind| v1::ApplyRequest { kind: Some(kind) };
    asked.send(request(v1::apply_request::Kind::Hello(v1::AppHello::default()))).await?;
    let stream = futures::stream::unfold(stream, async |mut stream| Some((stream.recv().await?, stream)));
    let mut given = client(member)?.apply(Box::pin(stream)).await?.into_inner();
    let mut answered = 0;
    while answered < count {
        let message = given.message().await?.context("the stream ended")?;
        let Some(v1::apply_response::Kind::Commands(commands)) = message.kind else { continue };
        for v1::Command { number, data: result, .. } in commands.commands {
            let answers = vec![v1::Answer { number, result, key_reused: false }];
            asked
                .send(request(v1::apply_request::Kind::Answers(v1::Answers {
                    answers,
                    ..v1::Answers::default()
                })))
                .await?;
            answered += 1;
        }
    }
    // The stream ends once the member has taken all of them.
    drop(asked);
    while given.message().await?.is_some() {}
    Ok(())
}

#[derive(Debug, Default)]
struct Stateless;

impl StateMachine for Stateless {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        if command == b"large" { vec![7; 3 << 20] } else { command.to_vec() }
    }
    fn save(&self) -> Vec<u8> {
        Vec::new()
    }
    fn load(_: &[u8]) -> Result<Self, LoadError> {
        Ok(Self)
    }
}

/// One member, with the Rust library beside it.
async fn with_stateless(folder: &Path) -> Result<(Cluster, Application<Stateless>)> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, 1).await?;
    cluster.has_apps = true;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let application = Application::<Stateless>::start(&cluster.member(0)?.app().to_string())?;
    Ok((cluster, application))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_that_nobody_reads_any_more_ends() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (_cluster, application) = with_stateless(folder.path()).await?;
    // More than one connection may have at once.
    let watches = async {
        for _ in 0..1_100 {
            application.watch().recv().await.context("who leads")?;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(STEP, watches).await??;
    ensure!(application.propose(b"one").await? == "one");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_names_no_leader_once_the_local_member_is_gone() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, application) = with_stateless(folder.path()).await?;
    let mut watch = application.watch();
    let mut next = async || tokio::time::timeout(STEP, watch.recv()).await?.context("the watch ended");
    let mut before = next().await?;
    while before.leader_id == 0 {
        before = next().await?;
    }
    drop(cluster);
    let after = next().await?;
    ensure!(after == v1::WatchResponse { leader_id: 0, ..before }, "{after:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_that_is_too_large_is_lost_and_the_stream_goes_on() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut cluster, application) = with_stateless(folder.path()).await?;
    let outcome = application.propose(b"large").await;
    ensure!(matches!(outcome, Err(outrigger_client::Error::ResultLost)), "{outcome:?}");
    ensure!(application.propose(b"one").await? == "one");
    let streams = cluster.member_mut(0)?.process()?.log().matches("an application is connected").count();
    ensure!(streams == 1, "it has connected {streams} times");
    Ok(())
}

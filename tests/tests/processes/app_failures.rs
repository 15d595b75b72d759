//! Errors of a state machine are named until it works again, and `outrigger app save` reports how a save ends.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use outrigger_proto::v1;
use outrigger_proto::v1::application_status::State;
use outrigger_proto::v1::apply_response::Kind;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_tests::cluster::STEP;
use outrigger_tests::local_runner::LocalRunner;
use outrigger_tests::{binaries, wait};
use tonic::Status;

use super::manual_replica::{Replica, fails, has_all, prints, start, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_save_or_load_is_named_until_it_works() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut cluster, mut replicas) = start(folder.path(), 1, 0).await?;
    let (mut replica, admin) = (replicas.remove(0), cluster.member(0)?.peer());
    let proposal = replica.propose("add");
    replica.apply().await?;
    proposal.await??;

    let named = "save failed: disk\\u{1b}[2J\\non fire";
    let parts = [named];
    tokio::try_join!(fails(admin, &["save"], &parts), replica.save(Err("disk\x1b[2J\non fire")))?;
    until(&cluster, 0, |status| status.state() == State::NotSaved && status.message == named).await?;
    ensure!(cluster.member_mut(0)?.process()?.log().contains("the application's save failed: disk"));
    tokio::try_join!(prints(admin, &["save"], &["saved 5 bytes at command 1"]), replica.save(Ok("state")))?;
    until(&cluster, 0, |status| status.state() == State::Live && status.failure.is_empty()).await?;
    tokio::try_join!(prints(admin, &["save"], &["were not stored"]), replica.save(Ok("other")))?;

    drop(replica);
    until(&cluster, 0, |status| status.state() == State::Absent).await?;
    fails(admin, &["save"], &["no application is connected"]).await?;
    let mut broken = Replica::empty(cluster.member(0)?.app()).await?;
    broken.report(Operation::Load, 1, "not JSON").await?;
    drop(broken);
    let status = until(&cluster, 0, |status| status.state() == State::Crashing).await?;
    ensure!(
        status.failure == "load failed on the state saved at command 1: not JSON" && status.next == 0,
        "{status:?}"
    );
    let mut fixed = Replica::empty(cluster.member(0)?.app()).await?;
    let Kind::LoadSnapshot(state) = fixed.next().await? else { bail!("no state") };
    ensure!(state.data == "state");
    let answers = vec![v1::Answer { number: 1, ..Default::default() }];
    fixed.send(v1::Answers { answers, sessions_begun: None }).await?;
    until(&cluster, 0, |status| status.state() == State::Live && status.message.is_empty()).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_state_machine_is_named_and_its_proposals_get_the_replicas_session_fields() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut cluster, _) = start(folder.path(), 1, 0).await?;
    until(&cluster, 0, |status| status.state() == State::Absent).await?;
    let address = cluster.member(0)?.app();
    let hello = |instance: &str, machine: &str| v1::AppHello {
        instance: instance.into(),
        machine: machine.into(),
        ..Default::default()
    };
    let mut replica = Replica::connect(address, hello("web/1", "Zähler")).await?;
    for _ in 0..3 {
        let refused =
            Replica::connect_once(address, hello("web/2", "Other")).await.err().context("two replicas")?;
        let refused = refused.downcast::<Status>()?;
        let machine = refused.metadata().get_bin("outrigger-machine-bin").context("no trailer")?;
        ensure!(machine.to_bytes().is_ok_and(|machine| machine == "Zähler"), "{refused:?}");
    }
    until(&cluster, 0, |status| status.message.contains("a second state machine (web/2)")).await?;
    let log = cluster.member_mut(0)?.process()?.log();
    ensure!(log.matches("a second state machine is refused").count() == 1, "{log}");

    replica.send(v1::Answers { answers: Vec::new(), sessions_begun: Some(41) }).await?;
    for (sent, expected, key_reused) in [(None, 41, true), (Some(42), 42, false)] {
        let proposal = replica.propose("add");
        let answers =
            vec![v1::Answer { number: replica.command().await?.number, key_reused, ..Default::default() }];
        replica.send(v1::Answers { answers, sessions_begun: sent }).await?;
        let response = proposal.await??;
        ensure!(
            (response.sessions_begun, response.key_reused) == (Some(expected), key_reused),
            "{response:?}"
        );
    }
    Ok(())
}

/// Waits until `outrigger-local status` has the condition with all of `parts`; without parts, until it does not have it.
async fn condition(runner: &LocalRunner, kind: &str, parts: &[&str]) -> Result<()> {
    wait::until_ok(kind, STEP, async || {
        let status = runner.verb("status", &[]).await?;
        let line = status.lines().find(|line| line.starts_with(kind));
        ensure!(line.map_or(parts.is_empty(), |line| !parts.is_empty() && has_all(line, parts)), "{status}");
        Ok(())
    })
    .await
}

/// The members of `outrigger-local` use peer TLS, so this also covers the certificates of a skip.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outrigger_local_names_an_exit_saves_early_and_skips() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/counter/counter.yaml");
    let runner = LocalRunner::start_with(&manifest, folder.path(), &["--app", "no-such-program"])?;
    wait::until_ok("ready members without an application", STEP, async || {
        let status = runner.view().await?.status;
        ensure!((status.phase.as_str(), status.ready_replicas) == ("Degraded", 3), "{status:?}");
        Ok(())
    })
    .await?;
    condition(&runner, "AppNotReady", &["exit status: 127", "no-such-program", "counter-0-app.log"]).await?;

    let mut replicas = Vec::new();
    for endpoint in runner.endpoints(3) {
        replicas.push(Replica::empty(SocketAddr::new(endpoint.ip(), 2382)).await?);
    }
    let leader = runner.settled(3).await?.status.members.iter().position(|member| member.role == "Leader");
    replicas.swap(0, leader.context("no leader")?);
    condition(&runner, "AppNotReady", &[]).await?;
    for _ in 0..3 {
        let proposal = replicas[0].propose("add");
        for replica in &mut replicas {
            replica.apply().await?;
        }
        proposal.await??;
    }
    replicas[0].save(Err("disk on fire")).await?;
    condition(&runner, "StateMachineNotReady", &["StateNotSaved", "save failed: disk on fire"]).await?;
    replicas[0].save(Ok("state")).await?;
    condition(&runner, "StateMachineNotReady", &[]).await?;

    let _proposal = replicas[0].propose("poison");
    for mut replica in replicas {
        // Its turn to save may have come meanwhile.
        while !matches!(replica.next().await?, Kind::Commands(_)) {}
        replica.report(Operation::Apply, 4, "poisoned").await?;
    }
    let remedy = "`outrigger-local exec counter -- outrigger app skip 4`";
    condition(&runner, "StateMachineNotReady", &["apply failed on command 4: poisoned", remedy]).await?;
    let outrigger = binaries::outrigger()?;
    let skipped =
        runner.verb("exec", &["--", outrigger.to_str().context("a path")?, "app", "skip", "4"]).await?;
    ensure!(skipped == "command 4 is skipped\n", "{skipped}");
    runner.stop().await
}

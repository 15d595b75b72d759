//! `outrigger app show` and `skip`: a command is skipped only if every member can prove that its replica has not applied it.

use anyhow::{Context, Result, ensure};
use outrigger_proto::v1::application_status::State;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_proto::{Message as _, v1};
use outrigger_tests::cluster::{Cluster, STEP};
use tokio::time::timeout;
use tonic::Code;

use super::auth::session;
use super::manual_replica::{
    Proposal, Replica, disconnected, fails, has_all, is_not_proposed, prints, start, until,
};

const POISON: &[u8] = b"poison\xff";

/// All replicas apply command 1, and receive command 2 without answering it.
async fn poison(replicas: &mut [Replica]) -> Result<(Proposal, v1::Command)> {
    let first = replicas.first().context("no replica")?.propose("good");
    for replica in &mut *replicas {
        replica.apply().await?;
    }
    first.await??;
    let wrapped = v1::SessionCommand {
        session: "order-7".into(),
        sequence: 1,
        data: POISON.into(),
        ..Default::default()
    };
    let proposal = replicas.first().context("no replica")?.propose(wrapped.encode_to_vec());
    let mut received = None;
    for replica in replicas {
        received = Some(replica.command().await?);
    }
    Ok((proposal, received.context("no replica")?))
}

/// The line of a refusal about one member.
fn line(cluster: &Cluster, place: usize, reason: &str) -> Result<String> {
    Ok(format!("{}: {reason}", cluster.member(place)?.name))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crashing_command_is_shown_and_skipped_once_voters_and_learners_confirm() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut cluster, mut replicas) = start(folder.path(), 3, 1).await?;
    let admin = cluster.member(0)?.peer();
    let (proposal, _) = poison(&mut replicas).await?;
    // Replica 0 reports its crash, 1 dies silently, 2 hangs, and the learner's member is down.
    replicas[0].report(Operation::Apply, 2, "bad byte").await?;
    let hung = replicas.remove(2);
    drop(replicas);
    cluster.kill(3)?;
    let status = disconnected(&cluster, 0).await?;
    let parts = ["apply failed on command 2: bad byte", "`outrigger app show 2`", "`outrigger app skip 2`"];
    ensure!(status.state() == State::Crashing && status.next == 2, "{status:?}");
    ensure!(has_all(&status.message, &parts), "{status:?}");
    disconnected(&cluster, 1).await?;

    let file = folder.path().join("command");
    let show = ["show", "--file", file.to_str().context("a path")?];
    prints(admin, &show, &["command:  2", "order-7, sequence 1", "poison\\xff"]).await?;
    ensure!(std::fs::read(&file)? == POISON);
    fails(admin, &["show", "3"], &["no command 3", "1 to 2"]).await?;
    fails(admin, &["skip", "3"], &["no command with this number"]).await?;
    fails(admin, &["skip", "1"], &[&line(&cluster, 0, "its replica has applied")?]).await?;

    let once = ["skip", "2", "--wait", "0s"];
    let silent = line(&cluster, 1, "its replica disconnected")?;
    let applying = line(&cluster, 2, "its replica may still be applying")?;
    let refusal =
        fails(admin, &once, &[&silent, &applying, &line(&cluster, 3, "the member cannot be asked")?]).await?;
    ensure!(!refusal.contains(&line(&cluster, 0, "")?), "a reported crash confirms: {refusal}");
    cluster.spawn(3)?;
    cluster.serving().await?;
    fails(admin, &once, &[&line(&cluster, 3, "no replica has connected")?]).await?;
    for place in 1..4 {
        until(&cluster, place, |status| !status.message.contains("is held")).await?;
    }

    // The replicas restart one after the other while the skip waits, and none gets the command again.
    drop(hung);
    let restarts = async {
        let mut restarted = Vec::new();
        for place in 1..4 {
            until(&cluster, place, |status| status.message.contains("command 2 is held")).await?;
            restarted.push(Replica::empty(cluster.member(place)?.app()).await?);
        }
        anyhow::Ok(restarted)
    };
    let ((), mut restarted) =
        tokio::try_join!(prints(admin, &["skip", "2"], &["command 2 is skipped"]), restarts)?;
    until(&cluster, 0, |status| status.state() == State::Absent && status.failure.is_empty()).await?;
    restarted.push(Replica::empty(cluster.member(0)?.app()).await?);
    for replica in &mut restarted {
        replays_without_poison(replica).await?;
    }
    let refused = timeout(STEP, proposal).await??.err().context("the skipped proposal succeeded")?;
    ensure!(refused.code() == Code::InvalidArgument && is_not_proposed(&refused), "{refused}");
    prints(admin, &once, &["command 2 is skipped"]).await?;
    prints(admin, &["show", "2"], &["2 (skipped)"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_arbiter_has_no_replica_and_blocks_no_skip_whether_it_runs_or_not() -> Result<()> {
    for is_down in [false, true] {
        let folder = tempfile::tempdir()?;
        let (mut cluster, mut replicas) = start(folder.path(), 3, 0).await?;
        replicas.pop();
        cluster.kill(2)?;
        cluster.members[2].is_arbiter = true;
        cluster.spawn(2)?;
        cluster.serving().await?;
        ensure!(tokio::net::TcpStream::connect(cluster.member(2)?.app()).await.is_err());
        prints(cluster.member(2)?.peer(), &["version"], &["0"]).await?;
        let _proposal = poison(&mut replicas).await?;
        for replica in &mut replicas {
            replica.report(Operation::Apply, 2, "bad byte").await?;
        }
        drop(replicas);
        if is_down {
            cluster.kill(2)?;
        }
        prints(cluster.member(cluster.leader().await?)?.peer(), &["skip", "2"], &["command 2 is skipped"])
            .await?;
    }
    Ok(())
}

async fn replays_without_poison(replica: &mut Replica) -> Result<()> {
    let mut given = Vec::new();
    while given.len() < 2 {
        let v1::apply_response::Kind::Commands(batch) = replica.next().await? else { continue };
        let answers =
            batch.commands.iter().map(|one| v1::Answer { number: one.number, ..Default::default() });
        replica.send(v1::Answers { answers: answers.collect(), sessions_begun: None }).await?;
        given.extend(batch.commands.into_iter().map(|one| (one.skipped, one.data)));
    }
    ensure!(given == [(false, "good".into()), (true, "".into())], "{given:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_durable_replica_that_applied_the_command_stops_the_skip_although_its_member_forgot() -> Result<()>
{
    let folder = tempfile::tempdir()?;
    let (mut cluster, mut replicas) = start(folder.path(), 3, 0).await?;
    let (_proposal, command) = poison(&mut replicas).await?;
    let (admin, cluster_id) = (cluster.member(0)?.peer(), replicas[0].cluster_id);
    for replica in &mut replicas[..2] {
        replica.report(Operation::Apply, 2, "bad byte").await?;
    }
    // Replica 2 writes the command to its disk, and its pod dies before the answer.
    drop(replicas);
    cluster.kill(2)?;
    cluster.spawn(2)?;
    cluster.serving().await?;
    fails(admin, &["skip", "2", "--wait", "0s"], &[&line(&cluster, 2, "no replica has connected")?]).await?;

    let hello = v1::AppHello { cluster_id, position: 2, position_term: command.term, ..Default::default() };
    let restart = async {
        until(&cluster, 2, |status| status.message.contains("is held")).await?;
        Replica::connect(cluster.member(2)?.app(), hello).await
    };
    let applied = line(&cluster, 2, "its replica has applied the command")?;
    let parts = [applied.as_str(), "deploy a version"];
    let (_, mut durable) = tokio::try_join!(fails(admin, &["skip", "2"], &parts), restart)?;
    let status = cluster.status(0).await?.application.context("no application")?;
    ensure!(!status.message.contains("is held"), "the refusal releases the hold: {status:?}");

    let holder = cluster.member(2)?.peer();
    tokio::try_join!(prints(holder, &["save"], &["at command 2"]), durable.save(Ok("state")))?;
    drop(durable);
    cluster.kill(2)?;
    cluster.serving().await?;
    fails(admin, &["skip", "2"], &["applied the command and saved it"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_skip_skips_nothing_and_delivery_resumes() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (mut cluster, mut replicas) = start(folder.path(), 3, 0).await?;
    let (_proposal, command) = poison(&mut replicas).await?;
    drop(replicas);
    prints(cluster.member(0)?.peer(), &["skip", "2", "--keep-hold"], &["waiting for"]).await?;
    cluster.kill(0)?;
    let mut fixed = Replica::empty(cluster.member(1)?.app()).await?;
    ensure!(fixed.apply().await?.number == 1);
    until(&cluster, 1, |status| status.position == 1 && status.message.contains("is held")).await?;
    ensure!(fixed.apply().await? == command);
    until(&cluster, 1, |status| status.state() == State::Live && status.message.is_empty()).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_not_shown_to_an_anonymous_caller_while_authentication_is_enabled() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (cluster, mut replicas) = start(folder.path(), 1, 0).await?;
    let _proposal = poison(&mut replicas).await?;
    let member = cluster.member(0)?;
    prints(member.peer(), &["show", "1", "-o", "json"], &[r#""data": "good""#]).await?;
    session::add_users(member.client()).await?;
    session::enable(&cluster).await?;
    fails(member.peer(), &["show", "1"], &["authentication is enabled"]).await.map(drop)
}

//! Permanent learners serve every kind of request, through failovers and the loss of their volumes.

use std::path::Path;

use anyhow::{Result, ensure};
use bytes::Bytes;
use outrigger_proto::v1::TransferRequest;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::counter_app::{self, Counted, CounterApp};
use outrigger_tests::nemesis::progress;
use outrigger_tests::releases::SMALL_WAL_FLAGS;
use outrigger_tests::workload::{Plan, Workload};
use outrigger_tests::{binaries, http1, verdict, wait};

use super::application::taken;
use super::auth::session::{self, Session};

/// The voters come first in `members`.
pub(crate) async fn start(folder: &Path, voters: u8, learners: u8) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, voters).await?;
    cluster.has_apps = true;
    let flags = SMALL_WAL_FLAGS.into_iter().chain(["--bcrypt-cost=4"]);
    cluster.extra_flags.extend(flags.map(str::to_owned));
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    cluster.add_learners(learners).await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_learners_are_linearizable_through_a_failover_and_a_wiped_learner() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(folder.path(), 3, 2).await?;
    let load = Workload::start(&Plan::contended(cluster.endpoints().split_off(3), 37))?;
    progress(&load, "through learners").await?;

    let leader = cluster.leader().await?;
    cluster.kill(leader)?;
    progress(&load, "after the leader was killed").await?;
    cluster.spawn(leader)?;

    let wiped = cluster.status(4).await?;
    cluster.kill(4)?;
    cluster.wipe(4)?;
    cluster.spawn(4)?;
    cluster.has_learners(3..5).await?;
    cluster.until(4, "its old id removed", |status| status.tombstones.contains(&wiped.member_id)).await?;
    progress(&load, "with a replaced learner").await?;
    verdict::demand(&load.finish().await?, &mut cluster.member(4)?.etcd()?).await?;

    let to_name = cluster.member(3)?.name.clone();
    let transfer = async || {
        let request = TransferRequest { cluster_id: wiped.cluster_id, to: 0, to_name: to_name.clone() };
        let outcome = cluster.member(3)?.admin()?.transfer(request).await;
        let is_refused = outcome.as_ref().is_err_and(|it| it.message().contains("a learner never leads"));
        ensure!(is_refused, "{outcome:?}");
        Ok(())
    };
    cluster.seen("a refused transfer", transfer).await?;
    cluster.admit(3).await?;
    cluster.has_learners(3..3).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_serves_probes_watches_leases_and_tokens() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path(), 1, 2).await?;
    let (first, second) = (cluster.member(1)?.client(), cluster.member(2)?.client());
    cluster.all_ready().await?;
    assert_eq!(http1::get(first, "/readyz").await?, "ok\n");

    session::add_users(first).await?;
    session::enable(&cluster).await?;
    let token = session::sign_in(first, "app").await?;
    let (writer, watcher) = (Session::new(first, Some(&token))?, Session::new(second, Some(&token))?);
    let mut watch = watcher.open("Watch/Watch", r#"create_request {key: "app/k"}"#).await?;
    watch.expect(&["created: true"]).await?;
    writer.ok("Lease/LeaseGrant", "ID: 7 TTL: 3").await?;
    writer.ok("KV/Put", r#"key: "app/k" value: "leased" lease: 7"#).await?;
    watcher.open("Lease/LeaseKeepAlive", "ID: 7").await?.expect(&["TTL: 3"]).await?;
    watch.expect(&["leased"]).await?;
    watch.expect(&["DELETE"]).await?;
    writer.open("KV/Put", r#"key: "other""#).await?.expect(&["permission denied"]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_application_of_a_learner_proposes_and_applies_commands() -> Result<()> {
    const COMMANDS: u64 = 40;
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path(), 1, 2).await?;
    let apps = [0, 1, 2].map(|place| CounterApp::start(cluster.members[place].app(), Counted::default()));
    counter_app::connected(&cluster).await?;
    let caller = counter_app::client(cluster.member(2)?.app())?;
    for number in 0..COMMANDS {
        taken(&caller, Bytes::copy_from_slice(&number.to_le_bytes())).await?;
    }
    for app in &apps {
        let has_all = async || (app.counted().position.0 == COMMANDS).then_some(());
        wait::until("an application that has every command", STEP, has_all).await?;
        assert_eq!(app.counted().sum, COMMANDS * (COMMANDS - 1) / 2);
    }
    Ok(())
}

//! Members whose WAL or applier hangs, through the fail points of the test build.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use outrigger_tests::availability::Availability;
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::journal::Journal;

async fn start(folder: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::with_test_hooks()?, folder, 3).await?;
    for place in 0..3 {
        let spec = cluster.spec(place, 3)?;
        cluster.member_mut(place)?.spawn_with_fail_points(spec)?;
    }
    cluster.found_and_form().await?;
    cluster.all_ready().await?;
    Ok(cluster)
}

async fn the_leader_hangs(fail_point: &str, component: &str, reason: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path()).await?;
    let (clients, journal) = (Availability::start(&cluster).await?, Journal::default());
    let hung = cluster.leader().await?;
    cluster.member(hung)?.set_fail_points(fail_point).await?;

    clients.check(1, &journal).await?;
    ensure!(cluster.leader().await? != hung, "the stalled member still leads");
    let page = cluster.member(hung)?.reports_a_stall(component).await?;
    ensure!(page.contains(reason), "{page}");
    cluster.put((hung + 1) % 3, "during", "1").await?;

    cluster.member(hung)?.set_fail_points("").await?;
    cluster.all_ready().await?;
    ensure!(cluster.get(hung, "during").await?.as_deref() == Some("1"));
    // The stalled member's own client has kept its lease too.
    clients.check(0, &journal).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_hung_disk_hands_over_and_clients_keep_their_leases() -> Result<()> {
    the_leader_hangs("wal-sync=pause", "wal", "not ready: the WAL is stalled").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_hung_applier_hands_over_and_clients_keep_their_leases() -> Result<()> {
    the_leader_hangs("apply=pause", "applier", "not ready: the applier is stalled").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_all_disks_hang_for_a_while_the_leader_stays_and_all_members_stay_ready() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path()).await?;
    let term = cluster.leader_status().await?.term;
    for member in &cluster.members {
        member.set_fail_points("wal-sync=sleep(2500)").await?;
    }
    let probe = async {
        loop {
            for member in &cluster.members {
                let page = member.page("/readyz").await?;
                ensure!(page.starts_with("HTTP/1.1 200"), "{}: {page}", member.name);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let write = async {
        cluster.put(0, "first", "1").await?;
        cluster.put(1, "second", "2").await
    };
    tokio::select! {
        unready = probe => return unready,
        written = write => written?,
    }
    ensure!(cluster.leader_status().await?.term == term, "there was an election");
    for member in &cluster.members {
        let has_stalled = member.process.as_ref().is_some_and(|it| it.log().contains("the WAL is stalled"));
        ensure!(has_stalled, "{} logged no stall", member.name);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_apply_that_computes_for_seconds_is_no_stall() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(folder.path()).await?;
    let leader = cluster.leader().await?;
    let started = Instant::now();
    cluster.member(leader)?.set_fail_points("apply=1*delay(3000)").await?;
    cluster.put(leader, "long", "1").await?;
    ensure!(started.elapsed() >= Duration::from_secs(3), "the apply was not delayed");
    let log = cluster.member_mut(leader)?.process()?.log();
    ensure!(!log.contains("the applier is stalled"), "{log}");
    Ok(())
}

//! A roll from one feature level to the next with two versions, under load: back is free until the level rises, and refused after.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_proto::v1::{FaultKind, Phase};
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::PutRequest;
use outrigger_tests::nemesis::progress;
use outrigger_tests::workload::{Plan, Workload};
use outrigger_tests::{binaries, verdict, wait};
use tonic::{Code, Status};

/// How long all members have to run the newer build before the level rises.
const RAISE_AFTER: &str = "--raise-level-after=3s";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_roll_to_the_next_level_can_be_taken_back_until_the_level_rises() -> Result<()> {
    let (old, new) = (Vec::new(), vec![("TEST_NEXT_LEVEL".into(), "1".into())]);
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::with_test_hooks()?, folder.path(), 3).await?;
    cluster.extra_flags.push(RAISE_AFTER.to_owned());
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let load = Workload::start(&Plan::contended(cluster.endpoints(), 5))?;

    cluster.extra_environment.clone_from(&new);
    for place in [2, 1] {
        replace(&mut cluster, &load, place).await?;
    }
    let refused = put_of_the_next_level(&cluster, 1).await.err().context("it was taken")?;
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
    assert!(refused.message().contains(&cluster.member(0)?.name), "it names who holds back: {refused}");
    cluster.extra_environment.clone_from(&old);
    replace(&mut cluster, &load, 2).await?;

    cluster.extra_environment.clone_from(&new);
    for place in [2, 0] {
        replace(&mut cluster, &load, place).await?;
    }
    for member in &cluster.members {
        wait::until_ok(&format!("level 5 at {}", member.name), STEP, async || {
            let level = member.status().await?.level;
            ensure!(level == 5, "it is {level}");
            anyhow::Ok(())
        })
        .await?;
    }
    put_of_the_next_level(&cluster, 0).await.context("the level is there")?;

    cluster.extra_environment.clone_from(&old);
    cluster.kill(2)?;
    cluster.spawn(2)?;
    let outdated = cluster.member(2)?;
    let status = wait::until_ok("the older build stops at its log", STEP, async || {
        let status = outdated.status().await?;
        ensure!(status.phase() == Phase::Faulted, "its phase is {:?}", status.phase());
        anyhow::Ok(status)
    })
    .await?;
    assert_eq!(status.fault_kind(), FaultKind::Undecodable, "its volume is kept");
    assert!(status.fault.contains("feature level to 5"), "{}", status.fault);
    progress(&load, "without the outdated member").await?;

    cluster.extra_environment.clone_from(&new);
    replace(&mut cluster, &load, 2).await?;
    let history = load.finish().await?;
    verdict::demand(&history, &mut cluster.member(2)?.etcd()?).await?;
    Ok(())
}

/// Ends a member and starts the cluster's present version on its disk.
async fn replace(cluster: &mut Cluster, load: &Workload, place: usize) -> Result<()> {
    cluster.kill(place)?;
    cluster.spawn(place)?;
    cluster.serving().await?;
    progress(load, "after a member was replaced").await
}

async fn put_of_the_next_level(cluster: &Cluster, place: usize) -> Result<(), Status> {
    let put = PutRequest { key: "next-level/a".into(), value: "1".into(), ..PutRequest::default() };
    let member = cluster.member(place).map_err(|error| Status::internal(error.to_string()))?;
    let mut client = member.etcd().map_err(|error| Status::internal(error.to_string()))?;
    client.put(put, Duration::from_secs(5)).await.map(drop)
}

//! A cluster of any release serves again once a majority of its voters runs the current version.

use anyhow::{Context, Result, ensure};
use outrigger_core::level::Level;
use outrigger_tests::cluster::STEP;
use outrigger_tests::releases::{FIFTH, Features, Release, writes};

use super::{NEW_ROUND, check_members, for_each_release, prepare, read, unpack};

#[tokio::test]
async fn a_cluster_of_every_release_opens_with_one_member_down_which_then_catches_up() -> Result<()> {
    for_each_release(Features::KeysOnly, check_with_one_member_down).await
}

async fn check_with_one_member_down(release: Release) -> Result<()> {
    let (folder, expected) = unpack(release, "wal")?;
    let mut cluster = prepare(&folder, 3).await?;
    (0..2).try_for_each(|place| cluster.spawn(place))?;
    cluster.serving().await?;
    for place in 0..2 {
        let level = cluster.status(place).await?.level;
        ensure!(level == Level::OLDEST.0, "member {place} serves at level {level}");
    }
    check_members(&cluster, &expected).await?;

    let member = cluster.member(0)?;
    writes::clear_alarms(member.address).await?;
    writes::keys(member.address, Features::Level2, NEW_ROUND).await?;
    let expected = read(member).await?;
    cluster.spawn(2)?;
    cluster.serving().await?;
    check_members(&cluster, &expected).await.context("after the return")
}

#[tokio::test]
async fn a_lone_member_of_an_older_cluster_serves_nothing_and_says_why() -> Result<()> {
    let (folder, expected) = unpack(FIFTH, "wal")?;
    let mut cluster = prepare(&folder, 3).await?;
    cluster.spawn(0)?;
    let reason = "the cluster has feature level 3, and this version serves from level 4 on";
    cluster.until(0, "the reason", |status| status.waiting_for.starts_with(reason)).await?;
    // A serializable read needs no leader.
    let read = cluster.member(0)?.etcd()?.get(&"1/a".into(), true, STEP).await;
    let refusal = read.err().context("it serves below the oldest level")?;
    ensure!(format!("{refusal:?}").contains("the cluster is being upgraded"), "{refusal:?}");

    cluster.spawn(1)?;
    cluster.serving().await?;
    check_members(&cluster, &expected).await
}

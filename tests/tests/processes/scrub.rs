//! The scrub finds damage in the WAL, the snapshot and the values, a running member repairs it, and a failing volume is replaced.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use outrigger_storage::snapshot_store::snapshot_dir;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::PutRequest;
use outrigger_tests::local_runner::LocalRunner;
use outrigger_tests::releases::{SMALL_WAL_FLAGS, writes};
use outrigger_tests::stored_values::{self, Values};
use outrigger_tests::{binaries, wait, wal_damage};
use serde_json::Value;

use crate::value_files::start;

const VALUES: Values = Values { numbers: 0..6, value_bytes: 20_000 };

type Damage = fn(&Path) -> Result<()>;

async fn outrigger(data: &Path, arguments: &[&str]) -> Result<String> {
    let mut command = tokio::process::Command::new(binaries::outrigger()?);
    command
        .args(arguments)
        .arg(format!("--admin-endpoint=unix:{}", data.join("admin.sock").display()))
        .kill_on_drop(true);
    let output = tokio::time::timeout(STEP, command.output()).await??;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

async fn scrub(data: &Path) -> Result<Value> {
    Ok(serde_json::from_str(&outrigger(data, &["scrub", "--wait", "-o", "json"]).await?)?)
}

fn snapshot_file(data: &Path) -> Result<PathBuf> {
    let names =
        fs::read_dir(snapshot_dir(data))?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let newest = names.filter(|name| name.starts_with("snap-") && !name.contains('.')).max();
    Ok(snapshot_dir(data).join(newest.context("no snapshot")?))
}

/// Flips a bit in the last chunk, which opening the file does not read.
fn flip_snapshot(data: &Path) -> Result<()> {
    let path = snapshot_file(data)?;
    let bytes = fs::read(&path)?;
    let offset = bytes.len() - 40;
    Ok(fs::OpenOptions::new()
        .write(true)
        .open(path)?
        .write_all_at(&[bytes.get(offset).context("no such byte")? ^ 1], offset as u64)?)
}

fn truncate(path: &Path) -> Result<()> {
    Ok(fs::OpenOptions::new().write(true).open(path)?.set_len(100)?)
}

async fn has_replaced_a_file(cluster: &Cluster, place: usize) -> Result<()> {
    let replaced = cluster.until(place, "a repair", |status| {
        status.integrity.is_some_and(|found| found.file_repairs > 0 && found.damaged_files == 0)
    });
    replaced.await.map(drop)
}

#[tokio::test]
async fn a_member_without_writes_or_a_quorum_replaces_its_wal_and_snapshot_and_then_restarts() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(&folder, 3, &SMALL_WAL_FLAGS).await?;
    VALUES.write(&cluster, 0).await?;
    // A segment with an uncommitted entry is not replaced.
    let alone = cluster.stop_idle_followers().await?;
    let data = cluster.member(alone)?.data.clone();
    let before = cluster.status(alone).await?;
    let damages: [(&str, Damage); 7] = [
        ("a frame", |data| wal_damage::flip_a_bit_in_the_middle(data).map(drop)),
        ("the last frame", |data| wal_damage::flip_a_bit_in_the_last(data).map(drop)),
        ("a truncated segment", |data| truncate(&wal_damage::last(data)?.file)),
        ("a missing segment", |data| Ok(fs::remove_file(wal_damage::last(data)?.file)?)),
        ("a snapshot's chunk", flip_snapshot),
        ("a truncated snapshot", |data| truncate(&snapshot_file(data)?)),
        ("a missing snapshot", |data| Ok(fs::remove_file(snapshot_file(data)?)?)),
    ];
    for (what, damage) in damages {
        damage(&data)?;
        let result = scrub(&data).await.context(what)?;
        ensure!(result["damage_events"] == 1 && result["file_repairs"] == 1, "{what}: {result}");
        ensure!(outrigger(&data, &["status"]).await?.contains("WAL and snapshot files 1"));
        ensure!(cluster.member(alone)?.metric("outrigger_file_repairs_total").await? == 1);
        cluster.kill(alone)?;
        cluster.spawn(alone)?;
        let after = cluster.until(alone, what, |status| status.formed).await?;
        assert_eq!((after.term, after.last_index), (before.term, before.last_index), "{what}");
    }
    ensure!(scrub(&data).await?["damage_events"] == 0);
    cluster.spawn((alone + 1) % 3)?;
    VALUES.check(&cluster, alone).await
}

#[tokio::test]
async fn a_segment_with_an_uncommitted_entry_is_replaced_after_the_entry_commits() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(&folder, 3, &SMALL_WAL_FLAGS).await?;
    let leader = cluster.leader().await?;
    VALUES.write(&cluster, leader).await?;
    let mut client = cluster.member(leader)?.etcd()?;
    cluster.kill((leader + 1) % 3)?;
    cluster.kill((leader + 2) % 3)?;
    let put = PutRequest { key: "late".into(), value: "kept".into(), ..PutRequest::default() };
    ensure!(client.put(put, STEP).await.is_err());
    let before = cluster
        .until(leader, "an uncommitted entry", |status| status.last_index > status.commit_index)
        .await?;
    let frame = wal_damage::flip_a_bit_in_the_middle(&cluster.member(leader)?.data)?;
    outrigger(&cluster.member(leader)?.data, &["scrub"]).await?;
    let status =
        cluster.until(leader, "the log's release", |status| status.first_index > before.commit_index).await?;
    ensure!(frame.file.exists() && status.integrity.is_some_and(|found| found.damaged_files == 1));

    cluster.spawn((leader + 1) % 3)?;
    has_replaced_a_file(&cluster, leader).await?;
    cluster.kill(leader)?;
    cluster.spawn(leader)?;
    ensure!(cluster.get(leader, "late").await?.as_deref() == Some("kept"));
    Ok(())
}

#[tokio::test]
async fn a_leader_that_meets_damage_while_it_reads_for_a_follower_repairs_it_and_goes_on() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(&folder, 3, &[]).await?;
    let leader = cluster.leader().await?;
    let (follower, data) = ((leader + 1) % 3, cluster.member(leader)?.data.clone());
    let old_id = cluster.status(follower).await?.member_id;
    cluster.kill(follower)?;
    cluster.put(leader, "missed", "yes").await?;
    writes::pad_log(cluster.member(leader)?.address, 1).await?;
    wal_damage::flip_a_bit_in_the_last(&data)?;
    // More than the leader keeps in memory.
    writes::pad_log(cluster.member(leader)?.address, 10 << 20).await?;
    cluster.spawn(follower)?;
    ensure!(cluster.get(follower, "missed").await?.as_deref() == Some("yes"));
    has_replaced_a_file(&cluster, leader).await?;
    ensure!(cluster.status(follower).await?.member_id == old_id);

    // The next repair releases entries that the follower lacks, so it needs that snapshot.
    cluster.kill(follower)?;
    cluster.put(leader, "missed", "again").await?;
    wal_damage::flip_a_bit_in_the_last(&data)?;
    scrub(&cluster.member(leader)?.data).await?;
    flip_snapshot(&data)?;
    cluster.spawn(follower)?;
    ensure!(cluster.get(follower, "missed").await?.as_deref() == Some("again"));
    cluster
        .until(leader, "three repairs", |status| {
            status.integrity.is_some_and(|found| found.file_repairs == 3)
        })
        .await?;
    Ok(())
}

#[tokio::test]
async fn value_files_that_nobody_reads_are_repaired_durably_on_an_idle_cluster() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(&folder, 3, &SMALL_WAL_FLAGS).await?;
    VALUES.write(&cluster, 0).await?;
    writes::force_snapshot(&cluster).await?;
    let data = cluster.member(0)?.data.clone();
    // Only the first repair can have a new entry for its snapshot.
    for number in 0..2 {
        let file = VALUES.damage(&cluster, 0, number)?;
        let result = scrub(&data).await?;
        ensure!(result["damage_events"] == 1 && result["value_repairs"] == 1, "{result}");
        cluster
            .seen("the file's deletion", async || (!file.exists()).then_some(()).context("it exists"))
            .await?;
    }
    stored_values::files(&data)?.iter().try_for_each(fs::remove_file)?;
    ensure!(scrub(&data).await?["damage_events"] != 0);
    cluster.kill_all()?;
    cluster.spawn(0)?;
    for number in VALUES.numbers {
        let read =
            async || Ok(cluster.member(0)?.etcd()?.get(&Values::key(number).into(), true, STEP).await?);
        let (pair, _) = cluster.seen("a serializable read", read).await?;
        ensure!(pair.is_some_and(|pair| pair.value == VALUES.value(number)), "value {number} differs");
    }
    Ok(())
}

#[tokio::test]
async fn the_runner_replaces_a_volume_after_three_episodes_and_a_scrub_of_the_others() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let example =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/orders.yaml"))?;
    let manifest = folder.path().join("orders.yaml");
    fs::write(&manifest, example.replace("unhealthyAfter: 5m", "unhealthyAfter: 1s"))?;
    let runner = LocalRunner::start(&manifest, folder.path())?;
    let before = runner.settled(3).await?.ids()?;
    let put = PutRequest { key: "kept".into(), value: "yes".into(), ..PutRequest::default() };
    runner.etcd(1)?.put(put, STEP).await?;
    // Only the scrub that the runner starts can find this.
    wal_damage::flip_a_bit_in_the_last(&runner.volume(1))?;
    for episode in 1..=3 {
        assert_eq!(runner.settled(3).await?.ids()?, before);
        flip_snapshot(&runner.volume(0))?;
        wal_damage::flip_a_bit_in_the_last(&runner.volume(0))?;
        outrigger(&runner.volume(0), &["scrub"]).await?;
        if episode < 3 {
            // The second of these starts after the findings, and so ends the episode.
            scrub(&runner.volume(0)).await?;
            scrub(&runner.volume(0)).await?;
        }
    }
    let is_replaced =
        async || (runner.view().await?.ids()?[0] != before[0]).then_some(()).context("the same member");
    wait::until_ok("a new member", STEP, is_replaced).await?;
    assert_eq!(runner.settled(3).await?.ids()?[1..], before[1..]);
    let other: Value = serde_json::from_str(&outrigger(&runner.volume(1), &["status", "-o", "json"]).await?)?;
    ensure!(other["integrity"]["file_repairs"] == 1, "{other}");
    ensure!(runner.etcd(0)?.get(&"kept".into(), false, STEP).await?.0.is_some());
    runner.stop().await
}

#[tokio::test]
async fn a_value_that_no_member_has_is_reported_as_a_lost_key_and_not_as_a_pending_repair() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(&folder, 1, &SMALL_WAL_FLAGS).await?;
    VALUES.write(&cluster, 0).await?;
    writes::force_snapshot(&cluster).await?;
    VALUES.damage(&cluster, 0, 3)?;
    let member = cluster.member(0)?;
    let error = scrub(&member.data).await.err().context("the scrub succeeded")?.to_string();
    ensure!(error.contains("lost keys: 1") && !error.contains("unrepaired"), "{error}");
    ensure!(member.metric("outrigger_lost_keys").await? == 1);
    cluster.put(0, &Values::key(3), "new").await?;
    scrub(&member.data).await.map(drop)
}

//! A new cluster begins with a staged snapshot, whoever is killed meanwhile, and never without it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use outrigger_etcd_file as etcd_file;
use outrigger_proto::v1::{FoundRequest, RestoreRequest, StageRequest, Staged};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};

use outrigger_tests::etcd_wire::{Client, PutRequest, WatchCreateRequest, WatchRequest};
use outrigger_tests::local_runner::LocalRunner;

const KEYS: i32 = 50;

/// A snapshot with [`KEYS`] keys, from a cluster that is gone afterwards.
pub(super) async fn snapshot(folder: &Path) -> Result<PathBuf> {
    let cluster = Cluster::start(&binaries::outrigger()?, &folder.join("before"), 1).await?;
    let mut client = cluster.member(0)?.etcd()?;
    for number in 0..KEYS {
        let value = vec![7; 20_000].into();
        let put = PutRequest { key: format!("k{number}").into(), value, ..PutRequest::default() };
        client.put(put, STEP).await?;
    }
    let file = folder.join("orders.db");
    let member = cluster.member(0)?.peer().to_string();
    let save = ["snapshot", "save", file.to_str().context("a path that is no text")?, "--admin-endpoint"];
    let status = std::process::Command::new(binaries::outrigger()?).args(save).arg(member).status()?;
    ensure!(status.success());
    Ok(file)
}

/// All keys are there, at revisions that no client of the old cluster has seen; its watchers are told that theirs are gone.
pub(super) async fn check(client: &mut Client) -> Result<()> {
    check_without(client, &[]).await
}

async fn check_without(client: &mut Client, prefixes: &[&str]) -> Result<()> {
    for key in (0..KEYS).map(|number| format!("k{number}")) {
        let (found, revision) = client.get(&key.clone().into(), false, STEP).await?;
        let expected = (!prefixes.iter().any(|prefix| key.starts_with(prefix))).then_some(20_000);
        ensure!(found.map(|found| found.value.len()) == expected, "{key} should have {expected:?} bytes");
        ensure!(revision > 1 << 50, "revision {revision}");
    }
    let create = WatchCreateRequest { key: "k1".into(), start_revision: 3, ..WatchCreateRequest::default() };
    let request = stream::iter([WatchRequest { create: Some(create) }]).chain(stream::pending());
    let mut watch = client.watch(request).await?;
    let answers = async {
        while let Some(answer) = watch.message().await? {
            if answer.canceled {
                return Ok(answer.compact_revision);
            }
        }
        anyhow::bail!("the watch ended without a word")
    };
    let oldest =
        tokio::time::timeout(Duration::from_secs(10), answers).await.context("nobody cancels it")??;
    ensure!(oldest > 1 << 50, "watched from {oldest} on");
    Ok(())
}

async fn stage(member: &ClusterMember, request: &FoundRequest, file: &Path) -> Result<Staged> {
    let (bytes, sha256) = (std::fs::read(file)?, etcd_file::sha256(file)?);
    let mut parts: Vec<StageRequest> = bytes
        .chunks(1 << 19)
        .map(|chunk| StageRequest { chunk: chunk.to_vec().into(), ..StageRequest::default() })
        .collect();
    let first = parts.first_mut().context("an empty file")?;
    (first.member_id, first.total_bytes) = (request.member_id, bytes.len() as u64);
    (first.sha256, first.source) = (sha256.0.to_vec().into(), "a test".to_owned());
    let answer = member.admin()?.stage(stream::iter(parts)).await?;
    answer.into_inner().staged.context("nothing is staged")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_that_is_killed_around_its_founding_has_all_keys_of_the_staged_snapshot() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = snapshot(folder.path()).await?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, &folder.path().join("after"), 3).await?;
    cluster.spawn_all()?;
    let request = cluster.founding().await?;
    let staged = stage(cluster.member(0)?, &request, &file).await?;
    ensure!(staged.keys == KEYS as u64 && staged.source == "a test", "{staged:?}");

    cluster.kill(0)?;
    cluster.spawn(0)?;
    let is_back = async || Ok(cluster.member(0)?.status().await?.staged.context("it is gone")?);
    ensure!(cluster.seen("the staged file after a kill", is_back).await? == staged);
    let refused = cluster.member(0)?.admin()?.found(request.clone()).await.expect_err("an empty cluster");
    ensure!(refused.message().contains("Restore"), "{refused}");
    let from = |sha256: &[u8]| RestoreRequest {
        founding: Some(request.clone()),
        sha256: sha256.to_vec().into(),
        ..RestoreRequest::default()
    };
    let refused = cluster.member(0)?.admin()?.restore(from(&[7; 32])).await.expect_err("another file");
    let (wanted, found) = ("07".repeat(32), etcd_file::sha256(&file)?.to_string());
    ensure!(refused.message().contains(&wanted) && refused.message().contains(&found), "{refused}");
    let other = cluster.member(1)?;
    let founding = FoundRequest { member_id: other.status().await?.member_id, ..request.clone() };
    let founding = RestoreRequest { founding: Some(founding), ..from(&staged.sha256) };
    let refused = other.admin()?.restore(founding).await.expect_err("no file");
    ensure!(refused.message().contains("this disk has none"), "{refused}");

    cluster.member(0)?.admin()?.restore(from(&staged.sha256)).await?;
    cluster.kill(0)?;
    cluster.spawn(0)?;
    let again = async || Ok(cluster.member(0)?.admin()?.restore(from(&staged.sha256)).await?);
    cluster.seen("the same founding again", again).await?;
    cluster.configured(3).await?;
    cluster.form(request.cluster_id).await?;
    cluster.serving().await?;
    for place in 0..3 {
        check(&mut cluster.member(place)?.etcd()?).await?;
        ensure!(!cluster.member(place)?.data.join("staged.db").exists());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_local_runner_begins_a_cluster_with_a_snapshot_by_the_operators_own_plan() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = snapshot(folder.path()).await?;
    let file = file.to_str().context("a path that is no text")?;
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/orders.yaml");
    let excluding = folder.path().join("orders.yaml");
    let text = std::fs::read_to_string(manifest)?
        .replace("\nspec:\n", "\nspec:\n  onRestore: {excludePrefixes: [k1]}\n");
    std::fs::write(&excluding, text)?;
    let flags = ["--restore-from", file, "--exclude-prefix", "k49"];
    let runner = LocalRunner::start_with(&excluding, folder.path(), &flags)?;
    runner.settled(3).await?;
    check_without(&mut runner.etcd(2)?, &["k1", "k49"]).await?;
    runner.stop().await
}

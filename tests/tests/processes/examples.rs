//! The shard map example keeps its on-disk state correct across kills and a restore, and the libraries pass their unit tests.
//!
//! What all three libraries have in common is tested in `tests/conformance`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::counter_app::client;
use outrigger_tests::example_app::{Callers, ExampleApps, call, hosts, insist, look};
use outrigger_tests::process::{Process, Spec};
use outrigger_tests::{binaries, wait};

use super::application::taken;
use super::snapshot::said;

/// How many shards each collection of the shard map has.
const SHARDS: &str = "3";

async fn with_apps(folder: &Path, command: &Spec) -> Result<(Cluster, ExampleApps)> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, &folder.join("members"), 3).await?;
    cluster.has_apps = true;
    // Little, so that states are saved and commands dropped.
    cluster.extra_flags.push("--app-limit-bytes=1MiB".to_owned());
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let apps = ExampleApps::start(&cluster, folder, command)?;
    // A command that no client library has made ends no application.
    taken(&client(cluster.member(0)?.app())?, Bytes::from_static(b"\xff\xff\xff{}")).await?;
    Ok((cluster, apps))
}

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// The hosts, beginning with another one for each caller.
fn rotated(hosts: &[IpAddr], number: u64) -> Vec<IpAddr> {
    let mut hosts = hosts.to_vec();
    hosts.rotate_left(number as usize % 3);
    hosts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_collection_of_the_shard_map_is_made_once_whatever_is_killed() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let command = Spec::new("shardmap", &binaries::client_in("shardmap")?, folder.path().join("log"));
    let (mut cluster, mut apps) = with_apps(folder.path(), &command).await?;
    let all = hosts(&cluster);
    let first = first_collection(all[0]).await?;
    let hosts = all.clone();
    let create = move |number: u64| {
        let hosts = rotated(&hosts, number);
        async move {
            let name = format!("c-{number}");
            // Made twice, it would be refused because it exists.
            insist(&hosts, &format!("/{name}"), (&name, SHARDS)).await?;
            Ok(name)
        }
    };
    let mut made = Callers::start(6, create).while_everything_is_killed(&mut cluster, &mut apps).await?;
    made.push(first);
    made.sort_unstable();
    for host in all {
        let map: BTreeMap<String, Vec<String>> = serde_json::from_str(&look(host, "/").await?)?;
        ensure!(map.keys().eq(&made), "{host} has {map:?}, and these were made: {made:?}");
        let mut shards = BTreeMap::new();
        map.values().flatten().for_each(|member| *shards.entry(member).or_insert(0) += 1);
        ensure!(shards.len() == 3 && shards.values().all(|count| *count == made.len()), "{shards:?}");
    }
    Ok(())
}

/// Makes a collection, and returns its name. The shard map refuses until the leader's application has said who the members are.
async fn first_collection(host: IpAddr) -> Result<String> {
    let mut tries = 0..;
    let first = async || {
        let name = format!("first-{}", tries.next().unwrap_or(0));
        let answer = call(host, &format!("/{name}"), (&name, SHARDS)).await?;
        if answer.0 == 200 { Ok(name) } else { bail!("{answer:?}") }
    };
    wait::until_ok("a shard map that knows its members", STEP, first).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_shard_map_is_that_of_the_backup_although_its_own_disk_has_more() -> Result<()> {
    let (folder, outrigger) = (tempfile::tempdir()?, binaries::outrigger()?);
    let command = Spec::new("shardmap", &binaries::client_in("shardmap")?, folder.path().join("log"));
    let (cluster, apps) = with_apps(folder.path(), &command).await?;
    let (all, member) = (hosts(&cluster), cluster.member(0)?);
    first_collection(all[0]).await?;
    // More than a sixteenth of the space, so that the state is saved.
    taken(&client(member.app())?, vec![0xff; 100_000].into()).await?;
    let is_saved = async || member.status().await.ok()?.application.filter(|app| app.snapshot_command > 0);
    wait::until("a saved state", STEP, is_saved).await?;
    insist(&all, "/after-the-save", ("after-the-save", SHARDS)).await?;
    let backed_up = look(all[0], "/").await?;
    let file = folder.path().join("backup.db").display().to_string();
    said(&outrigger, &["snapshot", "save", &file, "--admin-endpoint", &member.peer().to_string()])?;
    insist(&all, "/after-the-backup", ("after-the-backup", SHARDS)).await?;
    ensure!(look(all[0], "/").await? != backed_up);
    drop((apps, cluster));

    let mut restored = Cluster::prepare(&outrigger, &folder.path().join("restored"), 3).await?;
    restored.has_apps = true;
    restored.spawn(1)?;
    restored.spawn(2)?;
    let founder = restored.spec(0, 3)?.argument("--found").flag("--restore-from", &file);
    restored.member_mut(0)?.process = Some(Process::spawn(founder)?);
    restored.serving().await?;
    let _apps = ExampleApps::start(&restored, folder.path(), &command)?;
    for host in hosts(&restored) {
        let found = look(host, "/").await?;
        ensure!(found == backed_up, "{host} has {found}, and the backup {backed_up}");
    }
    // The key is still known; applied again, the command would be refused because the collection exists.
    insist(&hosts(&restored), "/after-the-save", ("after-the-save", SHARDS)).await.map(drop)
}

#[test]
fn the_python_client_passes_its_own_tests() -> Result<()> {
    let output = Command::new(binaries::client_in("application-python")?)
        .args(["-m", "unittest"])
        .current_dir(root().join("sidecar/clients/python"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[test]
fn the_go_client_and_its_example_pass_their_own_tests() -> Result<()> {
    for module in ["sidecar/clients/go", "examples/shardmap"] {
        let output = Command::new("go")
            .args(["test", "./..."])
            .current_dir(root().join(module))
            // As in tests/clients/build.sh, so that both share compiled packages.
            .envs([("GOFLAGS", "-mod=readonly -trimpath"), ("CGO_ENABLED", "0")])
            .output()?;
        let (stdout, stderr) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        ensure!(output.status.success(), "{module}: {stdout}{stderr}");
    }
    Ok(())
}

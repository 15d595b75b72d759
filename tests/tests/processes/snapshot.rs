//! Snapshots go both ways: into a real etcd by `etcdutl`, and from a real etcd into a new cluster.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_cluster::EtcdCluster;
use outrigger_tests::process::Process;

use super::etcdctl::Etcdctl;

/// Runs a program that must succeed; returns its output.
pub(super) fn said(program: &Path, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program).args(arguments).output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.success(), "{} {arguments:?}: {text}", program.display());
    Ok(text)
}

/// Writes keys of every kind: overwritten, deleted, large, with a lease, and a compaction in between.
async fn fill(ctl: &Etcdctl) -> Result<()> {
    let lease = ctl.said(&["lease", "grant", "1000"]).await?;
    let lease = lease.split(' ').nth(1).context("no lease")?.to_owned();
    let large = "v".repeat(100_000);
    for arguments in [
        &["put", "a", "1"][..],
        &["put", "a", "2"],
        &["put", "gone", "1"],
        &["put", "leased", "1", &format!("--lease={lease}")],
        &["compaction", "3"],
        &["del", "gone"],
        &["put", "large", &large],
    ] {
        ctl.said(arguments).await?;
    }
    for number in 0..20 {
        // Just over half a page, so that leaves overflow with several keys in them.
        ctl.said(&["put", &format!("many/{number}"), &"v".repeat(2_100)]).await?;
    }
    Ok(())
}

/// All keys with their versions, revisions and leases.
async fn keys(ctl: &Etcdctl) -> Result<serde_json::Value> {
    let answer: serde_json::Value =
        serde_json::from_str(&ctl.said(&["get", "--prefix", "", "-w", "json"]).await?)?;
    Ok(answer.get("kvs").context("no keys")?.clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_is_restored_into_a_real_etcd() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 3).await?;
    let ctl = Etcdctl { endpoints: vec![cluster.member(0)?.client()] };
    fill(&ctl).await?;
    let before = keys(&ctl).await?;
    let by_etcdctl = folder.path().join("by-etcdctl.db");
    let by_etcdctl = by_etcdctl.to_str().context("a path that is no text")?;
    ctl.said(&["snapshot", "save", by_etcdctl]).await?;
    let by_outrigger = folder.path().join("by-outrigger.db");
    let by_outrigger = by_outrigger.to_str().context("a path that is no text")?;
    let outrigger = binaries::outrigger()?;
    let member = cluster.member(0)?.peer().to_string();
    said(&outrigger, &["snapshot", "save", by_outrigger, "--admin-endpoint", &member])?;

    let etcdutl = binaries::etcdutl()?;
    for (number, file) in (1_u8..).zip([by_etcdctl, by_outrigger]) {
        // It runs bbolt's own check of all pages.
        let status: serde_json::Value =
            serde_json::from_str(&said(&etcdutl, &["snapshot", "status", file, "-w", "json"])?)?;
        ensure!(status["revision"] == 27 && status["totalKey"] == 23, "{status}");
        let range = AddressRange::claim()?;
        let restored = folder.path().join(format!("etcd-{number}"));
        let url = format!("http://{}:2380", range.address(1));
        let data = restored.join("etcd-0");
        let flags = [
            "--name=etcd-0".to_owned(),
            format!("--initial-cluster=etcd-0={url}"),
            "--initial-cluster-token=outrigger-tests".to_owned(),
            format!("--initial-advertise-peer-urls={url}"),
            format!("--data-dir={}", data.display()),
        ];
        let arguments = ["snapshot", "restore", file].into_iter().chain(flags.iter().map(String::as_str));
        said(&etcdutl, &arguments.collect::<Vec<_>>())?;
        // etcd's own file has no checksum, and is accepted although it began as one of Outrigger's.
        let status =
            said(&outrigger, &["snapshot", "status", &data.join("member/snap/db").display().to_string()])?;
        ensure!(status.starts_with("23 keys") && status.contains("no checksum"), "{status}");
        let etcd = EtcdCluster::start_on(range, &binaries::etcd()?, &restored, 1).await?;
        let ctl = Etcdctl { endpoints: etcd.endpoints() };
        ensure!(keys(&ctl).await? == before, "other keys than before");
        ensure!(ctl.said(&["get", "a", "--rev=5"]).await? == "a\n2", "history that is not compacted");
        ensure!(ctl.said(&["lease", "list"]).await?.starts_with("found 1 leases"));
        ctl.said(&["put", "new", "1"]).await?;
    }
    Ok(())
}

/// At startup, etcd 3.6 rejects a database whose `storageVersion` is newer than 3.6 (`schema.Validate`).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_has_the_storage_version_of_etcd_3_6() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 1).await?;
    cluster.put(0, "k", "v").await?;
    let file = folder.path().join("snapshot.db");
    let file = file.to_str().context("a path that is not UTF-8")?;
    Etcdctl { endpoints: cluster.endpoints() }.said(&["snapshot", "save", file]).await?;
    let status = said(&binaries::etcdutl()?, &["snapshot", "status", file, "-w", "json"])?;
    let status: serde_json::Value = serde_json::from_str(&status)?;
    ensure!(status["version"] == "3.6.0", "{status}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_a_real_etcd_founds_a_cluster_of_three() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let etcd = EtcdCluster::start(&binaries::etcd()?, &folder.path().join("etcd"), 1).await?;
    let ctl = Etcdctl { endpoints: etcd.endpoints() };
    fill(&ctl).await?;
    let before = keys(&ctl).await?;
    let file = folder.path().join("etcd.db");
    let file = file.to_str().context("a path that is no text")?;
    ctl.said(&["snapshot", "save", file]).await?;
    let outrigger = binaries::outrigger()?;
    let status = said(&outrigger, &["snapshot", "status", file])?;
    ensure!(status.starts_with("23 keys and 1 leases at revision 27"), "{status}");

    let mut cluster = Cluster::prepare(&outrigger, folder.path(), 3).await?;
    let founder = |cluster: &Cluster, file: &str| {
        Ok::<_, anyhow::Error>(cluster.spec(0, 3)?.argument("--found").flag("--restore-from", file))
    };
    cluster.spawn(1)?;
    cluster.spawn(2)?;
    // Without the file nothing is founded.
    let spec = founder(&cluster, "/no/such/file")?;
    let mut process = Process::spawn(spec)?;
    ensure!(process.ended(STEP).await?.code() == Some(1));
    let log = process.log();
    ensure!(log.contains("/no/such/file") && log.contains("cannot bootstrap the cluster"), "{log}");

    let spec = founder(&cluster, file)?;
    cluster.member_mut(0)?.process = Some(Process::spawn(spec)?);
    cluster.serving().await?;
    cluster.configured(3).await?;
    for place in 0..3 {
        let ctl = Etcdctl { endpoints: vec![cluster.member(place)?.client()] };
        ensure!(keys(&ctl).await? == before, "other keys than before");
        let (text, succeeded) = ctl.run(&["get", "a", "--rev=5"], "").await?;
        ensure!(!succeeded && text.contains("required revision has been compacted"), "{text}");
    }
    let ctl = Etcdctl { endpoints: cluster.endpoints() };
    ctl.said(&["put", "new", "1"]).await?;
    let revision = cluster.leader_status().await?.revision;
    // The Unix time in microseconds.
    ensure!(revision > 1_000_000 * 1_700_000_000, "revision {revision}");
    ensure!(ctl.said(&["lease", "list"]).await?.starts_with("found 1 leases"));
    Ok(())
}

/// The way back from a quorum that is gone for good, as docs/guides/standalone.md has it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_that_is_left_of_a_lost_quorum_founds_a_new_cluster_with_all_that_was_acknowledged()
-> Result<()> {
    let folder = tempfile::tempdir()?;
    let outrigger = binaries::outrigger()?;
    let mut cluster = Cluster::start(&outrigger, &folder.path().join("old"), 3).await?;
    let ctl = Etcdctl { endpoints: cluster.endpoints() };
    fill(&ctl).await?;
    let before = keys(&ctl).await?;
    let survivor = (cluster.leader().await? + 1) % 3;
    let color = |verb: &[&str], member: &str| {
        said(&outrigger, &[&["metadata"], verb, &["--admin-endpoint", member]].concat())
    };
    color(&["put", "color", "\"red\""], &cluster.member(survivor)?.peer().to_string())?;
    let data = cluster.member(survivor)?.data.clone();
    let data = data.to_str().context("a path that is no text")?;
    let file = folder.path().join("left.db");
    let file = file.to_str().context("a path that is no text")?;
    let export = ["snapshot", "export", data, file];
    let refused = said(&outrigger, &export).err().context("the directory of a running member was opened")?;
    ensure!(format!("{refused:#}").contains("another process"), "{refused:#}");
    cluster.stop_idle().await?;
    let text = said(&outrigger, &export)?;
    ensure!(text.starts_with("23 keys at revision 27"), "{text}");

    let mut new = Cluster::prepare(&outrigger, &folder.path().join("new"), 1).await?;
    let spec = new.spec(0, 1)?.argument("--found").flag("--restore-from", file);
    new.member_mut(0)?.process = Some(Process::spawn(spec)?);
    new.serving().await?;
    ensure!(keys(&Etcdctl { endpoints: new.endpoints() }).await? == before, "other keys than before");
    let kept = color(&["get", "color"], &new.member(0)?.peer().to_string())?;
    ensure!(kept.trim() == "\"red\"", "{kept}");
    Ok(())
}

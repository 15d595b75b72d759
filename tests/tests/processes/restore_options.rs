//! What a restore excludes and at which revision it starts, as etcdctl sees it.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_cluster::EtcdCluster;
use outrigger_tests::process::Process;

use super::etcdctl::Etcdctl;
use super::snapshot::said;
use super::watch::etcdctl;

/// In the key and the value of everything that must not be restored.
const STALE: &str = "stale-lock";

async fn restored(folder: &Path, size: u8, file: &str, flags: &[&str]) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, size).await?;
    let spec = cluster.spec(0, size.into())?.argument("--found").flag("--restore-from", file);
    let spec = flags.iter().fold(spec, |spec, flag| spec.argument(*flag));
    cluster.member_mut(0)?.process = Some(Process::spawn(spec)?);
    (1..size.into()).try_for_each(|place| cluster.spawn(place))?;
    cluster.serving().await?;
    Ok(cluster)
}

fn mentions(path: &Path, text: &str) -> Result<bool> {
    if path.is_dir() {
        let mut entries = std::fs::read_dir(path)?;
        return entries.try_fold(false, |found, entry| Ok(found || mentions(&entry?.path(), text)?));
    }
    Ok(path.is_file() && said(Path::new("grep"), &["-qF", text, &path.display().to_string()]).is_ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_member_has_an_excluded_key_of_an_etcd_snapshot_or_its_lease() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let etcd = EtcdCluster::start(&binaries::etcd()?, &folder.path().join("etcd"), 1).await?;
    let ctl = Etcdctl { endpoints: etcd.endpoints() };
    let granted = ctl.said(&["lease", "grant", "1000"]).await?;
    let lease = granted.split(' ').nth(1).context("no lease")?;
    let leased = format!("--lease={lease}");
    for put in [
        &["/leader", STALE][..],
        &["/leader", STALE, &leased],
        &["/sync,1/a", STALE],
        &["/sync", "kept-value"],
        &["/unleased-since", STALE, &leased],
        &["/unleased-since", "kept-value"],
    ] {
        ctl.said(&[&["put"], put].concat()).await?;
    }
    let file = folder.path().join("etcd.db").display().to_string();
    ctl.said(&["snapshot", "save", &file]).await?;

    let flags =
        ["--restore-exclude-leased-keys", "--restore-exclude-prefix=/sync,1/", "--restore-exclude-prefix=/x"];
    let mut cluster = restored(folder.path(), 3, &file, &flags).await?;
    ensure!(cluster.status(0).await?.excluded_keys == Some(2));
    let log = cluster.member_mut(0)?.process.as_ref().context("no process")?.log();
    let unmatched = Vec::from_iter(log.lines().filter(|line| line.contains("no key starts with")));
    ensure!(matches!(unmatched[..], [line] if line.contains("/x")), "{unmatched:?}");
    for member in &cluster.members {
        let ctl = Etcdctl { endpoints: vec![member.client()] };
        let keys = ctl.said(&["get", "", "--prefix", "--consistency=s"]).await?;
        ensure!(keys == "/sync\nkept-value\n/unleased-since\nkept-value", "{keys}");
        ensure!(ctl.said(&["lease", "list"]).await? == "found 0 leases");
        let (text, _) = ctl.run(&["put", "/leader", "again", &leased], "").await?;
        ensure!(text.contains("requested lease not found"), "{text}");
        let (text, _) = ctl.run(&["get", "/leader", "--rev=3"], "").await?;
        ensure!(text.contains("has been compacted"), "{text}");
    }
    cluster.kill_all()?;
    for member in &cluster.members {
        ensure!(mentions(&member.data, "kept-value")? && !mentions(&member.data, STALE)?, "{}", member.name);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revisions_rise_across_restores_and_recoveries_and_old_watches_are_canceled() -> Result<()> {
    let (folder, outrigger) = (tempfile::tempdir()?, binaries::outrigger()?);
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (backup, export) = (path("backup.db"), path("export.db"));
    let first = Cluster::start(&outrigger, &folder.path().join("first"), 1).await?;
    first.put(0, "cfg", "1").await?;
    Etcdctl { endpoints: first.endpoints() }.said(&["snapshot", "save", &backup]).await?;
    drop(first);

    // Earlier releases recovered with this bump.
    let mut cluster =
        restored(&folder.path().join("0"), 1, &backup, &["--restore-revision-bump=1000000000000"]).await?;
    ensure!(cluster.status(0).await?.revision == 1_000_000_000_002, "an explicit bump is exact");
    for (step, file) in (1..).zip([&backup, &export, &backup, &backup]) {
        cluster.put(0, "cfg", "served").await?;
        let served = cluster.status(0).await?.revision;
        cluster.kill_all()?;
        if *file == export {
            said(
                &outrigger,
                &["snapshot", "export", &cluster.member(0)?.data.display().to_string(), &export],
            )?;
        }
        cluster = restored(&folder.path().join(step.to_string()), 1, file, &[]).await?;
        let revision = cluster.status(0).await?.revision;
        ensure!(served + 1 < revision && revision < 1 << 53, "step {step}: from {served} to {revision}");
        let resume = format!("--rev={}", served + 1);
        let mut watch = etcdctl(
            folder.path(),
            &format!("watch-{step}"),
            &cluster.endpoints(),
            &["watch", "cfg", &resume],
        )?;
        watch.ended(STEP).await?;
        ensure!(watch.log().contains("required revision has been compacted"), "{}", watch.log());
    }
    Ok(())
}

//! Users and roles move from a real etcd into a new cluster, and back into a real etcd.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_cluster::EtcdCluster;
use outrigger_tests::process::Process;

use super::etcdctl::Etcdctl;
use super::snapshot::said;

const ROOT: &str = "--user=root:secret";

/// Runs each line as an etcdctl command, and returns all output.
async fn script(ctl: &Etcdctl, flags: &[&str], lines: &[&str]) -> Result<String> {
    let mut output = String::new();
    for line in lines {
        let arguments: Vec<&str> = flags.iter().copied().chain(line.split(' ')).collect();
        output += &ctl.said(&arguments).await?;
        output.push('\n');
    }
    Ok(output)
}

/// The auth revision, users and roles, as etcdctl prints them.
async fn describe(ctl: &Etcdctl) -> Result<String> {
    script(ctl, &[ROOT], &["auth status", "user list", "role list", "user get alice", "role get app"]).await
}

/// Checks that the user can write below `app/`, and that nobody else can.
async fn check_enforced(ctl: &Etcdctl, user: &str) -> Result<()> {
    ctl.said(&[user, "put", "app/key", "1"]).await?;
    for (arguments, expected) in [
        (&[user, "put", "config", "1"][..], "permission denied"),
        (&["--user=alice:wrong", "put", "app/key", "1"], "authentication failed"),
        (&["--user=certificate:any", "put", "app/key", "1"], "no password user"),
        (&["put", "app/key", "1"], "user name is empty"),
    ] {
        let (text, succeeded) = ctl.run(arguments, "").await?;
        ensure!(!succeeded && text.contains(expected), "{arguments:?}: {text}");
    }
    Ok(())
}

async fn restore_into_etcd(file: &str, folder: &Path) -> Result<EtcdCluster> {
    let range = AddressRange::claim()?;
    let url = format!("http://{}:2380", range.address(1));
    let flags = [
        format!("--initial-cluster=etcd-0={url}"),
        format!("--initial-advertise-peer-urls={url}"),
        format!("--data-dir={}", folder.join("etcd-0").display()),
    ];
    let mut arguments =
        vec!["snapshot", "restore", file, "--name=etcd-0", "--initial-cluster-token=outrigger-tests"];
    arguments.extend(flags.iter().map(String::as_str));
    said(&binaries::etcdutl()?, &arguments)?;
    EtcdCluster::start_on(range, &binaries::etcd()?, folder, 1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_and_roles_move_from_etcd_and_back() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = |name: &str| folder.path().join(name).into_os_string().into_string().ok().context("not UTF-8");
    let (from_etcd, saved, exported) = (path("etcd.db")?, path("saved.db")?, path("exported.db")?);
    let etcd = EtcdCluster::start(&binaries::etcd()?, &folder.path().join("etcd"), 1).await?;
    let ctl = Etcdctl { endpoints: etcd.endpoints() };
    let setup = [
        "user add root:secret",
        "user add alice:first",
        "user add certificate --no-password",
        "role add app",
        "role grant-permission app readwrite app/ --prefix",
        "role grant-permission app read config",
        "user grant-role alice app",
        "auth enable",
    ];
    script(&ctl, &[], &setup).await?;
    let before = describe(&ctl).await?;
    ctl.said(&[ROOT, "snapshot", "save", &from_etcd]).await?;
    drop(etcd);

    let outrigger = binaries::outrigger()?;
    let mut cluster = Cluster::prepare(&outrigger, folder.path(), 3).await?;
    let founder = cluster.spec(0, 3)?.argument("--found").flag("--restore-from", &from_etcd);
    cluster.member_mut(0)?.process = Some(Process::spawn(founder)?);
    cluster.spawn(1)?;
    cluster.spawn(2)?;
    // This member gets the users through a Raft snapshot.
    let ctl = Etcdctl { endpoints: vec![cluster.member(2)?.client()] };
    let signs_in = async || {
        let (text, succeeded) = ctl.run(&[ROOT, "--dial-timeout=1s", "get", "config"], "").await?;
        ensure!(succeeded, "{text}");
        Ok(())
    };
    cluster.serving().await?;
    cluster.seen("a read as root", signs_in).await?;
    let after = describe(&ctl).await?;
    ensure!(after == before, "etcd had:\n{before}\nthe restored cluster has:\n{after}");
    check_enforced(&ctl, "--user=alice:first").await?;

    let changes =
        ["user add bob:second", "user grant-role bob app", "role grant-permission app write z --from-key"];
    script(&ctl, &[ROOT], &changes).await?;
    let before = describe(&ctl).await?;
    ctl.said(&[ROOT, "snapshot", "save", &saved]).await?;
    cluster.stop_idle().await?;
    said(&outrigger, &["snapshot", "export", &cluster.member(2)?.data.display().to_string(), &exported])?;
    for file in [&saved, &exported] {
        let status = said(&outrigger, &["snapshot", "status", file])?;
        ensure!(status.contains("4 users and 2 roles; auth is enabled"), "{status}");
    }

    let etcd = restore_into_etcd(&saved, &folder.path().join("back")).await?;
    let ctl = Etcdctl { endpoints: etcd.endpoints() };
    let after = describe(&ctl).await?;
    ensure!(after == before, "the cluster had:\n{before}\nthe restored etcd has:\n{after}");
    check_enforced(&ctl, "--user=bob:second").await
}

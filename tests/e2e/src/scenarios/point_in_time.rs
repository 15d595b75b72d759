//! Encrypted continuous backup to S3, while members, the archiver and the store fail in turn.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::archive::ArchiveSummary;
use outrigger_tests::archiver::KEYS;
use outrigger_tests::etcd_wire::{Client, PutRequest};
use outrigger_tests::wait;
use serde_json::{Value, json};

use super::recover::{contents, ensure_replaced, etcdctl, lose_volume, refused};
use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, measured, policy, seen, store};

const POD: &str = "orders-0";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let shop = kubectl.sibling("shop");
    store::start(kubectl).await?;
    let orders = install(kubectl, &shop).await?;
    let ((), written) = with_rows(&orders, "rows", faults(kubectl, &orders)).await?;
    ensure!(archived(&orders).await?.last_gap_after.is_none(), "the archive has a gap");
    undo(world, &orders, written.len()).await?;

    let disaster = async {
        let count = wait::until_ok("rows to archive", CHANGE, async || {
            let count = rows(&shop, "late").await?;
            ensure!(count > 30, "there are {count}");
            anyhow::Ok(count)
        })
        .await?;
        let revision = contents(&shop, POD, &[]).await?.revision;
        orders
            .until("those rows in the archive", |status| {
                let end = status.backup.as_ref().and_then(|backup| backup.archive.as_ref()?.revision);
                ensure!(end >= Some(revision), "it ends at {end:?}, before {revision}");
                Ok(())
            })
            .await?;
        // A disaster leaves the archiver no time for a last upload.
        archiver(&shop).await?.signal("STOP").await.map(|()| count)
    };
    let (in_archive, late) = with_rows(&orders, "late", disaster).await?;
    shop.run(&[
        "delete",
        "raftcluster/orders",
        "deployment/orders-archiver",
        "--wait=false",
        "--ignore-not-found",
    ])
    .await?;
    let orders = install(kubectl, &shop).await?;
    ensure!(rows(&shop, "rows").await? >= written.len(), "rows of the first cluster are missing");
    let kept = rows(&shop, "late").await?;
    ensure!(kept >= in_archive, "the status had {in_archive} rows in the archive, and {kept} are restored");
    let lost = late.get(kept).zip(late.last()).map(|(first, last)| *last - *first).unwrap_or_default();
    let restored = orders.status().await?.restored.context("no status.restored")?;
    ensure!(restored.to_string().contains("the archive in"), "{restored}");
    Ok(Outcome {
        notes: vec![measured("the writes that the deleted namespace has lost", lost)],
        ..Outcome::default()
    })
}

/// Deletes the namespace, and applies the one manifest that both installs and restores.
async fn install(of_store: &Kubectl, shop: &Kubectl) -> Result<Subject> {
    shop.reset_namespace().await?;
    store::share(of_store, shop).await?;
    shop.set_secret("age", &json!({"identity": KEYS[0].1})).await?;
    policy::open_ports(shop, "orders", &[2379]).await?;
    let to = store::target(of_store, "store-keys");
    let from = json!({"s3": to.get("s3"), "latest": format!("prod/{}/orders", shop.namespace()), "startEmptyIfNone": true});
    let encryption = json!({"recipients": [KEYS[0].0], "identitySecret": "age"});
    let backup = json!({"to": to, "continuous": {}, "encryption": encryption, "verifySchedule": "* * * * *"});
    let orders = Subject::create(
        shop,
        "orders",
        &json!({"backup": backup, "bootstrap": {"restoreFrom": {"from": from}}}),
    )
    .await?;
    reason(&orders, "Archiving").await?;
    Ok(orders)
}

async fn faults(of_store: &Kubectl, orders: &Subject) -> Result<()> {
    let shop = &orders.kubectl;
    let members = shop.get(&["statefulset/orders"]).await?.to_string();
    ensure!(!members.contains("store-keys") && !members.contains("identity"), "members have credentials");
    shop.run(&["delete", "pod", &orders.leader().await?]).await?;
    let before = crate::subject::ids(&orders.ready().await?);
    lose_volume(shop, "orders-2").await?;
    orders
        .until("a new member", |status| {
            let id = crate::subject::ids(status).remove("orders-2");
            ensure!(id.is_some() && id.as_ref() != before.get("orders-2"));
            Ok(())
        })
        .await?;
    orders.ready().await?;

    let process = archiver(shop).await?;
    process.signal("STOP").await?;
    ensure!(reason(orders, "ArchiverUnavailable").await?.unarchived_since.is_some());
    process.signal("KILL").await?;
    reason(orders, "Archiving").await?;

    let server = PodProcess::find(of_store, "store", "/versitygw").await?.context("no store")?;
    server.signal("STOP").await?;
    let behind = reason(orders, "ArchiveBehind").await;
    server.signal("CONT").await?;
    behind?;
    reason(orders, "Archiving").await?;
    orders
        .until("a scheduled verification", |status| {
            let last =
                status.backup.as_ref().and_then(|backup| backup.verification.as_ref()?.message.as_ref());
            ensure!(last.is_some_and(|message| message.contains("matching hashes")), "{last:?}");
            Ok(())
        })
        .await?;
    seen("BackedUp follows the outages of the archiver and the store, and a scheduled verification passes");
    Ok(())
}

/// Deletes the rows, and gets them back twice: without a rollback, and with one.
async fn undo(world: &World, orders: &Subject, written: usize) -> Result<()> {
    let shop = &orders.kubectl;
    etcdctl(shop, POD, &["put", "outside-the-prefix", "kept"]).await?;
    let (good, time) = (contents(shop, POD, &[]).await?, archived(orders).await?.to.context("no window")?);
    etcdctl(shop, POD, &["del", "--prefix", "rows/"]).await?;
    archived(orders).await?;
    let deletion: Value = serde_json::from_str(
        &in_archiver(shop, &["log", "--deletes", "--prefix=rows/", "-o", "json"]).await?,
    )?;
    ensure!(deletion.get("revision") == Some(&json!(good.revision + 1)), "{deletion}");
    let keys = in_archiver(shop, &["extract", "--prefix=rows/", &format!("--to-revision={}", good.revision)])
        .await?;
    let imported = shop
        .try_run(
            &["exec", "-i", POD, "-c", "outrigger-sidecar", "--", "/outrigger", "import", "-"],
            Some(&keys),
        )
        .await?;
    ensure!(imported.ok && rows(shop, "rows").await? >= written, "{}", imported.err);
    seen("backup log finds the deletion, and extract and import put every row back");

    let (old, recover) = (orders.status().await?, ["recover", "orders", "--to-time", &time, "--yes"]);
    orders.patch(&json!({"backup": {"verifySchedule": null}})).await?;
    let pods = ["get", "pods", "-l", "outrigger.dev/cluster=orders", "-o", "jsonpath={..metadata.uid}"];
    let running = shop.run(&pods).await?;
    shop.set_secret("age", &json!({"identity": KEYS[1].1})).await?;
    refused(world, shop, &recover, "encrypted to another key").await?;
    ensure!(shop.run(&pods).await? == running, "a pod was stopped");
    shop.set_secret("age", &json!({"identity": KEYS[0].1})).await?;
    etcdctl(shop, POD, &["del", "--prefix", "rows/"]).await?;
    world.plugin(shop, &recover).await?;
    ensure_replaced(&old, &orders.ready().await?)?;
    ensure!(contents(shop, POD, &[]).await?.keys == good.keys, "the rollback has other keys");
    ensure!(
        reason(orders, "Archiving").await?.from > Some(time),
        "the status has the replaced cluster's window"
    );
    seen("a wrong key stops no pod, and recover --to-time restores the moment before the deletion");
    Ok(())
}

/// Waits until `BackedUp` has this reason.
pub(super) async fn reason(orders: &Subject, reason: &str) -> Result<ArchiveSummary> {
    let status = orders.until(reason, |status| {
        let found = status.conditions.iter().find(|found| found.type_ == "BackedUp");
        ensure!(found.is_some_and(|found| found.reason == reason), "{found:?}");
        Ok(())
    });
    status.await?.backup.and_then(|backup| backup.archive).context("no status.backup.archive")
}

/// Waits until the status says that every write is archived.
pub(super) async fn archived(orders: &Subject) -> Result<ArchiveSummary> {
    wait::until_ok("the last write in the archive", CHANGE, async || {
        let archive = reason(orders, "Archiving").await?;
        ensure!(archive.revision == Some(contents(&orders.kubectl, POD, &[]).await?.revision), "{archive:?}");
        Ok(archive)
    })
    .await
}

pub(super) async fn archiver(shop: &Kubectl) -> Result<PodProcess> {
    let pod = shop
        .run(&[
            "get",
            "pods",
            "-l",
            "outrigger.dev/archiver-of=orders",
            "-o",
            "jsonpath={.items[0].metadata.name}",
        ])
        .await?;
    PodProcess::find(shop, pod.trim(), "/outrigger\0backup\0archive").await?.context("no archiver")
}

async fn in_archiver(shop: &Kubectl, arguments: &[&str]) -> Result<String> {
    let command = [
        &["exec", "-i", "deploy/orders-archiver", "--", "/outrigger", "backup"],
        arguments,
        &["--identity=-"],
    ];
    let said = shop.try_run(&command.concat(), Some(KEYS[0].1)).await?;
    ensure!(said.ok, "{}", said.err);
    Ok(said.out)
}

/// Writes numbered rows during `work`, and returns when each was acknowledged.
async fn with_rows<T>(
    orders: &Subject,
    table: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<(T, Vec<Instant>)> {
    let (service, mut times) = (orders.service().await?, Vec::new());
    let done = tokio::select! {
        done = work => done?,
        Err(error) = write_rows(service, table, &mut times) => return Err(error),
    };
    ensure!(times.len() > 20, "only {} rows were written", times.len());
    Ok((done, times))
}

async fn write_rows(service: SocketAddr, table: &str, times: &mut Vec<Instant>) -> Result<()> {
    loop {
        let row = PutRequest {
            key: format!("{table}/{:06}", times.len()).into(),
            value: times.len().to_string().into(),
            ..<_>::default()
        };
        if Client::lazy(service)?.put(row, Duration::from_secs(1)).await.is_ok() {
            times.push(Instant::now());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The number of rows that etcdctl reads. They must have no hole.
async fn rows(shop: &Kubectl, table: &str) -> Result<usize> {
    let values = etcdctl(shop, POD, &["get", "--prefix", table, "--print-value-only"]).await?;
    ensure!(values.lines().enumerate().all(|(number, value)| value == number.to_string()), "{values}");
    Ok(values.lines().count())
}

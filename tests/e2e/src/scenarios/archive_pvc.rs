//! Continuous backup to a ReadWriteOnce PVC, through a gap, hibernation, two kinds of restore and its removal.

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::Phase;
use outrigger_tests::etcd_wire::{Client, DeleteRangeRequest};
use serde_json::json;

use super::point_in_time::{archived, archiver, reason};
use super::recover::etcdctl;
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, policy, seen};

const POD: &str = "orders-0";
const IS_GONE: [&str; 5] =
    ["wait", "--for=delete", "deployment/orders-archiver", "secret/orders-archiver", "--timeout=60s"];

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    kubectl.apply(&json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "files"}, "spec": spec}).to_string()).await?;
    policy::open_ports(kubectl, "orders", &[2379]).await?;
    let claim = json!({"claimName": "files"});
    let backup = json!({"to": {"persistentVolumeClaim": claim}, "continuous": {"windowDays": 1}});
    let orders = Subject::create(kubectl, "orders", &json!({"replicas": 1, "backup": backup})).await?;
    reason(&orders, "Archiving").await?;
    etcdctl(kubectl, POD, &["put", "config", "first"]).await?;
    let first = archived(&orders).await?;

    let process = archiver(kubectl).await?;
    process.signal("STOP").await?;
    reason(&orders, "ArchiverUnavailable").await?;
    let mut client = Client::lazy(orders.service().await?)?;
    // These entries change nothing, but make the member release its WAL.
    let padding = DeleteRangeRequest { key: vec![1; 1 << 20].into(), ..<_>::default() };
    for _ in 0..300 {
        client.delete(padding.clone(), CHANGE).await?;
    }
    etcdctl(kubectl, POD, &["put", "config", "second"]).await?;
    process.signal("KILL").await?;
    orders.was_told("ArchiveGap").await?;
    let second = archived(&orders).await?;
    ensure!(second.last_gap_after.is_some() && second.from > first.to, "{second:?}");
    seen("a stopped archiver holds no WAL; the gap is reported, and a Job takes a new base");

    orders.patch(&json!({"hibernated": true})).await?;
    orders
        .until("hibernation", |status| {
            (status.phase == Some(Phase::Hibernated)).then_some(()).context("awake")
        })
        .await?;
    kubectl.run(&IS_GONE).await?;
    let from = json!({"persistentVolumeClaim": claim, "latest": format!("{}/orders", kubectl.namespace()), "toRevision": first.revision});
    Subject::create(kubectl, "copy", &json!({"replicas": 1, "bootstrap": {"restoreFrom": {"from": from}}}))
        .await?;
    ensure!(etcdctl(kubectl, "copy-0", &["get", "config"]).await?.contains("first"));
    orders.patch(&json!({"hibernated": false})).await?;
    orders.ready().await?;
    etcdctl(kubectl, POD, &["put", "config", "third"]).await?;
    ensure!(archived(&orders).await?.from == second.from, "hibernation has cut the window");
    seen("restoreFrom reaches a revision before the gap, and the window survives hibernation");

    orders.patch(&json!({"backup": {"continuous": null}})).await?;
    kubectl.run(&IS_GONE).await?;
    world.plugin(kubectl, &["recover", "orders", "--to-end", "--yes"]).await?;
    ensure!(orders.ready().await?.backup.is_some_and(|backup| backup.archive.is_none()));
    ensure!(etcdctl(kubectl, POD, &["get", "config"]).await?.contains("third"));
    seen("without the field the archiver is deleted, and recover --to-end still has the last write");
    Ok(Outcome::default())
}

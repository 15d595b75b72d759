//! Rollbacks, lost namespaces, a move and new keys, after each of which a restore must return the newest data or stall.

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::Phase;
use outrigger_tests::archiver::KEYS;
use outrigger_tests::s3_server::{KEY, SECRET};
use serde_json::{Value, json};

use super::point_in_time::{archived, reason};
use super::recover::etcdctl;
use crate::kubectl::Kubectl;
use crate::subject::{Subject, condition, manifest};
use crate::{Outcome, World, seen, store};

const POD: &str = "orders-0";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let (old, new) = (kubectl.sibling("old"), kubectl.sibling("new"));
    store::start(kubectl).await?;
    roll_back_and_lose(world, kubectl, &old).await?;
    old.run(&["delete", "namespace", old.namespace()]).await?;

    let orders = install(kubectl, &new, &old).await?;
    write(&orders, "moved").await?;
    install(kubectl, &new, &old).await?;
    stalls(&orders, "has newer data").await?;
    orders.patch(&source(&json!({"latest": folder(&new)}))).await?;
    has_keys(&orders, "bad good moved").await?;
    seen("after a move, the old folder in the manifest does not override the newer data");

    rotate_keys(world, &orders).await?;
    Ok(Outcome::default())
}

async fn roll_back_and_lose(world: &World, of_store: &Kubectl, shop: &Kubectl) -> Result<()> {
    let orders = install(of_store, shop, shop).await?;
    let (good, bad) = (write(&orders, "good").await?, write(&orders, "bad").await?);
    let output = world.plugin(shop, &["recover", "orders", "--to-time", &good, "--dry-run"]).await?;
    ensure!(output.contains("has 1 keys") && output.contains("it chose"), "{output}");
    ensure!(orders.status().await?.recovery.is_none(), "the dry run has started a recovery");

    shop.run(&["create", "quota", "no-base", "--hard=count/raftbackups.outrigger.dev=0"]).await?;
    world.plugin(shop, &["recover", "orders", "--to-time", &good, "--yes"]).await?;
    orders.was_told("RecoveryVerified").await?;
    // The operator asks for a base once the new archive has its first segment.
    has_condition(&orders, "BackedUp", false, "no-base").await?;
    install(of_store, shop, shop).await?;
    stalls(&orders, "has no base").await?;
    orders.patch(&source(&json!({"allowPartial": true}))).await?;
    has_keys(&orders, "good").await?;
    seen("latest does not undo a rollback whose cluster was lost before its first base");

    reason(&orders, "Archiving").await?;
    world.plugin(shop, &["recover", "orders", "--to-time", &bad, "--yes"]).await?;
    has_keys(&orders, "bad good").await?;
    archived(&orders).await?;
    seen("recover reaches a time before the reinstallation");
    Ok(())
}

async fn rotate_keys(world: &World, orders: &Subject) -> Result<()> {
    let shop = &orders.kubectl;
    let credentials = |secret: &str| json!({"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": secret});
    archived(orders).await?;
    shop.set_secret("store-keys", &credentials("revoked")).await?;
    shop.set_secret("age", &json!({"identity": KEYS[1].1})).await?;
    // This restarts the archiver, whose variables then have the wrong secret.
    orders.patch(&json!({"backup": {"encryption": {"recipients": [KEYS[1].0]}}})).await?;
    has_condition(orders, "BackedUp", false, "SignatureDoesNotMatch").await?;
    orders.patch(&json!({"hibernated": true})).await?;
    orders
        .until("hibernation", |status| {
            (status.phase == Some(Phase::Hibernated)).then_some(()).context("awake")
        })
        .await?;
    has_condition(orders, "BackedUp", false, "only on the PVCs").await?;
    orders.patch(&json!({"hibernated": false})).await?;
    has_condition(orders, "BackedUp", false, "SignatureDoesNotMatch").await?;

    shop.set_secret("store-keys", &credentials(SECRET)).await?;
    // A change of the pod makes the kubelet refresh its Secrets now.
    shop.run(&["annotate", "pods", "-l", "outrigger.dev/archiver-of=orders", "refresh=now"]).await?;
    write(orders, "rotated").await?;
    world.plugin(shop, &["recover", "orders", "--to-end", "--yes"]).await?;
    has_keys(orders, "bad good moved rotated").await?;
    archived(orders).await?;
    world.plugin(shop, &["backup", "orders", "--base", "--wait"]).await?;
    seen("the archiver follows its Secret, and new recipients get a base that the new key alone restores");
    Ok(())
}

fn folder(shop: &Kubectl) -> String {
    format!("prod/{}/orders", shop.namespace())
}

fn source(from: &Value) -> Value {
    json!({"bootstrap": {"restoreFrom": {"from": from}}})
}

/// Deletes the namespace `shop`, and applies a manifest that restores the folder of the namespace `from`.
async fn install(of_store: &Kubectl, shop: &Kubectl, from: &Kubectl) -> Result<Subject> {
    shop.reset_namespace().await?;
    store::share(of_store, shop).await?;
    shop.set_secret("age", &json!({"identity": KEYS[0].1})).await?;
    let to = store::target(of_store, "store-keys");
    let from = json!({"s3": to.get("s3"), "latest": folder(from), "startEmptyIfNone": true});
    let backup = json!({"to": to, "continuous": {}, "encryption": {"recipients": [KEYS[0].0], "identitySecret": "age"}});
    let spec = json!({"replicas": 1, "backup": backup, "bootstrap": {"restoreFrom": {"from": from}}});
    shop.apply(&manifest("orders", &spec).to_string()).await?;
    Ok(Subject { kubectl: shop.clone(), name: "orders".to_owned() })
}

/// Writes a key after the first base, and returns when it was archived.
async fn write(orders: &Subject, key: &str) -> Result<String> {
    orders.ready().await?;
    reason(orders, "Archiving").await?;
    etcdctl(&orders.kubectl, POD, &["put", key, "1"]).await?;
    archived(orders).await?.to.context("no window")
}

async fn has_keys(orders: &Subject, expected: &str) -> Result<()> {
    orders.ready().await?;
    let keys = etcdctl(&orders.kubectl, POD, &["get", "", "--prefix", "--keys-only"]).await?;
    ensure!(keys.split_whitespace().eq(expected.split(' ')), "{keys:?}, not {expected:?}");
    Ok(())
}

async fn stalls(orders: &Subject, text: &str) -> Result<()> {
    has_condition(orders, "Stalled", true, text).await
}

pub(super) async fn has_condition(orders: &Subject, kind: &str, holds: bool, text: &str) -> Result<()> {
    let status = orders.until(text, |status| {
        let found = condition(status, kind);
        ensure!(found.as_ref().is_some_and(|found| found.0 == holds && found.1.contains(text)), "{found:?}");
        Ok(())
    });
    status.await.map(drop)
}

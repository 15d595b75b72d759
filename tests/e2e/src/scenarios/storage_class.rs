//! A change of `spec.storage.storageClassName`: to a class that is missing, to one that never binds, and to one that works.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::claims::{ensure_names, field, mounting, until_all, write_names};
use crate::kubectl::Kubectl;
use crate::scenarios::learners::kill_operators;
use crate::subject::{Subject, condition, ensure_same_cluster, ids};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

const PODS: [&str; 3] = ["db-0", "db-1", "db-2"];
const SIDECARS: &str = "outrigger-data-db-";
const FAST: &str = "e2e-fast";
const NEVER: &str = "e2e-never";

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let delete_classes = ["delete", "storageclass", FAST, NEVER, "--ignore-not-found"];
    kubectl.run(&delete_classes).await?;
    let db = Subject::create(kubectl, "db", &mounting(&["data"])).await?;
    write_names(kubectl, &PODS).await?;
    let writer = Writer::start(db.service().await?)?;
    never_binds(&db).await?;
    moves(&db).await?;
    ensure_names(kubectl, &PODS).await?;
    let proof = writer.finish().await?;
    sole_voter(&db).await?;
    kubectl.run(&delete_classes).await?;
    Ok(Outcome::of(proof))
}

async fn set_class(db: &Subject, class: Option<&str>) -> Result<()> {
    db.patch(&json!({"storage": {"storageClassName": class}})).await
}

/// Waits until the condition `StorageClassChanging` has this text.
async fn reports(db: &Subject, text: &str) -> Result<()> {
    db.until(text, |status| {
        let found = condition(status, "StorageClassChanging");
        ensure!(found.as_ref().is_some_and(|(_, message)| message.contains(text)), "{found:?}");
        Ok(())
    })
    .await
    .map(drop)
}

pub(super) async fn create_class(kubectl: &Kubectl, name: &str, provisioner: &Value) -> Result<()> {
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name},
        "provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer",
    });
    kubectl.apply(&class.to_string()).await
}

async fn never_binds(db: &Subject) -> Result<()> {
    let kubectl = &db.kubectl;
    let before = field(kubectl, SIDECARS, "/metadata/uid").await?;
    let replaced = async || {
        let now = field(kubectl, SIDECARS, "/metadata/uid").await?;
        anyhow::Ok(before.iter().filter(|(name, uid)| now.get(*name) != Some(uid)).count())
    };
    set_class(db, Some(NEVER)).await?;
    let message = db.told("Stalled").await?;
    ensure!(message.contains("\"e2e-never\" does not exist") && replaced().await? == 0, "{message}");
    seen("a class that does not exist is reported, and no volume is touched");
    create_class(kubectl, NEVER, &json!("kubernetes.io/no-provisioner")).await?;
    reports(db, "is not bound").await?;
    db.told("Available").await?;
    set_class(db, None).await?;
    db.ready().await?;
    ensure!(replaced().await? == 1, "{} volumes were replaced", replaced().await?);
    seen("a class that never binds costs one member until it is reverted");
    Ok(())
}

async fn moves(db: &Subject) -> Result<()> {
    let kubectl = &db.kubectl;
    let old = kubectl.run(&["get", "pvc/data-db-0", "-o", "jsonpath={.spec.storageClassName}"]).await?;
    let old = kubectl.get(&["storageclass", &old]).await?;
    create_class(kubectl, FAST, old.get("provisioner").unwrap_or(&Value::Null)).await?;
    let before = db.status().await?;
    // The new class cannot expand volumes, and the old volumes must not be expanded either: the size comes with the replacement.
    db.patch(&json!({"storage": {"storageClassName": FAST, "size": "2Gi"}})).await?;
    reports(db, "waiting for").await?;
    kill_operators().await?;
    // Two empty volumes at once would lose the quorum for good.
    let after = db.ready().await?;
    ensure_same_cluster(&before, &after)?;
    ensure!(
        ids(&after).values().all(|id| !ids(&before).values().any(|old| old == id)),
        "a member kept its ID"
    );
    let classes = field(kubectl, SIDECARS, "/spec/storageClassName").await?;
    ensure!(classes.values().all(|class| class == FAST), "Ready with {classes:?}");
    until_all(kubectl, SIDECARS, 3, "/status/capacity/storage", "2Gi").await?;
    seen("all sidecars move to the new class one at a time, with the operator killed on the way");
    Ok(())
}

async fn sole_voter(db: &Subject) -> Result<()> {
    db.patch(&json!({"replicas": 1})).await?;
    db.ready().await?;
    set_class(db, Some(NEVER)).await?;
    reports(db, "set spec.replicas to 3").await?;
    db.told("Stalled").await?;
    set_class(db, Some(FAST)).await?;
    db.ready().await?;
    until_all(&db.kubectl, SIDECARS, 3, "/spec/storageClassName", FAST).await?;
    seen("the volume of a sole voter is not replaced, and the status says what to do");
    Ok(())
}

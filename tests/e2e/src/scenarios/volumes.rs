//! The life of `spec.volumeClaimTemplates`: refused edits, growth, a new template, scale-down and deletion.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::claims::{ensure_names, field, mounting, template, until_all, until_templates, write_names};
use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::scenarios::learners::kill_operators;
use crate::subject::{Subject, condition};
use crate::{Outcome, World, seen};

const PODS: [&str; 3] = ["db-0", "db-1", "db-2"];

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let db = Subject::create(kubectl, "db", &mounting(&["data"])).await?;
    write_names(kubectl, &PODS).await?;
    refusals(&db).await?;
    growth(&db).await?;
    new_template(&db).await?;
    retention(&db).await?;
    Ok(Outcome::default())
}

fn with(field: &str, value: Value) -> Value {
    let mut changed = template("data", "1Gi");
    if let Some(Value::Object(spec)) = changed.get_mut("spec") {
        spec.insert(field.to_owned(), value);
    }
    changed
}

async fn refusals(db: &Subject) -> Result<()> {
    let data = || template("data", "1Gi");
    for (templates, expected) in [
        (json!([template("data", "512Mi")]), "volumes cannot shrink"),
        (json!([template("data", "lots")]), "must be a quantity"),
        (json!([with("storageClassName", json!("fast"))]), "storageClassName cannot be changed"),
        (json!([with("accessModes", json!(["ReadWriteMany"]))]), "accessModes"),
        (json!([with("selector", json!({"matchLabels": {"disk": "ssd"}}))]), "selector"),
        (json!([data(), data()]), "the same metadata.name"),
        (json!([data(), template("outrigger-data", "1Gi")]), "reserved for the sidecar"),
        (json!([data(), template("logs", "1Gi")]), "spec.hibernated"),
        (Value::Null, "spec.hibernated"),
    ] {
        let result = db.patch(&json!({"volumeClaimTemplates": templates})).await;
        // The error begins with the command, which repeats the field's name.
        let error = result.err().map(|error| error.to_string()).unwrap_or_default();
        let error = error.split_once("is invalid").map_or("", |(_, error)| error);
        ensure!(
            error.contains("spec.volumeClaimTemplates") && error.contains(expected),
            "{templates}: {error:?}"
        );
    }
    db.patch(&json!({"template": {"spec": {"volumes": [{"name": "data", "emptyDir": {}}]}}})).await?;
    let message = db.told("SpecInvalid").await?;
    ensure!(message.starts_with("spec.template.spec.volumes[0].name"), "{message}");
    db.patch(&json!({"template": {"spec": {"volumes": null}}})).await?;
    seen("a smaller size, immutable fields and colliding names are refused");
    Ok(())
}

async fn growth(db: &Subject) -> Result<()> {
    let kubectl = &db.kubectl;
    let before = Containers::of(kubectl, "db").await?;
    db.patch(&json!({"volumeClaimTemplates": [template("data", "2Gi")]})).await?;
    until_all(kubectl, "data-", 3, "/spec/resources/requests/storage", "2Gi").await?;
    kill_operators().await?;
    db.ready().await?;
    until_all(kubectl, "data-", 3, "/status/capacity/storage", "2Gi").await?;
    until_templates(kubectl, "db", "1Gi 2Gi").await?;
    Containers::of(kubectl, "db").await?.ensure_same_apps(&before)?;
    seen("the PVCs and the template grow without a restart, with the operator killed on the way");
    Ok(())
}

/// The template is added in the same edit that ends the hibernation.
async fn new_template(db: &Subject) -> Result<()> {
    db.patch(&json!({"hibernated": true, "deletionPolicy": "Delete"})).await?;
    db.until("no pods", |status| {
        ensure!(
            status.replicas == 0 && condition(status, "Ready").is_some_and(|(holds, _)| holds),
            "{status:?}"
        );
        Ok(())
    })
    .await?;
    let templates = [template("data", "2Gi"), template("logs", "1Gi")];
    let pod = mounting(&["data", "logs"]).get("template").cloned();
    db.patch(&json!({"hibernated": false, "volumeClaimTemplates": templates, "template": pod})).await?;
    db.ready().await?;
    until_all(&db.kubectl, "logs-", 3, "/status/phase", "Bound").await?;
    ensure_names(&db.kubectl, &PODS).await?;
    seen("the data outlives a hibernation, during which a second template is added");
    Ok(())
}

async fn retention(db: &Subject) -> Result<()> {
    let kubectl = &db.kubectl;
    db.patch(&json!({"replicas": 1})).await?;
    until_all(kubectl, "outrigger-data-", 1, "/status/phase", "Bound").await?;
    db.ready().await?;
    let left = field(kubectl, "data-", "/metadata/deletionTimestamp").await?;
    ensure!(left.len() == 3 && left.values().all(String::is_empty), "{left:?}");
    db.patch(&json!({"replicas": 3, "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}}))
        .await?;
    db.ready().await?;
    ensure_names(kubectl, &PODS).await?;
    db.patch(&json!({"replicas": 1})).await?;
    until_all(kubectl, "data-", 1, "/status/phase", "Bound").await?;
    ensure_names(kubectl, &["db-0"]).await?;
    seen("a scale-down deletes the application's PVCs only with whenScaled: Delete");
    kubectl.run(&["annotate", "pvc/data-db-0", "outrigger.dev/keep=by-hand"]).await?;
    until_all(kubectl, "data-", 1, "/metadata/ownerReferences/0/kind", "").await?;
    kubectl.run(&["delete", "raftcluster/db"]).await?;
    until_all(kubectl, "", 1, "/metadata/name", "data-db-0").await?;
    seen("deletionPolicy: Delete takes the application's PVCs too, except one that is marked to keep");
    Ok(())
}

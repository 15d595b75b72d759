//! A cluster that is deleted and recreated from its manifests, as GitOps tools and Velero do.

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::backup::{BackupPhase, RaftBackup, RaftBackupStatus};
use outrigger_tests::wait;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::scenarios::backup::status;
use crate::subject::{CHANGE, Subject, condition, manifest};
use crate::{Outcome, World, seen};

const NAME: &str = "db";
const POD: &str = "db-0";
/// A schedule that does not run during the scenario.
const RARELY: &str = "@yearly";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "files"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    kubectl.apply(&claim.to_string()).await?;
    let db = Subject::create(kubectl, NAME, &spec(Some(bootstrap(kubectl)))).await?;
    let first = db.status().await?;
    ensure!(first.restored.is_none() && condition(&first, "RestoreSkipped").is_none(), "{first:?}");
    db.was_told("StartingEmpty").await?;
    seen("with an empty store, the cluster starts empty");

    db.outrigger(POD, &["put", "answer", "42"]).await?;
    let backup = scheduled_backup(&db).await?;
    job_settings(kubectl, &backup).await?;
    let file = backup.status.and_then(|status| status.key).context("the backup has no file")?;
    db.outrigger(POD, &["del", "answer"]).await?;
    recreated_backups_do_not_run(&db).await?;

    // Had a recreated RaftBackup run, the latest file would be another one, without the key.
    delete_with_data(&db).await?;
    Subject::create(kubectl, NAME, &spec(Some(bootstrap(kubectl)))).await?;
    ensure!(db.outrigger(POD, &["get", "answer"]).await?.contains("42"), "the key was not restored");
    event(kubectl, "Restored", &format!("{file}, taken at 2")).await?;
    event(kubectl, "Restored", ": 1 keys").await?;
    seen("after the loss of its PVC, the same manifest restores the latest backup");

    let restored = db.status().await?.cluster_id.context("it has no cluster ID")?;
    world.plugin(kubectl, &["backup", NAME, "--wait"]).await?;
    delete_with_data(&db).await?;
    Subject::create(kubectl, NAME, &spec(None)).await?;
    blocked_backup(&db).await?;
    event(kubectl, "BackupWarning", &restored).await?;
    db.patch(&json!({"bootstrap": bootstrap(kubectl)})).await?;
    db.ready().await?;
    seen("a new, empty cluster warns about the earlier backups, and accepts the optional restore later");
    Ok(Outcome::default())
}

fn files() -> Value {
    json!({"claimName": "files"})
}

fn bootstrap(kubectl: &Kubectl) -> Value {
    let latest = format!("{}/{NAME}", kubectl.namespace());
    json!({"restoreFrom": {"from": {"persistentVolumeClaim": files(), "latest": latest, "startEmptyIfNone": true}}})
}

fn spec(bootstrap: Option<Value>) -> Value {
    let annotations = json!({"vault.hashicorp.com/agent-inject": "true", "iam.amazonaws.com/role": "backup"});
    let to = json!({"persistentVolumeClaim": files()});
    let mut spec = json!({
        "replicas": 1,
        "template": {"metadata": {"annotations": annotations}},
        "backup": {"to": to, "schedule": RARELY, "timeZone": "Europe/Berlin", "keep": {"last": 1}},
        "jobs": {"labels": {"egress": "s3"}, "resources": {"requests": {"cpu": 0.01, "memory": "32Mi"}, "limits": {"memory": "300Mi"}}},
    });
    if let (Value::Object(spec), Some(bootstrap)) = (&mut spec, bootstrap) {
        spec.insert("bootstrap".to_owned(), bootstrap);
    }
    spec
}

async fn backups(kubectl: &Kubectl) -> Result<Vec<RaftBackup>> {
    let list = kubectl.get(&["raftbackups"]).await?;
    Ok(serde_json::from_value(list.get("items").cloned().context("no items")?)?)
}

/// Waits until there are RaftBackups and `wanted` accepts all their statuses; returns them, sorted by name.
pub(super) async fn all_backups(
    kubectl: &Kubectl,
    wanted: impl Fn(&RaftBackupStatus) -> bool,
) -> Result<Vec<RaftBackup>> {
    wait::until_ok("the RaftBackups", CHANGE, async || {
        let found = backups(kubectl).await?;
        let are_all = found.iter().all(|backup| backup.status.as_ref().is_some_and(&wanted));
        ensure!(!found.is_empty() && are_all, "{found:?}");
        anyhow::Ok(found)
    })
    .await
}

/// Runs the schedule until it has made a backup, and returns the newest.
pub(super) async fn scheduled_backup(db: &Subject) -> Result<RaftBackup> {
    let is_complete = |status: &RaftBackupStatus| status.phase == Some(BackupPhase::Complete);
    db.patch(&json!({"backup": {"schedule": "0/1 * ? * *"}})).await?;
    all_backups(&db.kubectl, is_complete).await?;
    db.patch(&json!({"backup": {"schedule": RARELY}})).await?;
    db.ready().await?;
    all_backups(&db.kubectl, is_complete).await?.pop().context("there is no RaftBackup")
}

async fn job_settings(kubectl: &Kubectl, backup: &RaftBackup) -> Result<()> {
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let job = kubectl.get(&[&format!("job/{name}-save")]).await?;
    for (path, expected) in [
        ("metadata/labels/egress", Some("s3")),
        ("metadata/annotations/iam.amazonaws.com~1role", Some("backup")),
        ("metadata/annotations/vault.hashicorp.com~1agent-inject", None),
        ("spec/containers/0/resources/limits/memory", Some("300Mi")),
    ] {
        let found = job.pointer(&format!("/spec/template/{path}")).and_then(Value::as_str);
        ensure!(found == expected, "{path} is {found:?}");
    }
    seen("the Job has the labels and resources of spec.jobs, the template's role, and no injector");
    Ok(())
}

/// Recreates the RaftCluster and its RaftBackups without their status, and keeps the PVCs.
async fn recreated_backups_do_not_run(db: &Subject) -> Result<()> {
    let kubectl = &db.kubectl;
    let saved = backups(kubectl).await?;
    delete(db).await?;
    kubectl.run(&["delete", "raftbackups", "--all"]).await?;
    kubectl.apply(&manifest(NAME, &spec(Some(bootstrap(kubectl)))).to_string()).await?;
    for RaftBackup { metadata, spec, .. } in saved {
        let metadata = json!({"name": metadata.name, "labels": metadata.labels});
        let copy = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup", "metadata": metadata, "spec": spec});
        kubectl.apply(&copy.to_string()).await?;
    }
    db.ready().await?;
    all_backups(kubectl, |status| {
        status.message.as_ref().is_some_and(|message| message.starts_with("not run"))
    })
    .await?;
    seen("recreated RaftBackups of the schedule do not run");
    Ok(())
}

/// A backup whose pod cannot mount a ConfigMap says so, and completes once the spec is corrected.
async fn blocked_backup(db: &Subject) -> Result<()> {
    let s3 = json!({"endpoint": "https://127.0.0.1", "bucket": "backups", "caConfigMap": "no-such-ca"});
    db.patch(&json!({"backup": {"to": {"s3": s3, "persistentVolumeClaim": null}}})).await?;
    let backup = json!({
        "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup", "metadata": {"name": "blocked"}, "spec": {"cluster": NAME},
    });
    db.kubectl.apply(&backup.to_string()).await?;
    let until = async |phase: BackupPhase, text: &str| {
        wait::until_ok("the blocked backup", CHANGE, async || {
            let status = status(&db.kubectl, "blocked").await?;
            let has_text = status.message.as_ref().is_some_and(|message| message.contains(text));
            ensure!(status.phase == Some(phase) && has_text, "{status:?}");
            anyhow::Ok(())
        })
        .await
    };
    until(BackupPhase::Pending, "no-such-ca").await?;
    db.patch(&json!({"backup": {"to": {"s3": null, "persistentVolumeClaim": files()}}})).await?;
    until(BackupPhase::Complete, "another cluster").await?;
    seen("a backup whose pod cannot mount a volume is Pending, says why, and picks up the corrected spec");
    Ok(())
}

/// Deletes the RaftCluster, and waits until its objects are garbage collected.
async fn delete(db: &Subject) -> Result<()> {
    db.kubectl.run(&["delete", "raftcluster", NAME]).await?;
    let kinds = "pods,statefulsets,services,configmaps,secrets,poddisruptionbudgets,networkpolicies";
    wait::until_ok("the deletion of the cluster's objects", CHANGE, async || {
        let left = db.kubectl.run(&["get", kinds, "-l", "outrigger.dev/cluster=db", "-o", "name"]).await?;
        ensure!(left.is_empty(), "there is still {left}");
        anyhow::Ok(())
    })
    .await
}

async fn delete_with_data(db: &Subject) -> Result<()> {
    delete(db).await?;
    db.kubectl.run(&["delete", "pvc", &format!("outrigger-data-{POD}")]).await.map(drop)
}

/// Waits for an Event with this reason whose message contains `text`.
async fn event(kubectl: &Kubectl, reason: &str, text: &str) -> Result<()> {
    let selector = format!("reason={reason}");
    wait::until_ok(&format!("the Event {reason}"), CHANGE, async || {
        let arguments =
            ["get", "events", "--field-selector", &selector, "-o", "jsonpath={.items[*].message}"];
        let messages = kubectl.run(&arguments).await?;
        ensure!(messages.contains(text), "{text:?} is not in {messages:?}");
        anyhow::Ok(())
    })
    .await
}

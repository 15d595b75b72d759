//! One manifest through a rollback, a recreation, a drill at another site and an upload.

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};

use super::histories::has_condition;
use super::recover::{contents, etcdctl};
use crate::kubectl::{Kubectl, tell};
use crate::subject::{CHANGE, Subject, manifest};
use crate::{Outcome, World, seen, store};

const POD: &str = "db-0";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    store::start(kubectl).await?;
    let db = Subject::create(kubectl, "db", &spec(kubectl, &home(kubectl), json!({}))).await?;
    etcdctl(kubectl, POD, &["put", "cfg", "production"]).await?;
    ensure!(contents(kubectl, POD, &[]).await?.revision > 1 << 50, "startEmptyIfNone starts below the floor");
    let granted = etcdctl(kubectl, POD, &["lease", "grant", "3600"]).await?;
    let lease = granted.split(' ').nth(1).context("no lease")?;
    etcdctl(kubectl, POD, &["put", "lock", "old", "--lease", lease]).await?;
    etcdctl(kubectl, POD, &["put", "sync/names", "old"]).await?;
    backup(world, kubectl, "b1").await?;
    tokio::try_join!(upload(world, kubectl), recreate_after_a_rollback(world, &db))?;
    drill(world, &db).await?;
    Ok(Outcome::default())
}

fn home(kubectl: &Kubectl) -> String {
    format!("prod/{}/db", kubectl.namespace())
}

/// A spec that restores `latest`, with the fields of `more`.
fn spec(kubectl: &Kubectl, latest: &str, more: Value) -> Value {
    let to = store::target(kubectl, "store-keys");
    let from = json!({"s3": to.get("s3"), "latest": latest, "startEmptyIfNone": true});
    let mut spec = json!({"replicas": 1, "backup": {"to": to}, "bootstrap": {"restoreFrom": {"from": from}}});
    if let (Value::Object(spec), Value::Object(more)) = (&mut spec, more) {
        spec.extend(more);
    }
    spec
}

/// Takes a backup, and returns its key and its warning.
async fn backup(world: &World, kubectl: &Kubectl, name: &str) -> Result<(String, String)> {
    world.plugin(kubectl, &["backup", "db", "--name", name, "--wait"]).await?;
    let status = super::backup::status(kubectl, name).await?;
    Ok((status.key.context("the backup has no file")?, status.message.unwrap_or_default()))
}

/// Deletes the RaftCluster with its PVC, and applies it again.
async fn recreate(kubectl: &Kubectl, spec: &Value) -> Result<()> {
    kubectl.run(&["delete", "raftcluster/db", "--cascade=foreground"]).await?;
    kubectl.run(&["delete", "pvc/outrigger-data-db-0", "--ignore-not-found"]).await?;
    kubectl.apply(&manifest("db", spec).to_string()).await
}

async fn keys(kubectl: &Kubectl, pod: &str) -> Result<String> {
    let keys = etcdctl(kubectl, pod, &["get", "", "--prefix"]).await?;
    Ok(keys.split_whitespace().collect::<Vec<_>>().join(" "))
}

async fn excluded_keys(of: &Subject) -> Result<Option<i64>> {
    Ok(of.ready().await?.restored.and_then(|restored| restored.snapshot?.excluded_keys))
}

async fn watcher_prints(kubectl: &Kubectl, text: &str) -> Result<()> {
    wait::until_ok(text, CHANGE, async || {
        let log = kubectl.run(&["logs", "watcher"]).await?;
        ensure!(log.contains(text), "the watcher has printed {log:?}");
        anyhow::Ok(())
    })
    .await
}

async fn recreate_after_a_rollback(world: &World, db: &Subject) -> Result<()> {
    let kubectl = &db.kubectl;
    world.plugin(kubectl, &["recover", "db", "--from-backup", "b1", "--yes"]).await?;
    let id = db.ready().await?.cluster_id.context("no cluster ID")?;
    // The operator backs up a recovered cluster at once. The next write must be in no backup.
    db.until("the first backup", |status| {
        let key = status.backup.as_ref().and_then(|backup| backup.key.as_deref()).unwrap_or_default();
        ensure!(key.contains(&id), "the last backup is {key:?}");
        Ok(())
    })
    .await?;
    etcdctl(kubectl, POD, &["put", "cfg", "rolled-back"]).await?;
    let served = contents(kubectl, POD, &[]).await?.revision;
    let command = ["/etcdctl", "--endpoints=db-client:2379", "watch", "cfg", &format!("--rev={served}")];
    let image = ["--image=localhost/outrigger-test/etcdctl:1", "--image-pull-policy=Never"];
    kubectl
        .run(&[&["run", "watcher", "--restart=Never"], &image[..], &["--command", "--"], &command].concat())
        .await?;
    watcher_prints(kubectl, "rolled-back").await?;

    let on_restore = json!({"onRestore": {"excludeLeasedKeys": true, "excludePrefixes": ["sync/"]}});
    recreate(kubectl, &spec(kubectl, &home(kubectl), on_restore)).await?;
    ensure!(excluded_keys(db).await? == Some(2), "{:?}", db.status().await?.restored);
    ensure!(keys(kubectl, POD).await? == "cfg production", "{}", keys(kubectl, POD).await?);
    let revision = contents(kubectl, POD, &[]).await?.revision;
    ensure!(served < revision && revision < 1 << 53, "from {served} to {revision}");
    watcher_prints(kubectl, "required revision has been compacted").await?;
    seen(&format!(
        "a restore after a rollback goes from revision {served} to {revision}, cancels the watch, and excludes 2 keys"
    ));
    Ok(())
}

async fn upload(world: &World, kubectl: &Kubectl) -> Result<()> {
    let read = "/busybox base64 $(/busybox find /data/backups -name '*-b1-*.db')";
    let encoded = kubectl.run(&["exec", "store", "--", "/busybox", "sh", "-c", read]).await?;
    let file = std::env::temp_dir().join(format!("outrigger-e2e-upload-{}", std::process::id()));
    let file = file.display().to_string();
    tell("sh", &["-c", "base64 -d >\"$0\"", &file], Some(&encoded)).await?;
    let spec = json!({"replicas": 1, "bootstrap": {"restoreFrom": {"upload": true}}});
    kubectl.apply(&manifest("copy", &spec).to_string()).await?;
    let uploaded = world.plugin(kubectl, &["upload", "copy", "-f", &file, "--exclude-leased-keys"]).await;
    tokio::fs::remove_file(&file).await?;
    uploaded?;
    ensure!(excluded_keys(&Subject { kubectl: kubectl.clone(), name: "copy".to_owned() }).await? == Some(1));
    ensure!(keys(kubectl, "copy-0").await? == "cfg production sync/names old");
    seen("upload --exclude-leased-keys restores everything but the lock");
    Ok(())
}

/// There is one Kubernetes cluster here, so the drill names its site instead of having another CA.
async fn drill(world: &World, db: &Subject) -> Result<()> {
    let (kubectl, home) = (&db.kubectl, home(&db.kubectl));
    let folder =
        async || anyhow::Ok(format!("{home}/{}", db.ready().await?.cluster_id.context("no cluster ID")?));
    let (key, warning) = backup(world, kubectl, "b2").await?;
    ensure!(key.contains(".site-") && warning.is_empty(), "{key}: {warning}");
    let production = folder().await?;

    let elsewhere = json!({"jobs": {"env": [{"name": "OUTRIGGER_SITE", "value": "drill"}]}});
    let with_leader = json!({"leaderService": {}, "jobs": elsewhere.get("jobs")});
    recreate(kubectl, &spec(kubectl, &home, with_leader)).await?;
    has_condition(db, "Stalled", true, "spec.onRestore is required with spec.leaderService").await?;
    db.patch(&json!({"onRestore": {"excludeLeasedKeys": true}})).await?;
    let copy = folder().await?;
    etcdctl(kubectl, POD, &["put", "cfg", "drill"]).await?;
    let (_, warning) = backup(world, kubectl, "b3").await?;
    ensure!(warning.contains("unconfirmed") && warning.contains(&production), "{warning}");
    db.was_told("BackupWarning").await?;
    db.patch(&json!({"backup": {"schedule": "@yearly"}})).await?;
    has_condition(db, "BackedUp", false, "none has replaced the others").await?;

    recreate(kubectl, &spec(kubectl, &home, elsewhere)).await?;
    let stalled = db.told("Stalled").await?;
    ensure!(stalled.contains(&production) && stalled.contains(&copy), "{stalled}");
    db.patch(&json!({"bootstrap": {"restoreFrom": {"from": {"latest": production}}}})).await?;
    has_condition(db, "Stalled", true, "has newer data").await?;
    db.patch(&json!({"bootstrap": {"restoreFrom": {"discardClusterIDs": [copy.rsplit('/').next()]}}}))
        .await?;
    let id = db.ready().await?.cluster_id.context("no cluster ID")?;
    ensure!(keys(kubectl, POD).await? == "cfg production");
    seen("a drill's backup warns, and a restore of latest stops until a folder is chosen");

    kubectl.run(&["annotate", "raftcluster/db", &format!("outrigger.dev/take-over-backups={id}")]).await?;
    let (key, warning) = backup(world, kubectl, "b4").await?;
    ensure!(key.ends_with(".site-drill.db") && warning.is_empty(), "{key}: {warning}");
    seen("after the annotation, the new site's backups are confirmed");
    Ok(())
}

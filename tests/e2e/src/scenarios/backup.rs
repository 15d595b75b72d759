use anyhow::{Result, ensure};
use outrigger_resources::crd::backup::{BackupPhase, RaftBackup, RaftBackupStatus};
use outrigger_tests::wait;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, condition, manifest};
use crate::writer::Writer;
use crate::{Outcome, World, seen, store};

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    store::start(kubectl).await?;
    let to = store::target(kubectl, "store-keys");
    let backup = json!({"to": to, "schedule": "* * * * *", "keep": {"last": 2}});
    let orders = Subject::create(kubectl, "stored", &json!({ "backup": backup })).await?;
    let writer = Writer::start(orders.service().await?)?;
    let said = world.plugin(kubectl, &["backup", "stored", "--name", "first", "--wait"]).await?;
    ensure!(said.contains("first complete") && said.contains("prod/e2e-backup/stored/"), "{said}");
    seen("a backup into an S3 server with TLS, under load");
    disturbed(kubectl, &orders).await?;
    refused(world, kubectl, &orders).await?;
    let scheduled = orders
        .until("a backup of the schedule", |status| {
            let name = status.backup.as_ref().and_then(|backup| backup.name.clone()).unwrap_or_default();
            ensure!(name.starts_with("stored-2"), "the newest backup is {name:?}");
            ensure!(condition(status, "BackedUp").is_some_and(|(holds, _)| holds), "it is not said");
            Ok(())
        })
        .await?;
    seen(&format!("the schedule's backup: {:?}", scheduled.backup.and_then(|backup| backup.key)));
    let proof = writer.finish().await?;
    world.plugin(kubectl, &["backup", "stored", "--name", "last", "--wait"]).await?;
    let before = everything(&orders).await?;
    restored(kubectl, &before).await?;
    Ok(Outcome::of(proof))
}

/// All keys and values, as etcdctl prints them.
pub(crate) async fn everything(of: &Subject) -> Result<String> {
    let pod = format!("{}-0", of.name);
    of.kubectl.run(&["exec", &pod, "-c", "app", "--", "/etcdctl", "get", "", "--prefix"]).await
}

pub(crate) async fn status(kubectl: &Kubectl, name: &str) -> Result<RaftBackupStatus> {
    let found = kubectl.get(&[&format!("raftbackup/{name}")]).await?;
    Ok(serde_json::from_value::<RaftBackup>(found)?.status.unwrap_or_default())
}

/// Asks for a backup without the plugin.
async fn begin(kubectl: &Kubectl, name: &str) -> Result<()> {
    let backup = json!({
        "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup",
        "metadata": {"name": name}, "spec": {"cluster": "stored"},
    });
    kubectl.apply(&backup.to_string()).await
}

/// A backup whose Job's pod, whose leader and whose operators are killed is complete all the same.
async fn disturbed(kubectl: &Kubectl, orders: &Subject) -> Result<()> {
    begin(kubectl, "disturbed").await?;
    let pods = ["get", "pods", "-l", "batch.kubernetes.io/job-name=disturbed-save", "-o", "name"];
    let pod = wait::until_ok("the Job's pod", CHANGE, async || {
        let pod = kubectl.run(&pods).await?;
        ensure!(!pod.trim().is_empty(), "there is none");
        anyhow::Ok(pod.trim().to_owned())
    })
    .await?;
    kubectl.run(&["delete", &pod, "--grace-period=0", "--force"]).await?;
    kubectl.run(&["delete", "pod", &orders.leader().await?, "--wait=false"]).await?;
    let operators = ["delete", "pod", "-l", "app.kubernetes.io/name=outrigger-operator", "--wait=false"];
    Kubectl::new("outrigger-system").run(&operators).await?;
    wait::until_ok("the disturbed backup", CHANGE, async || {
        let status = status(kubectl, "disturbed").await?;
        ensure!(status.phase == Some(BackupPhase::Complete), "{status:?}");
        anyhow::Ok(())
    })
    .await?;
    seen("its Job's pod, the leader and the operators are killed: it is complete all the same");
    Ok(())
}

/// A wrong key is told with the store's own code, and where to mend it.
async fn refused(world: &World, kubectl: &Kubectl, orders: &Subject) -> Result<()> {
    orders.patch(&json!({"backup": {"to": store::target(kubectl, "wrong-keys")}})).await?;
    let failed = world.plugin(kubectl, &["backup", "stored", "--name", "refused", "--wait"]).await;
    orders.patch(&json!({"backup": {"to": store::target(kubectl, "store-keys")}})).await?;
    let said = failed.err().map(|error| error.to_string()).unwrap_or_default();
    ensure!(said.contains("SignatureDoesNotMatch") && said.contains("credentialsSecret"), "{said:?}");
    seen("with a wrong key it fails, with the store's code and the field");
    // Suspended, so that no scheduled one waits for the same.
    orders.patch(&json!({"backup": {"serviceAccountName": "nobody", "suspend": true}})).await?;
    begin(kubectl, "held").await?;
    wait::until_ok("why the Job has no pod", CHANGE, async || {
        let status = status(kubectl, "held").await?;
        ensure!(status.phase == Some(BackupPhase::Pending), "{status:?}");
        let said = status.message.unwrap_or_default();
        ensure!(said.contains("its pod is refused") && said.contains("nobody"), "{said:?}");
        anyhow::Ok(())
    })
    .await?;
    orders.patch(&json!({"backup": {"serviceAccountName": null, "suspend": false}})).await?;
    wait::until_ok("the backup, once the spec is mended", CHANGE, async || {
        let status = status(kubectl, "held").await?;
        ensure!(status.phase == Some(BackupPhase::Complete), "{status:?}");
        anyhow::Ok(())
    })
    .await?;
    seen("with a service account that is not there it says so, and goes on once the spec is mended");
    Ok(())
}

/// A new cluster begins with the backup; a typo in its name founds nothing, and is mended by an edit.
async fn restored(kubectl: &Kubectl, before: &str) -> Result<()> {
    let from = |backup: &str| json!({"bootstrap": {"restoreFrom": {"backup": backup}}});
    let again = Subject { kubectl: kubectl.clone(), name: "again".to_owned() };
    kubectl.apply(&manifest("again", &from("lost")).to_string()).await?;
    let said = again.told("Stalled").await?;
    ensure!(said.contains("lost"), "{said}");
    ensure!(again.status().await?.cluster_id.is_none(), "a cluster was founded without the snapshot");
    kubectl.apply(&manifest("again", &from("last")).to_string()).await?;
    let status = again.ready().await?;
    ensure!(status.restored.is_some(), "its status does not say what it began with");
    let after = everything(&again).await?;
    ensure!(after == before, "other keys than before: {after} and not {before}");
    seen("a new cluster begins with the backup, after a typo in its name was mended");
    Ok(())
}

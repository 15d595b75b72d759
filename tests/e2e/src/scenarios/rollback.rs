//! `kubectl outrigger recover --from-backup` on a healthy cluster.

use anyhow::{Result, ensure};
use serde_json::json;

use super::learners::kill_operators;
use super::recover::{contents, ensure_replaced, ensure_retired, etcdctl, refused};
use crate::kubectl::Kubectl;
use crate::subject::{Subject, ensure_same_cluster, ids};
use crate::{Outcome, World, seen, store};

const POD: &str = "orders-0";
const ROLL_BACK: [&str; 5] = ["recover", "orders", "--from-backup", "good", "--yes"];

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let spec = json!({"backup": {"to": store::target(kubectl, "store-keys")}});
    let (orders, ()) = tokio::try_join!(Subject::create(kubectl, "orders", &spec), store::start(kubectl))?;
    etcdctl(kubectl, POD, &["put", "config", "good"]).await?;
    let good = contents(kubectl, POD, &[]).await?;
    world.plugin(kubectl, &["backup", "orders", "--name", "good", "--wait"]).await?;
    etcdctl(kubectl, POD, &["put", "config", "bad"]).await?;
    let (old, bad) = (orders.status().await?, contents(kubectl, POD, &[]).await?);
    refused(world, kubectl, &["recover", "orders", "--from-backup", "goood", "--yes"], "no such RaftBackup")
        .await?;

    let secret = kubectl.get(&["secret/store-keys"]).await?;
    kubectl.run(&["delete", "secret/store-keys"]).await?;
    refused(world, kubectl, &ROLL_BACK, "store-keys").await?;
    world.plugin(kubectl, &["recover", "orders", "--cancel"]).await?;
    let resumed = orders.ready().await?;
    ensure_same_cluster(&old, &resumed)?;
    ensure!(ids(&resumed) == ids(&old), "the members have changed");
    ensure!(contents(kubectl, POD, &[]).await?.keys == bad.keys, "the canceled rollback has changed keys");
    seen(
        "a backup that cannot be read blocks the rollback, and --cancel brings the old cluster back unchanged",
    );

    let restored = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "store-keys"}, "data": secret.get("data")});
    kubectl.apply(&restored.to_string()).await?;
    let kill_midway = async {
        let is_checking = |step: &str| step.contains("copying") || step.contains("snapshot");
        orders
            .until("the backup's transfer", |status| {
                let step = status.operation.as_ref().map(|operation| operation.step.as_str());
                ensure!(step.is_some_and(is_checking) || status.cluster_id != old.cluster_id, "{step:?}");
                Ok(())
            })
            .await?;
        kill_operators().await
    };
    let (output, ()) = tokio::try_join!(world.plugin(kubectl, &ROLL_BACK), kill_midway)?;
    ensure!(output.contains("Every later write is LOST") && output.contains("Recovered"), "{output}");
    ensure_replaced(&old, &orders.ready().await?)?;
    let after = contents(kubectl, "orders-1", &[]).await?;
    ensure!(after.keys == good.keys && after.revision > bad.revision, "{} at {}", after.keys, after.revision);
    ensure_retired(&orders, "orders-1", &old).await?;
    seen(
        "with the operator killed midway, the cluster has the backup's keys at a higher revision, and keeps the old data",
    );
    Ok(Outcome::default())
}

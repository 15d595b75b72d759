//! A node with an application's local volume is lost: the operator deletes nothing until a person has decided.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::claims::{ensure_names, field, mounting, write_names};
use crate::containers::Containers;
use crate::kubectl::{Kubectl, tell};
use crate::scenarios::learners::kill_operators;
use crate::scenarios::lost_node::{link, victim};
use crate::subject::{Subject, condition, ids};
use crate::{Outcome, World, seen};

const PODS: [&str; 3] = ["db-0", "db-1", "db-2"];

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    // Only the test cluster has links that can be cut.
    world.audit_log()?;
    let mut spec = mounting(&["data"]);
    if let Value::Object(spec) = &mut spec {
        spec.insert("repair".to_owned(), json!({"unhealthyAfter": "5s"}));
    }
    let db = Subject::create(kubectl, "db", &spec).await?;
    write_names(kubectl, &PODS).await?;
    let (pod, node) = victim(kubectl, ids(&db.status().await?).keys()).await?;
    link("cut", &node).await?;
    let result = decide(world, &db, &pod, &node).await;
    link("heal", &node).await?;
    result?;
    let others: Vec<&str> = PODS.into_iter().filter(|other| *other != pod).collect();
    ensure_names(kubectl, &others).await?;
    // The next scenario needs the node.
    kubectl.run(&["wait", "--for=condition=Ready", "node", &node, "--timeout=120s"]).await?;
    Ok(Outcome::default())
}

async fn decide(world: &World, db: &Subject, pod: &str, node: &str) -> Result<()> {
    let kubectl = &db.kubectl;
    let (claims, pods) = (field(kubectl, "", "/metadata/uid").await?, Containers::of(kubectl, "db").await?);
    db.told("VolumePinned").await?;
    kill_operators().await?;
    let advice = db.told("Stalled").await?;
    db.was_told("VolumePinned").await?;
    ensure!(advice.contains(node) && advice.contains(&format!("data-{pod}")), "{advice}");
    let shown = world.plugin(kubectl, &["status", "db"]).await?;
    ensure!(shown.contains("VolumePinned"), "{shown}");
    let deleted = field(kubectl, "", "/metadata/deletionTimestamp").await?;
    ensure!(
        deleted.values().all(String::is_empty) && field(kubectl, "", "/metadata/uid").await? == claims,
        "{deleted:?}"
    );
    ensure!(Containers::of(kubectl, "db").await?.pod(pod)?.uid == pods.pod(pod)?.uid, "{pod} was recreated");
    seen(&format!("{node} is cut off: {pod} and its PVCs stay, and the status asks for a decision"));

    let command = advice
        .split('`')
        .nth(1)
        .and_then(|command| command.strip_prefix("kubectl "))
        .context("no command")?;
    let said = tell("kubectl", &command.split(' ').collect::<Vec<_>>(), None).await?;
    ensure!(said.ok, "kubectl {command}: {}", said.err);
    let status = db.ready().await?;
    ensure!(condition(&status, "VolumePinned").is_none(), "{status:?}");
    ensure!(Containers::of(kubectl, "db").await?.pod(pod)?.node != node, "{pod} is still on {node}");
    let now = field(kubectl, "", "/metadata/uid").await?;
    let replaced: Vec<&String> = claims.keys().filter(|name| now.get(*name) != claims.get(*name)).collect();
    ensure!(replaced.len() == 2 && replaced.iter().all(|name| name.ends_with(pod)), "replaced: {replaced:?}");
    seen("after the command in the status, the pod moves to another node with empty volumes");
    Ok(())
}

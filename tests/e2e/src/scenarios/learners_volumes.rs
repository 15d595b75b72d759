//! What voters have, learners have too: `serviceName`, volumes that grow, updates in place, and a change of the storage class.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::in_place::OTHER_IMAGE;
use super::learners::kill_operators;
use super::storage_class::create_class;
use crate::claims::{ensure_names, field, mounting, template, until_all, until_templates, write_names};
use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::subject::Subject;
use crate::{Outcome, World, seen};

const LEARNER: &str = "db-learners-0";
const CLASS: &str = "e2e-learners";

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let mut spec = mounting(&["data"]);
    let more = [("learners".to_owned(), json!(1)), ("serviceName".to_owned(), json!("db-all"))];
    spec.as_object_mut().context("the spec")?.extend(more);
    let db = Subject::create(kubectl, "db", &spec).await?;
    write_names(kubectl, &[LEARNER]).await?;
    let endpoint = format!("--endpoints={LEARNER}.db-all:2379");
    kubectl.run(&["exec", "db-0", "-c", "app", "--", "/etcdctl", &endpoint, "put", "key", "value"]).await?;
    seen("a learner has its own volume, and a DNS name under spec.serviceName");

    let containers = async || Containers::selected(kubectl, "outrigger.dev/member-of=db").await;
    let before = containers().await?;
    before.pod(LEARNER)?;
    db.patch(&json!({"volumeClaimTemplates": [template("data", "2Gi")], "sidecar": {"image": OTHER_IMAGE}}))
        .await?;
    until_all(kubectl, "data-", 4, "/status/capacity/storage", "2Gi").await?;
    db.ready().await?;
    containers().await?.ensure_updated_in_place(&before, OTHER_IMAGE)?;
    until_templates(kubectl, "db-learners", "1Gi 2Gi").await?;
    seen("its volume grows and its sidecar is updated, without a restart of its application");

    let old = kubectl.run(&["get", "pvc/data-db-0", "-o", "jsonpath={.spec.storageClassName}"]).await?;
    let old = kubectl.get(&["storageclass", &old]).await?;
    create_class(kubectl, CLASS, old.get("provisioner").unwrap_or(&Value::Null)).await?;
    db.patch(&json!({"storage": {"storageClassName": CLASS}})).await?;
    until_all(kubectl, "outrigger-data-db-0", 1, "/spec/storageClassName", CLASS).await?;
    kill_operators().await?;
    db.ready().await?;
    let classes = field(kubectl, "outrigger-data-", "/spec/storageClassName").await?;
    ensure!(classes.len() == 4 && classes.values().all(|class| class == CLASS), "Ready with {classes:?}");
    ensure_names(kubectl, &[LEARNER]).await?;
    kubectl.run(&["delete", "storageclass", CLASS]).await?;
    seen("its sidecar moves to a new storage class, and its application's volume stays");
    Ok(Outcome::default())
}

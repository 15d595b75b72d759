//! Deletes the namespace of the database and installs it again. Only the store and the PVs of `pgdata` survive.

use anyhow::{Context, Result};
use serde_json::{Map, Value, json};

use crate::kubectl::Kubectl;

const MANIFESTS: [&str; 5] = [
    "service/pg-databases",
    "secret/pg-passwords",
    "configmap/pg-patroni",
    "secret/store-keys",
    "configmap/store-ca",
];

pub(super) async fn lose(kubectl: &Kubectl) -> Result<()> {
    let namespace = format!("namespace/{}", kubectl.namespace());
    let pvcs = kubectl.run(&["get", "pvc", "-o", "name"]).await?;
    let (mut objects, mut volumes) = (Vec::new(), Vec::new());
    for name in [namespace.as_str()]
        .into_iter()
        .chain(MANIFESTS)
        .chain(pvcs.lines().filter(|pvc| pvc.contains("/pgdata-")))
    {
        let object = manifest(kubectl, name).await?;
        volumes.extend(
            object.pointer("/spec/volumeName").and_then(Value::as_str).map(|name| format!("pv/{name}")),
        );
        objects.push(object);
    }
    let mut cluster = manifest(kubectl, "raftcluster/pg").await?;
    let from = json!({"s3": cluster.pointer("/spec/backup/to/s3"), "latest": format!("prod/{}/pg", kubectl.namespace())});
    let spec = cluster.get_mut("spec").and_then(Value::as_object_mut).context("no spec")?;
    spec.insert("bootstrap".to_owned(), json!({"restoreFrom": {"from": from}}));
    objects.push(cluster);

    for volume in &volumes {
        kubectl.patch(volume, &json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}})).await?;
    }
    kubectl.run(&["delete", &namespace]).await?;
    for volume in &volumes {
        kubectl.patch(volume, &json!({"spec": {"claimRef": {"uid": null, "resourceVersion": null}}})).await?;
    }
    kubectl.apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string()).await?;
    for volume in &volumes {
        kubectl.run(&["wait", "--for=jsonpath={.status.phase}=Bound", volume, "--timeout=120s"]).await?;
        kubectl.patch(volume, &json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}})).await?;
    }
    Ok(())
}

/// An object without its status, and with only the name and labels of its metadata.
pub(super) async fn manifest(kubectl: &Kubectl, name: &str) -> Result<Value> {
    let mut object: Map<String, Value> = serde_json::from_value(kubectl.get(&[name]).await?)?;
    object.remove("status");
    let metadata = object.get_mut("metadata").and_then(Value::as_object_mut).context("no metadata")?;
    metadata.retain(|field, _| field == "name" || field == "labels");
    Ok(object.into())
}

//! The application's volumes in a scenario: their spec, their PVCs and the files on them.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::subject::CHANGE;

/// A claim template.
pub(crate) fn template(name: &str, size: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}})
}

/// The fields of a spec whose application mounts a volume of 1Gi at `/NAME` for each name.
pub(crate) fn mounting(names: &[&str]) -> Value {
    let mounts: Vec<Value> =
        names.iter().map(|name| json!({"name": name, "mountPath": format!("/{name}")})).collect();
    let app = json!({
        "name": "app", "image": "localhost/outrigger-test/etcdctl:1", "imagePullPolicy": "Never",
        "command": ["/busybox", "sleep", "1000000"], "volumeMounts": mounts,
    });
    let templates: Vec<Value> = names.iter().map(|name| template(name, "1Gi")).collect();
    json!({"volumeClaimTemplates": templates, "template": {"spec": {"containers": [app]}}})
}

/// One field of every PVC whose name begins with `prefix`, by name. An absent field is empty.
///
/// # Errors
/// `kubectl` fails.
pub(crate) async fn field(
    kubectl: &Kubectl,
    prefix: &str,
    pointer: &str,
) -> Result<BTreeMap<String, String>> {
    let claims = kubectl.get(&["pvc"]).await?;
    let claims = claims.get("items").and_then(Value::as_array).context("no items")?;
    let text = |claim: &Value, pointer| {
        claim.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
    };
    let fields = claims.iter().map(|claim| (text(claim, "/metadata/name"), text(claim, pointer)));
    Ok(fields.filter(|(name, _)| name.starts_with(prefix)).collect())
}

/// Waits until exactly `count` PVCs begin with `prefix`, and all of them have this value in a field.
///
/// # Errors
/// They do not in time.
pub(crate) async fn until_all(
    kubectl: &Kubectl,
    prefix: &str,
    count: usize,
    pointer: &str,
    value: &str,
) -> Result<()> {
    wait::until_ok(&format!("{count} PVCs {prefix}* with {pointer} = {value}"), CHANGE, async || {
        let found = field(kubectl, prefix, pointer).await?;
        ensure!(found.len() == count && found.values().all(|found| found == value), "{found:?}");
        anyhow::Ok(())
    })
    .await
}

/// Waits until a StatefulSet's claim templates request these sizes. It is absent for a moment, while the operator recreates it.
///
/// # Errors
/// They do not within the time for a change.
pub(crate) async fn until_templates(kubectl: &Kubectl, set: &str, sizes: &str) -> Result<()> {
    let path = "jsonpath={.spec.volumeClaimTemplates[*].spec.resources.requests.storage}";
    wait::until_ok(&format!("claim templates of {sizes} in {set}"), CHANGE, async || {
        let found = kubectl.run(&["get", "statefulset", set, "-o", path]).await?;
        ensure!(found == sizes, "{found}");
        anyhow::Ok(())
    })
    .await
}

/// Writes each pod's name to `/data/owner`.
///
/// # Errors
/// The volume is not writable.
pub(crate) async fn write_names(kubectl: &Kubectl, pods: &[&str]) -> Result<()> {
    for pod in pods {
        kubectl
            .run(&["exec", pod, "-c", "app", "--", "/busybox", "sh", "-c", "echo \"$0\" > /data/owner", pod])
            .await?;
    }
    Ok(())
}

/// Checks that each pod has the file of [`write_names`].
///
/// # Errors
/// One has another file, or none.
pub(crate) async fn ensure_names(kubectl: &Kubectl, pods: &[&str]) -> Result<()> {
    for pod in pods {
        let found = kubectl.run(&["exec", pod, "-c", "app", "--", "/busybox", "cat", "/data/owner"]).await?;
        ensure!(found.trim() == *pod, "{pod} has the file of {found}");
    }
    Ok(())
}

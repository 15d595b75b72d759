//! Changes of the sidecar's image, which restart no application, and the fallback to recreating pods.

use anyhow::{Context, Result, ensure};
use outrigger_resources::cluster::in_place::{PATCHED_AT_ANNOTATION, REPLACED_ANNOTATION};
use outrigger_tests::wait;
use serde_json::json;

use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, condition};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

pub(super) const FIRST_IMAGE: &str = concat!("docker.io/library/outrigger:", env!("CARGO_PKG_VERSION"));
/// The same digest under another tag.
pub(super) const OTHER_IMAGE: &str = "docker.io/library/outrigger:roll";
/// The kubelet rejects this name, so it contacts no registry.
const MISSING_IMAGE: &str = "localhost/outrigger-test/Missing:1";
/// It has no entry point, so its container cannot start.
const CRASHING_IMAGE: &str = "localhost/outrigger-test/etcdctl:1";

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let db = Subject::create(kubectl, "db", &json!({"template": {"spec": {"affinity": null}}})).await?;
    let writer = Writer::start(db.service().await?)?;
    let before = Containers::of(kubectl, "db").await?;

    update_while_the_operator_dies(&db, &before).await?;
    for (image, symptom) in [(MISSING_IMAGE, "invalid reference format"), (CRASHING_IMAGE, "exit code")] {
        revert(&db, image, symptom).await?;
    }
    Containers::of(kubectl, "db").await?.ensure_same_apps(&before)?;
    let reasons = db.event_reasons().await?;
    ensure!(!reasons.iter().any(|reason| reason == "PodRestarted"), "{reasons:?}");
    ignored_patch(&db).await?;
    rejected_patch(&db).await?;
    Ok(Outcome::of(writer.finish().await?))
}

async fn update_while_the_operator_dies(db: &Subject, before: &Containers) -> Result<()> {
    let leader = db.leader().await?;
    db.patch(&json!({"sidecar": {"image": OTHER_IMAGE}})).await?;
    wait::until_ok("the first patch", CHANGE, async || {
        let now = Containers::of(&db.kubectl, "db").await?;
        ensure!(now.0.values().any(|pod| pod.image == OTHER_IMAGE), "{now:?}");
        Ok(())
    })
    .await?;
    let operators =
        ["delete", "pods", "--selector=app.kubernetes.io/name=outrigger-operator", "--wait=false"];
    Kubectl::new("outrigger-system").run(&operators).await?;
    let status = db.ready().await?;
    let after = Containers::of(&db.kubectl, "db").await?;
    after.ensure_updated_in_place(before, OTHER_IMAGE)?;
    let mut order: Vec<_> = after.0.iter().collect();
    order.sort_by_key(|(_, pod)| &pod.started);
    ensure!(order.last().is_some_and(|(last, _)| **last == leader), "{leader} led: {order:?}");
    let overlaps = order.iter().zip(order.iter().skip(1)).any(|(one, next)| next.1.stopped < one.1.started);
    ensure!(!overlaps, "two sidecars were down at once: {order:?}");
    let failing = condition(&status, "ContainersFailing").filter(|(holds, _)| *holds);
    ensure!(failing.is_none(), "the update counts as a failure: {failing:?}");
    let updated =
        db.kubectl.run(&["get", "statefulset/db", "-o", "jsonpath={.status.updatedReplicas}"]).await?;
    ensure!(updated == "3", "the StatefulSet counts {updated} updated pods");
    db.was_told("SidecarUpdated").await?;
    seen("a new image, with the operator killed midway: one sidecar at a time, leader last, no application");
    Ok(())
}

/// Sets an image that does not run, and takes it back.
async fn revert(db: &Subject, image: &str, symptom: &str) -> Result<()> {
    let before = Containers::of(&db.kubectl, "db").await?;
    db.patch(&json!({"sidecar": {"image": image}})).await?;
    db.until("a failing sidecar", |status| {
        let (_, message) = condition(status, "ContainersFailing").context("no container fails")?;
        ensure!(message.contains(symptom), "{message}");
        Ok(())
    })
    .await?;
    db.patch(&json!({"sidecar": {"image": OTHER_IMAGE}})).await?;
    db.ready().await?;
    let after = Containers::of(&db.kubectl, "db").await?;
    let restarted = after.0.iter().filter(|(name, pod)| before.0.get(*name) != Some(pod)).count();
    ensure!(restarted == 1 && after.0.values().all(|pod| pod.image == OTHER_IMAGE), "{before:?} {after:?}");
    seen(&format!("{image} stops the update at one pod, and is reverted in place"));
    Ok(())
}

/// Makes a pod look as if its kubelet had ignored a patch for long.
async fn ignored_patch(db: &Subject) -> Result<()> {
    let before = Containers::of(&db.kubectl, "db").await?;
    let old = before.pod("db-1")?;
    let marks = json!({REPLACED_ANNOTATION: old.sidecar, PATCHED_AT_ANNOTATION: "2020-01-01T00:00:00Z"});
    db.kubectl.patch("pod/db-1", &json!({"metadata": {"annotations": marks}})).await?;
    db.was_told("PodRestarted").await?;
    wait::until_ok("a new db-1", CHANGE, async || {
        ensure!(Containers::of(&db.kubectl, "db").await?.pod("db-1")?.uid != old.uid, "it is the old pod");
        Ok(())
    })
    .await?;
    db.ready().await?;
    seen("a pod whose kubelet ignores the patch is recreated");
    Ok(())
}

/// An admission policy forbids changing the images of this namespace's pods.
async fn rejected_patch(db: &Subject) -> Result<()> {
    let (kubectl, name) = (&db.kubectl, db.kubectl.namespace());
    let namespace = kubectl.run(&["get", "namespace", name, "-o", "jsonpath={.metadata.uid}"]).await?;
    // The policy is cluster-scoped. With this owner, it is deleted together with the namespace.
    let owner = json!({"apiVersion": "v1", "kind": "Namespace", "name": name, "uid": namespace});
    let policy = json!({
        "matchConstraints": {
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": name}},
            "resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["pods"]}],
        },
        "validations": [{
            "expression": "object.spec.initContainers[0].image == oldObject.spec.initContainers[0].image",
            "message": "images are immutable",
        }],
    });
    let binding = json!({"policyName": name, "validationActions": ["Deny"]});
    for (kind, spec) in [("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding)]
    {
        let metadata = json!({"name": name, "ownerReferences": [owner]});
        let object = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": metadata, "spec": spec});
        kubectl.apply(&object.to_string()).await?;
    }
    wait::until_ok("the policy takes effect", CHANGE, async || {
        let change = ["set", "image", "pod/db-0", "outrigger-sidecar=other", "--dry-run=server"];
        let said = kubectl.try_run(&change, None).await?;
        ensure!(said.err.contains("images are immutable"), "{said:?}");
        Ok(())
    })
    .await?;
    let before = Containers::of(kubectl, "db").await?;
    db.patch(&json!({"sidecar": {"image": FIRST_IMAGE}})).await?;
    db.ready().await?;
    for (name, pod) in &Containers::of(kubectl, "db").await?.0 {
        ensure!(pod.image == FIRST_IMAGE && pod.uid != before.pod(name)?.uid, "{name} is {pod:?}");
    }
    let events = kubectl.run(&["get", "events", "--field-selector=reason=PodRestarted"]).await?;
    ensure!(events.contains("images are immutable"), "no Event has the reason: {events}");
    seen("where admission rejects the patch, the pods are recreated, and an Event says why");
    Ok(())
}

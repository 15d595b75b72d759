//! Checks the list of fields that restart pods against the pod template's builder.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};

use crate::crd;
use crate::memory::pod_template;
use crate::page::Page;

const PAGE: &str = "docs/operating/upgrades.md";
/// It is part of the pod template, but the API server rejects a change.
const IMMUTABLE: &str = "serviceName";
/// A value other than the default for every other field of the spec.
const EXAMPLES: &str = "
access: {scope: Pod}
application: {}
arbiter: {}
audit: {}
auth: {localUser: app}
backup: {to: {persistentVolumeClaim: {claimName: a}}, continuous: {}}
bootstrap: {restoreFrom: {backup: a}}
clients: {maxTxnOps: 256}
consensus: {quota: 1Gi}
deletionPolicy: Delete
hibernated: true
jobs: {runAsUser: 1000}
leaderService: {key: /leader, ports: [{port: 80}]}
learners: 2
minReadySeconds: 10
onRestore: {excludeLeasedKeys: true}
paused: true
persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}
podDisruptionBudget: {enabled: false}
repair: {policy: Manual}
replicas: 5
services: {client: {type: NodePort}}
sidecar: {logLevel: debug}
singleton: {container: app}
storage: {size: 8Gi}
template: {metadata: {labels: {a: b}}}
tls: {}
updateStrategy: {type: OnDelete}
volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
";

#[test]
fn the_upgrade_page_lists_the_fields_that_restart_pods() -> Result<()> {
    let schema = crd::schema("RaftCluster")?;
    let fields = schema.pointer("/properties/spec/properties").and_then(Value::as_object);
    let examples: Value = serde_yaml::from_str(EXAMPLES)?;
    let template =
        ("template".to_owned(), json!({"spec": {"containers": [{"name": "app", "command": ["app"]}]}}));
    let default = pod_template(Value::from_iter([template.clone()]))?;
    let mut restarting = BTreeSet::new();
    for field in fields.context("the CRD has no spec")?.keys().filter(|field| field.as_str() != IMMUTABLE) {
        let example = examples.get(field).with_context(|| format!("add an example of spec.{field}"))?;
        let spec = Map::from_iter([template.clone(), (field.clone(), example.clone())]);
        if pod_template(Value::Object(spec))? != default {
            restarting.insert(format!("spec.{field}"));
        }
    }
    Page::read(PAGE)?.check_rows("Field", &restarting)
}

#[test]
fn the_documented_exceptions_restart_no_pod() -> Result<()> {
    for (before, after) in [
        (json!({}), json!({"consensus": {"shortRevisions": true}})),
        (json!({"tls": {}}), json!({"tls": {"extraNames": ["a.example"], "clientCA": {"secretName": "a"}}})),
        (json!({"access": {"scope": "Open"}}), json!({"access": {"scope": "Namespace"}})),
    ] {
        ensure!(
            pod_template(before)? == pod_template(after.clone())?,
            "{after} restarts pods: update {PAGE}"
        );
    }
    Ok(())
}

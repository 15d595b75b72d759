//! The defaults that the operator applies to unset fields, read from the objects that it creates.

use std::fs;

use anyhow::{Context, Result, anyhow, ensure};
use outrigger_resources::cluster::build::leader_service;
use outrigger_resources::cluster::validate::validate;
use outrigger_tests::cluster::STEP;
use serde_json::{Value, json};

use crate::api_server::{Operator, Writes};
use crate::product::{Items, Product, json_values};

/// Optional sections of the spec that have no required field.
const SECTIONS: [&str; 4] = ["access", "application", "auth", "tls"];

/// The parts of each kind of object that a field of the spec decides. `*` stands for each element of an array.
const PARTS: [(&str, &str); 15] = [
    ("ConfigMap", "/data/OUTRIGGER_ENDPOINT"),
    ("NetworkPolicy", "/spec/ingress/*"),
    ("Service", "/spec/ports"),
    ("Service", "/spec/type"),
    ("StatefulSet", "/spec/minReadySeconds"),
    ("StatefulSet", "/spec/persistentVolumeClaimRetentionPolicy"),
    ("StatefulSet", "/spec/replicas"),
    ("StatefulSet", "/spec/serviceName"),
    ("StatefulSet", "/spec/template/spec/containers/0/args/*"),
    ("StatefulSet", "/spec/template/spec/containers/0/env"),
    ("StatefulSet", "/spec/template/spec/containers/0/readinessProbe/httpGet"),
    ("StatefulSet", "/spec/template/spec/containers/0/resources"),
    ("StatefulSet", "/spec/template/spec/containers/0/securityContext/runAsUser"),
    ("StatefulSet", "/spec/template/spec/securityContext/fsGroup"),
    ("StatefulSet", "/spec/volumeClaimTemplates/0/spec"),
];

#[tokio::test]
async fn the_objects_for_unset_fields_are_kept() -> Result<()> {
    let product = Product::selected()?;
    let crd = fs::read_to_string(product.src.join("crds/raftclusters.outrigger.dev.yaml"))?;
    let crd: Value = serde_yaml::from_str(&crd)?;
    let fields = crd.pointer("/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties");
    let mut specs = vec![json!({})];
    for section in SECTIONS {
        if fields.and_then(|fields| fields.get(section)).is_some() {
            specs.push(json!({ section: {} }));
        }
    }
    let names: Vec<_> =
        ('a'..='z').take(specs.len()).map(|letter| format!("orders-{letter}{letter}")).collect();
    let clusters = names.iter().zip(&specs).map(|(name, spec)| cluster(name, spec)).collect();
    let mut operator = Operator::start(&product, clusters).await?;
    // The stub stores nothing, so every reconcile writes all objects. The second one shows that the first is complete.
    let is_complete = |writes: &Writes| {
        let count =
            |name| writes.iter().filter(|(path, _)| path.ends_with(&format!("/statefulsets/{name}"))).count();
        names.iter().all(|name| count(name) > 1)
    };
    let writes = tokio::time::timeout(STEP, operator.writes.wait_for(is_complete)).await;
    let writes = writes.with_context(|| operator.process.log_tail(20))??.clone();

    let (mut items, mut without_sections) = (Items::new(), None);
    for (name, spec) in names.iter().zip(&specs) {
        let mut parts = parts(&writes, name);
        // A recording has only what a section changes.
        match &without_sections {
            Some(base) if product.recording.is_some() => parts = &parts - base,
            Some(_) => {}
            None => without_sections = Some(parts.clone()),
        }
        items.extend(parts.iter().map(|part| format!("{spec} {part}")));
    }
    product.check("operator-defaults", &items)
}

/// These defaults show in no object. The first one decides whether deleting a cluster deletes its data.
#[test]
fn unset_fields_mean_their_released_defaults() -> Result<()> {
    let wanted = |spec: &Value| {
        validate(&serde_json::from_value(cluster("orders", spec))?).map_err(|error| anyhow!("{error:?}"))
    };
    let retention = |policy| json!({"persistentVolumeClaimRetentionPolicy": policy});
    for (unset, explicit) in [
        (retention(json!({})), retention(json!({"whenDeleted": "Retain"}))),
        (json!({}), retention(json!({"whenDeleted": "Retain", "whenScaled": "Retain"}))),
        (json!({}), json!({"learners": 0, "sidecar": {"gatesReadiness": true}})),
    ] {
        ensure!(wanted(&unset)? == wanted(&explicit)?, "{unset} does not mean {explicit}");
    }
    Ok(())
}

/// The operator creates this Service only after a bootstrap, which the stub API server does not allow.
#[test]
fn the_leader_service_has_its_released_defaults() -> Result<()> {
    let spec = json!({"election": "a"});
    let cluster = serde_json::from_value(cluster("orders", &json!({"leaderService": spec})))?;
    let wanted = validate(&cluster).map_err(|error| anyhow!("{error:?}"))?;
    let service = leader_service(&wanted, &Default::default(), &serde_json::from_value(spec)?);
    let mut values = Items::new();
    json_values("", &serde_json::to_value(service.map_err(|error| anyhow!(error))?)?, &mut values);
    for value in [
        r#".metadata.name = "orders-leader""#,
        r#".spec.type = "ClusterIP""#,
        ".spec.ports[client].port = 2379",
    ] {
        ensure!(values.contains(value), "{value} is not in {values:#?}");
    }
    Ok(())
}

fn cluster(name: &str, spec: &Value) -> Value {
    let metadata =
        json!({"name": name, "namespace": "default", "uid": name, "resourceVersion": "1", "generation": 1});
    json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": metadata, "spec": spec})
}

/// The [`PARTS`] of a cluster's objects, with `NAME` for its name.
fn parts(writes: &Writes, cluster: &str) -> Items {
    let mut items = Items::new();
    for (_, object) in writes {
        let text = |pointer| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let (kind, name) = (text("/kind"), text("/metadata/name"));
        for (_, pointer) in PARTS.iter().filter(|(owner, _)| *owner == kind && name.starts_with(cluster)) {
            let path = format!("{kind} {name} {}", pointer.trim_start_matches("/spec/template"));
            match object.pointer(pointer.trim_end_matches("/*")) {
                Some(Value::Array(elements)) if pointer.ends_with('*') => {
                    items.extend(elements.iter().map(|element| format!("{path} = {element}")));
                }
                value => json_values(&path, value.unwrap_or_default(), &mut items),
            }
        }
    }
    items.iter().map(|item| item.replace(cluster, "NAME")).collect()
}

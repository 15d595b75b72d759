//! Translates a PodMonitor or a ServiceMonitor into a scrape configuration, as the Prometheus Operator does.
//!
//! It supports only the fields that the chart uses, and fails on any other.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Map, Value, json};

use super::discovery::{Role, Source, entries, items, meta_label};

const ENDPOINT_FIELDS: [&str; 5] = ["port", "path", "interval", "honorLabels", "relabelings"];

/// The scrape configuration of a monitor with one endpoint. Adds what it needs discovered to `sources`.
///
/// # Errors
/// The monitor has a field that is not supported.
pub(super) fn of(monitor: &Value, sources: &mut BTreeSet<Source>) -> Result<Value> {
    let field =
        |pointer: &str| monitor.pointer(pointer).with_context(|| format!("a monitor lacks {pointer}"));
    let (role, selected, port_label, endpoint) = if field("/kind")? == "PodMonitor" {
        (Role::Pod, "pod", "__meta_kubernetes_pod_container_port_name", field("/spec/podMetricsEndpoints/0")?)
    } else {
        (Role::Endpoints, "service", "__meta_kubernetes_endpoint_port_name", field("/spec/endpoints/0")?)
    };
    for key in entries(Some(endpoint)).map(|(key, _)| key) {
        ensure!(ENDPOINT_FIELDS.contains(&key.as_str()), "unsupported endpoint field {key}");
    }
    let mut rules = vec![
        json!({"action": "drop", "source_labels": ["__meta_kubernetes_pod_phase"], "regex": "Failed|Succeeded"}),
    ];
    rules.extend(selection(field("/spec/selector")?, selected)?);
    rules.push(keep(port_label, endpoint.get("port").context("the endpoint has no port")?));
    for (source, target) in
        [("namespace", "namespace"), ("pod_container_name", "container"), ("pod_name", "pod")]
    {
        rules.push(json!({"source_labels": [format!("__meta_kubernetes_{source}")], "target_label": target}));
    }
    rules.extend(items(endpoint.get("relabelings")).map(relabeling));
    let namespaces = match monitor.pointer("/spec/namespaceSelector") {
        Some(selector) => selector.get("matchNames").context("unsupported namespaceSelector")?.clone(),
        None => json!([field("/metadata/namespace")?]),
    };
    let namespaces: Vec<String> = serde_json::from_value(namespaces)?;
    let own: Vec<_> = namespaces.into_iter().map(|namespace| Source { role, namespace }).collect();
    let files: Vec<_> = own.iter().map(Source::file).collect();
    sources.extend(own);
    Ok(json!({
        "job_name": field("/metadata/name")?,
        "honor_labels": endpoint.get("honorLabels").is_some_and(|honors| honors == true),
        "metrics_path": endpoint.get("path"),
        "scrape_interval": endpoint.get("interval"),
        "file_sd_configs": [{"files": files, "refresh_interval": "5s"}],
        "relabel_configs": rules,
    }))
}

/// The rules for a label selector on pods or Services.
fn selection(selector: &Value, kind: &str) -> Result<Vec<Value>> {
    let label = |family: &str, key: &str| meta_label(kind, family, key);
    let mut rules: Vec<_> =
        entries(selector.get("matchLabels")).map(|(key, value)| keep(&label("label", key), value)).collect();
    for requirement in items(selector.get("matchExpressions")) {
        let text = |key: &str| requirement.get(key).and_then(Value::as_str);
        let (Some(key), Some("Exists")) = (text("key"), text("operator")) else {
            bail!("unsupported requirement {requirement}")
        };
        rules.push(keep(&label("labelpresent", key), &json!("true")));
    }
    Ok(rules)
}

fn keep(label: &str, regex: &Value) -> Value {
    json!({"action": "keep", "source_labels": [label], "regex": regex})
}

/// Prometheus rejects the fields that it does not know.
fn relabeling(rule: &Value) -> Value {
    let renamed = entries(Some(rule)).map(|(key, value)| (key.replace("Label", "_label"), value.clone()));
    Value::Object(renamed.collect::<Map<_, _>>())
}

//! Writes the targets of Prometheus's Kubernetes service discovery to files, because Debian builds Prometheus without it.
//!
//! Every port becomes a target with Prometheus's meta labels. The monitors' relabelings decide which ones are scraped.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use anyhow::Result;
use serde_json::{Map, Value, json};

use crate::kubectl::Kubectl;

/// The role of a `kubernetes_sd_config`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Pod,
    Endpoints,
}

/// What one `kubernetes_sd_config` discovers in one namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub(super) role: Role,
    pub(super) namespace: String,
}

impl Source {
    /// The name of its file.
    pub(super) fn file(&self) -> String {
        format!("{:?}-{}.json", self.role, self.namespace)
    }
}

/// Rewrites the file of each source.
///
/// # Errors
/// `kubectl` fails, or a file cannot be written.
pub(super) async fn refresh(sources: &BTreeSet<Source>, directory: &Path) -> Result<()> {
    for source in sources {
        let kubectl = Kubectl::new(&source.namespace);
        let groups: Vec<_> = match source.role {
            Role::Pod => items(kubectl.get(&["pods"]).await?.get("items")).flat_map(pod_targets).collect(),
            Role::Endpoints => {
                items(kubectl.get(&["endpoints"]).await?.get("items")).flat_map(endpoint_targets).collect()
            }
        };
        let partial = directory.join("partial");
        tokio::fs::write(&partial, json!(groups).to_string()).await?;
        tokio::fs::rename(partial, directory.join(source.file())).await?;
    }
    Ok(())
}

/// Since version 2.11, Prometheus also lists the ports of init containers.
fn pod_targets(pod: &Value) -> Vec<Value> {
    let containers =
        ["/spec/containers", "/spec/initContainers"].into_iter().flat_map(|list| items(pod.pointer(list)));
    let ports =
        containers.flat_map(|container| items(container.get("ports")).map(move |port| (container, port)));
    let target = |(container, port): (&Value, &Value)| {
        let mut labels = object_labels("pod", pod);
        labels.extend([
            meta("pod_name", pod.pointer("/metadata/name")),
            meta("pod_phase", pod.pointer("/status/phase")),
            meta("pod_container_name", container.get("name")),
            meta("pod_container_port_name", port.get("name")),
        ]);
        group(pod.pointer("/status/podIP")?, port.get("containerPort")?, &labels)
    };
    ports.filter_map(target).collect()
}

/// An Endpoints object has the labels of its Service.
fn endpoint_targets(endpoints: &Value) -> Vec<Value> {
    let mut groups = Vec::new();
    for subset in items(endpoints.get("subsets")) {
        for address in items(subset.get("addresses")).chain(items(subset.get("notReadyAddresses"))) {
            groups.extend(items(subset.get("ports")).filter_map(|port| {
                let mut labels = object_labels("service", endpoints);
                labels.extend([
                    meta("pod_name", address.pointer("/targetRef/name")),
                    meta("endpoint_port_name", port.get("name")),
                ]);
                group(address.get("ip")?, port.get("port")?, &labels)
            }));
        }
    }
    groups
}

fn group(ip: &Value, port: &Value, labels: &Map<String, Value>) -> Option<Value> {
    let address = SocketAddr::new(ip.as_str()?.parse::<IpAddr>().ok()?, port.as_u64()?.try_into().ok()?);
    Some(json!({"targets": [address.to_string()], "labels": labels}))
}

fn object_labels(kind: &str, object: &Value) -> Map<String, Value> {
    let mut labels = Map::from_iter([meta("namespace", object.pointer("/metadata/namespace"))]);
    for (key, value) in entries(object.pointer("/metadata/labels")) {
        labels.insert(meta_label(kind, "label", key), value.clone());
        labels.insert(meta_label(kind, "labelpresent", key), json!("true"));
    }
    labels
}

fn meta(name: &str, value: Option<&Value>) -> (String, Value) {
    (format!("__meta_kubernetes_{name}"), value.cloned().unwrap_or_else(|| json!("")))
}

/// The meta label for a label of a `pod` or a `service`. `family` is `label` or `labelpresent`.
pub(super) fn meta_label(kind: &str, family: &str, key: &str) -> String {
    format!("__meta_kubernetes_{kind}_{family}_{}", key.replace(['.', '/', '-'], "_"))
}

/// The fields of a JSON object, or none.
pub(super) fn entries(object: Option<&Value>) -> impl Iterator<Item = (&String, &Value)> {
    object.and_then(Value::as_object).into_iter().flatten()
}

/// The items of a JSON array, or none.
pub(crate) fn items(list: Option<&Value>) -> impl Iterator<Item = &Value> {
    list.and_then(Value::as_array).into_iter().flatten()
}

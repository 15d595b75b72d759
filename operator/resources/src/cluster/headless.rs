//! Checks a headless Service that the user provides for `spec.serviceName`. The operator never writes to it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt as _;
use serde_json::Value;

use super::build::{MEMBER_LABEL, PEER_PORT};
use super::ids::ClusterName;

/// Whether another field manager has set the selector: the user's manifest was applied after the operator had created the Service.
#[must_use]
pub fn is_taken_over(service: &Service, operator: &str) -> bool {
    let others = service.managed_fields().iter().filter(|entry| entry.manager.as_deref() != Some(operator));
    others
        .filter_map(|entry| entry.fields_v1.as_ref())
        .any(|fields| fields.0.pointer("/f:spec/f:selector").is_some())
}

/// What keeps members with these pod labels from finding each other through the Service, each with its remedy.
#[must_use]
pub fn problems(service: &Service, pod_labels: &BTreeMap<String, String>) -> Vec<String> {
    let spec = service.spec.clone().unwrap_or_default();
    let mut problems = Vec::new();
    if spec.cluster_ip.as_deref() != Some("None") {
        problems.push("it is not headless: recreate it with `clusterIP: None`".to_owned());
    }
    if spec.publish_not_ready_addresses != Some(true) {
        problems.push(
            "members need DNS records before they are ready: set `publishNotReadyAddresses: true`".to_owned(),
        );
    }
    let selector = spec.selector.unwrap_or_default();
    if selector.is_empty() {
        problems.push("it has no selector: select the labels of spec.template".to_owned());
    }
    for (key, value) in selector.iter().filter(|(key, value)| pod_labels.get(*key) != Some(*value)) {
        problems.push(format!(
            "the pods lack the label {key}={value}: remove it from the selector, or add it to spec.template"
        ));
    }
    // Members look up the SRV record `_peer._tcp` first.
    let misleads = spec.ports.iter().flatten().any(|port| {
        port.name.as_deref() == Some("peer")
            && port.protocol.as_deref().is_none_or(|protocol| protocol == "TCP")
            && port.port != i32::from(PEER_PORT)
    });
    if misleads {
        problems.push(format!(
            "members would take its port named `peer` for their own port {PEER_PORT}: rename it"
        ));
    }
    problems
}

/// The problem and its remedy if the Service does not select the pod of the arbiter's StatefulSet.
#[must_use]
pub fn arbiter_problem(service: &Service, set: &Value, cluster: &ClusterName) -> Option<String> {
    let labels = set.pointer("/spec/template/metadata/labels")?;
    let mut selector = service.spec.as_ref()?.selector.iter().flatten();
    let (key, value) =
        selector.find(|(key, value)| labels.get(key).and_then(Value::as_str) != Some(value))?;
    Some(format!(
        "the arbiter lacks the label {key}={value}, so it gets no DNS record: select `{MEMBER_LABEL}: {cluster}` instead"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn each_setting_that_hides_members_from_each_other_is_named() {
        let labels =
            BTreeMap::from([("app".to_owned(), "nats".to_owned()), ("more".to_owned(), "x".to_owned())]);
        for (field, value, expected) in [
            ("ports", json!([{"name": "cluster", "port": 6222}, {"name": "peer", "port": 2380}]), None),
            ("ports", json!([{"name": "peer", "port": 7000}]), Some("rename it")),
            ("clusterIP", json!("10.0.0.1"), Some("clusterIP: None")),
            ("publishNotReadyAddresses", Value::Null, Some("publishNotReadyAddresses: true")),
            ("selector", Value::Null, Some("no selector")),
            ("selector", json!({"app": "nats", "tier": "db"}), Some("tier=db")),
        ] {
            let mut spec =
                json!({"clusterIP": "None", "publishNotReadyAddresses": true, "selector": {"app": "nats"}});
            spec[field] = value;
            let found = problems(&serde_json::from_value(json!({"spec": spec})).unwrap(), &labels);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{spec}: {found:?}");
            assert!(expected.is_none_or(|text| found[0].contains(text)), "{found:?}");
        }
    }

    #[test]
    fn only_a_selector_from_another_manager_takes_the_service_over() {
        for (manager, field, expected) in
            [("helm", "f:selector", true), ("operator", "f:selector", false), ("helm", "f:ports", false)]
        {
            let entry = json!({"manager": manager, "fieldsV1": {"f:spec": {field: {}}}});
            let service = serde_json::from_value(json!({"metadata": {"managedFields": [entry]}})).unwrap();
            assert_eq!(is_taken_over(&service, "operator"), expected, "{manager} {field}");
        }
    }
}

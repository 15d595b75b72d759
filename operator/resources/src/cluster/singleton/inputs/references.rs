//! Finds the Secrets and ConfigMaps that a pod's containers use.
//!
//! The kubelet updates a mounted volume, but that counts too: the update comes up to a minute late, and a container may read it only once.

use serde_json::Value;

use crate::cluster::build::SIDECAR;

/// One use of a Secret or a ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reference {
    pub(super) container: String,
    /// The kind and the name, as in `Secret/wiki`.
    pub(super) object: String,
    /// `None` stands for all keys.
    pub(super) key: Option<String>,
    /// The container starts without it.
    pub(super) is_optional: bool,
}

/// The references in a pod's spec. The sidecar reloads its own files, so it is left out.
pub(super) fn of_spec(spec: &Value) -> Vec<Reference> {
    let mut found = Vec::new();
    for container in list(spec, "initContainers").chain(list(spec, "containers")) {
        let Some(name) = text(container, "name").filter(|name| *name != SIDECAR) else { continue };
        let is_mounted = |volume: &&Value| {
            list(container, "volumeMounts").any(|mount| mount.get("name") == volume.get("name"))
        };
        let volumes = list(spec, "volumes").filter(is_mounted).flat_map(|volume| {
            let projected = volume.get("projected").into_iter().flat_map(|it| list(it, "sources"));
            projected.chain([volume])
        });
        let variables = list(container, "env").filter_map(|variable| variable.get("valueFrom"));
        for source in variables.chain(list(container, "envFrom")).chain(volumes) {
            found.extend(of_source(name, source));
        }
    }
    found
}

fn of_source(container: &str, source: &Value) -> Vec<Reference> {
    let fields = [
        ("Secret", ["secretKeyRef", "secretRef", "secret"]),
        ("ConfigMap", ["configMapKeyRef", "configMapRef", "configMap"]),
    ];
    let selector = |(kind, fields): (&'static str, [&str; 3])| {
        Some((kind, fields.into_iter().find_map(|field| source.get(field).filter(|it| it.is_object()))?))
    };
    let Some((kind, selector)) = fields.into_iter().find_map(selector) else { return Vec::new() };
    let name = text(selector, "name").or_else(|| text(selector, "secretName")).unwrap_or_default();
    let named = list(selector, "items").chain([selector]).filter_map(|item| text(item, "key"));
    let mut keys = Vec::from_iter(named.map(Some));
    if keys.is_empty() {
        keys.push(None);
    }
    let reference = |key: Option<&str>| Reference {
        container: container.to_owned(),
        object: format!("{kind}/{name}"),
        key: key.map(str::to_owned),
        is_optional: selector.get("optional") == Some(&Value::Bool(true)),
    };
    keys.into_iter().map(reference).collect()
}

fn list<'a>(of: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    of.get(field).and_then(Value::as_array).into_iter().flatten()
}

fn text<'a>(of: &'a Value, field: &str) -> Option<&'a str> {
    of.get(field)?.as_str()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_way_to_use_a_secret_or_a_config_map_is_found() {
        let spec = json!({
            "initContainers": [
                {"name": SIDECAR, "volumeMounts": [{"name": "tls"}]},
                {"name": "init", "volumeMounts": [{"name": "both"}], "envFrom": [{"configMapRef": {"name": "a"}}]},
            ],
            "containers": [{
                "name": "app",
                "env": [
                    {"name": "PLAIN", "value": "1"},
                    {"name": "B", "valueFrom": {"secretKeyRef": {"name": "b", "key": "k", "optional": true}}},
                    {"name": "C", "valueFrom": {"configMapKeyRef": {"name": "c", "key": "k"}}},
                ],
                "envFrom": [{"secretRef": {"name": "d"}}],
                "volumeMounts": [{"name": "one", "subPath": "x"}],
            }],
            "volumes": [
                {"name": "tls", "secret": {"secretName": "tls"}},
                {"name": "one", "secret": {"secretName": "e", "items": [{"key": "x"}, {"key": "y"}]}},
                {"name": "both", "projected": {"sources": [{"secret": {"name": "f"}}, {"configMap": {"name": "g"}}]}},
            ],
        });
        let shown = |it: Reference| {
            let mark = if it.is_optional { "?" } else { "" };
            format!("{} {} {}{mark}", it.container, it.object, it.key.as_deref().unwrap_or("*"))
        };
        let expected = [
            "init ConfigMap/a *",
            "init Secret/f *",
            "init ConfigMap/g *",
            "app Secret/b k?",
            "app ConfigMap/c k",
            "app Secret/d *",
            "app Secret/e x",
            "app Secret/e y",
        ];
        assert_eq!(Vec::from_iter(of_spec(&spec).into_iter().map(shown)), expected);
    }
}

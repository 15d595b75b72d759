//! Keeps the names of the old pod, because a program may have named its files after them, as RabbitMQ does.
//!
//! Whatever the template derives from the name of a StatefulSet's pod becomes a constant, so every new pod has the same.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::volumes::CONTAINERS;
use super::workload::{first_pod, is_config_of, pod_labels};
use super::{items, items_mut, text, yaml};
use crate::check::input::Object;

const POD: &str = "/spec/template/spec";
/// An alias cannot have the pod's IP. A program that listens on this address listens on that IP too, and one that connects reaches its own pod.
const OWN_ADDRESS: &str = "0.0.0.0";
const USUAL_DOMAIN: &str = "cluster.local";

/// The pod's host name and its subdomain, which may be empty. `None` if each pod has another name.
pub(super) fn host(source: &Object) -> Option<(String, &str)> {
    if source.kind() == Some("StatefulSet") {
        return Some((first_pod(&source.value).0, text(&source.value, "/spec/serviceName")));
    }
    let pod = source.value.pointer(POD)?;
    Some((pod.get("hostname")?.as_str().filter(|it| !it.is_empty())?.to_owned(), text(pod, "/subdomain")))
}

/// Changes the workload's template, and returns `spec.singleton.hostname`. `given` is that of `--hostname`.
pub(super) fn keep(
    source: &mut Object,
    given: Option<&str>,
    others: &[Object],
) -> Result<Option<String>, String> {
    let old = host(source).map(|(host, subdomain)| (host, subdomain.to_owned()));
    let Some((host, subdomain)) = old.filter(|_| given != Some("")) else {
        return Ok(given.map(str::to_owned));
    };
    let configs = others.iter().filter(|other| is_config_of(source, other)).map(|other| &other.value);
    let settings =
        String::from_iter(source.value.pointer(POD).into_iter().chain(configs).map(Value::to_string));
    let is_overridden = source.value.pointer("/spec/template/spec/hostnameOverride").is_some();
    let namespace = source.namespace.clone();
    if given.is_none() && !is_overridden && !subdomain.is_empty() && asks_for_full_name(&settings) {
        return Err(format!(
            "the program asks for its host's fully qualified name, and a singleton's pods have only one name: pass --hostname \
             {host}.{subdomain}.{}.svc.{USUAL_DOMAIN} with your cluster's domain if its files depend on that, or else --hostname {host}",
            namespace.as_deref().unwrap_or("NAMESPACE")
        ));
    }
    let is_name_used = fix_fields(source);
    if is_name_used
        && namespace.is_none()
        && !subdomain.is_empty()
        && settings.contains(&format!(".{subdomain}."))
    {
        return Err(format!(
            "the program may need to resolve {host}.{subdomain}.NAMESPACE, but the manifests name no namespace: pass it with --namespace"
        ));
    }
    let hostname = given.map(str::to_owned).or_else(|| (!is_overridden).then(|| host.clone()));
    let mut aliases = dns_names(&host, &subdomain, namespace.as_deref(), &settings);
    // The kubelet adds the host name itself, but only if it can override it.
    aliases.retain(|alias| Some(alias) != hostname.as_ref());
    aliases.extend(is_name_used.then_some(host));
    if let Some(Value::Object(pod)) = source.value.pointer_mut(POD) {
        pod.retain(|field, _| !matches!(field.as_str(), "hostname" | "subdomain" | "setHostnameAsFQDN"));
        add_aliases(pod, aliases);
    }
    Ok(hostname)
}

/// Only what a manifest shows. RabbitMQ asks for that name if it has long names and is not told its own.
fn asks_for_full_name(settings: &str) -> bool {
    let has = |words: &[&str]| words.iter().any(|word| settings.contains(word));
    has(&["\"setHostnameAsFQDN\":true", "hostname -f", "hostname --fqdn", "hostname -d"])
        || (has(&["USE_LONGNAME"]) && !has(&["NODENAME", "RABBITMQ_NODE_NAME"]))
}

/// The names that the old pod had in DNS, as the search path allows to shorten them.
fn dns_names(host: &str, subdomain: &str, namespace: Option<&str>, settings: &str) -> Vec<String> {
    if subdomain.is_empty() {
        return Vec::new();
    }
    let mut names = vec![format!("{host}.{subdomain}")];
    if let Some(namespace) = namespace {
        let is_end = |letter: char| !letter.is_ascii_alphanumeric() && !".-".contains(letter);
        let named = settings.split(".svc.").skip(1).filter_map(|rest| rest.split(is_end).next());
        let domains =
            named.map(|domain| domain.trim_end_matches(['.', '-'])).filter(|domain| !domain.is_empty());
        let zone = format!("{host}.{subdomain}.{namespace}");
        names.extend([zone.clone(), format!("{zone}.svc")]);
        names.extend(
            BTreeSet::from_iter(domains.chain([USUAL_DOMAIN])).iter().map(|it| format!("{zone}.svc.{it}")),
        );
    }
    names
}

fn add_aliases(pod: &mut Map<String, Value>, mut names: Vec<String>) {
    if names.is_empty() {
        return;
    }
    let Value::Array(all) = pod.entry("hostAliases").or_insert(json!([])) else { return };
    // Server-side apply allows one entry for each IP.
    for own in all.extract_if(.., |entry| text(entry, "/ip") == OWN_ADDRESS) {
        names.extend(items(&own, "/hostnames").iter().map(|name| text(name, "").to_owned()));
    }
    all.push(json!({"ip": OWN_ADDRESS, "hostnames": names}));
}

/// Replaces what the downward API says about a StatefulSet's pod. Returns whether the template has asked for any of it.
fn fix_fields(source: &mut Object) -> bool {
    let labels = pod_labels(source);
    if labels.is_empty() {
        return false;
    }
    let name = first_pod(&source.value).0;
    let fields = labels.into_iter().map(|(label, value)| (format!("metadata.labels['{label}']"), value));
    let fields = Vec::from_iter(fields.chain([("metadata.name".to_owned(), name.clone())]));
    let pod = source.value.pointer(POD).unwrap_or(&Value::Null);
    let was_hostname =
        pod.get("hostnameOverride").is_none() && pod.get("setHostnameAsFQDN") != Some(&json!(true));
    let mut is_used = false;
    for list in CONTAINERS {
        for container in items_mut(&mut source.value, list) {
            is_used |= fix_container(container, &fields, was_hostname.then_some(name.as_str()));
        }
    }
    let mut annotations = Map::new();
    for volume in items_mut(&mut source.value, "/spec/template/spec/volumes") {
        items_mut(volume, "/downwardAPI/items").for_each(|file| fix_file(file, &fields, &mut annotations));
        let projected =
            items_mut(volume, "/projected/sources").flat_map(|it| items_mut(it, "/downwardAPI/items"));
        projected.for_each(|file| fix_file(file, &fields, &mut annotations));
    }
    if !annotations.is_empty()
        && let Some(Value::Object(template)) = source.value.pointer_mut("/spec/template")
    {
        yaml::merge(
            template,
            &Map::from_iter([("metadata".to_owned(), json!({"annotations": annotations}))]),
        );
        is_used = true;
    }
    is_used
}

fn constant<'a>(reference: &Value, fields: &'a [(String, String)]) -> Option<&'a str> {
    let path = text(reference, "/fieldRef/fieldPath");
    fields.iter().find(|(field, _)| field == path).map(|(_, value)| value.as_str())
}

fn fix_container(container: &mut Value, fields: &[(String, String)], hostname: Option<&str>) -> bool {
    let mut fixed = Vec::new();
    for variable in items_mut(container, "/env") {
        if let Some(value) = variable.get("valueFrom").and_then(|from| constant(from, fields)) {
            let name = text(variable, "/name").to_owned();
            *variable = json!({"name": name, "value": value});
            fixed.push((format!("$({name})"), value));
        }
    }
    // Scripts take the ordinal from this variable, which the runtime sets to the pod's own name where Kubernetes cannot override that.
    let is_set = items(container, "/env").iter().any(|variable| text(variable, "/name") == "HOSTNAME");
    let written = container.to_string();
    let needs_hostname = hostname.is_some()
        && !is_set
        && ["$HOSTNAME", "${HOSTNAME"].iter().any(|word| written.contains(word));
    if needs_hostname
        && let Some(Value::Array(env)) =
            container.as_object_mut().map(|it| it.entry("env").or_insert(json!([])))
    {
        env.insert(0, json!({"name": "HOSTNAME", "value": hostname}));
    }
    for mount in items_mut(container, "/volumeMounts").filter_map(Value::as_object_mut) {
        let Some(expression) = mount.get("subPathExpr").and_then(Value::as_str) else { continue };
        let path = fixed
            .iter()
            .fold(expression.to_owned(), |path, (reference, value)| path.replace(reference, value));
        if !path.contains('$') && !path.is_empty() {
            mount.remove("subPathExpr");
            mount.insert("subPath".to_owned(), json!(path));
        }
    }
    needs_hostname || !fixed.is_empty()
}

/// A file of the downward API cannot have a constant, but it can have an annotation.
fn fix_file(file: &mut Value, fields: &[(String, String)], annotations: &mut Map<String, Value>) {
    let Some(value) = constant(file, fields) else { return };
    let key =
        format!("outrigger.dev/former-pod-{}", if value.parse::<u64>().is_ok() { "index" } else { "name" });
    if let Some(path) = file.pointer_mut("/fieldRef/fieldPath") {
        *path = json!(format!("metadata.annotations['{key}']"));
    }
    annotations.insert(key, json!(value));
}

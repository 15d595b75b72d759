//! `--release`: prints the whole input with some objects replaced, and guards against the return of the old workload.
//!
//! Every other document keeps its text, because only its schema could tell what an unquoted `0644` or `yes` in it means.

use outrigger_resources::cluster::build::LEADER_LABEL;
use outrigger_text::error_chain;
use serde_json::{Map, Value, json};

use super::{Draft, Input, text, title, yaml};
use crate::check::input::{Manifest, Object};

const ADMISSION: &str = "admissionregistration.k8s.io/v1";
const RESOURCE_POLICY: &str = "helm.sh/resource-policy";

/// An object of the input, and what takes its place.
#[derive(Debug)]
pub(super) struct Replacement {
    pub(super) old: Object,
    pub(super) new: Vec<Value>,
}

pub(super) fn write(input: &Input<'_>, replacements: &[Replacement]) -> Result<String, String> {
    let replaced = |object: &Object| {
        let is_same = |old: &Object| {
            old.is_named_like(object)
                && ["/apiVersion", "/kind"].iter().all(|it| text(&old.value, it) == text(&object.value, it))
        };
        replacements.iter().find(|replacement| is_same(&replacement.old))
    };
    let mut output = String::new();
    for document in input.manifests.iter().flat_map(|manifest| documents(&manifest.text)) {
        let Manifest { text, objects, .. } =
            Manifest::parse("the input", document, input.namespace).map_err(|error| error_chain(&error))?;
        if matches!(objects.as_slice(), [only] if replaced(only).is_none()) {
            let start = if is_marker(&text) { "" } else { "---\n" };
            let end = if text.ends_with('\n') { "" } else { "\n" };
            output.extend([start, &text, end]);
            continue;
        }
        for object in &objects {
            let values = replaced(object).map_or(std::slice::from_ref(&object.value), |it| &it.new);
            output.extend(values.iter().map(|value| format!("---\n{}", yaml::write(value))));
        }
    }
    Ok(output)
}

/// After a failed rollback, Helm takes the leader Service for the old one of its name, and would delete it in the next upgrade.
pub(super) fn keep_leader_service(draft: &mut Draft) {
    let metadata = json!({"metadata": {"annotations": {RESOURCE_POLICY: "keep"}}});
    yaml::merge(&mut draft.spec, &Map::from_iter([("leaderService".to_owned(), metadata)]));
}

/// An admission policy and its binding. They refuse to start the old workload again, and to take a Service away from the leader.
///
/// A rollback applies a stored manifest without the post-renderer, so only an object that stays in Kubernetes can stop it.
pub(super) fn guard(cluster: &str, source: &Object, services: &[Replacement]) -> Result<[Value; 2], String> {
    let namespace = source.namespace.as_deref().ok_or(
        "the rendered manifests name no namespace, which the guard against rollbacks needs: pass the release's with --namespace",
    )?;
    let (kind, workload) = (source.kind().unwrap_or_default(), source.name().unwrap_or_default());
    let name = format!("{cluster}.{namespace}.outrigger.dev");
    let keep = json!({
        RESOURCE_POLICY: "keep",
        "argocd.argoproj.io/sync-options": "Prune=false",
        "kustomize.toolkit.fluxcd.io/prune": "disabled",
    });
    let metadata = json!({"name": name, "annotations": keep});
    let rule = |group: &str, kind: &str, operations: &[&str], names: Vec<&str>| {
        let resources = [format!("{}s", kind.to_lowercase())];
        json!({"apiGroups": [group], "apiVersions": ["v1"], "resources": resources, "operations": operations, "resourceNames": names})
    };
    let services = Vec::from_iter(services.iter().filter_map(|service| service.old.name()));
    let mut rules = vec![rule("apps", kind, &["CREATE", "UPDATE"], vec![workload])];
    rules.extend((!services.is_empty()).then(|| rule("", "Service", &["UPDATE"], services)));
    // The old objects may still be changed and stopped, because they exist until the release that replaces them is applied.
    let expression = format!(
        "request.operation == 'UPDATE' && (request.kind.kind == 'Service' \
         ? !has(oldObject.spec.selector) || !('{LEADER_LABEL}' in oldObject.spec.selector) || object.spec.selector == oldObject.spec.selector \
         : object.spec.replicas <= oldObject.spec.replicas)"
    );
    let message = format!(
        "the RaftCluster {cluster} has replaced the {kind} {workload}, which would serve outdated files: use a revision that has the RaftCluster. \
         To go back for good, copy the current files to the old volume, and run `kubectl delete validatingadmissionpolicy,\
         validatingadmissionpolicybinding {name}` (docs/guides/convert.md)"
    );
    let selector = json!({"matchLabels": {"kubernetes.io/metadata.name": namespace}});
    let policy = json!({
        "matchConstraints": {"namespaceSelector": selector, "resourceRules": rules},
        "validations": [{"expression": expression, "message": message}],
    });
    let binding = json!({"policyName": name, "validationActions": ["Deny"]});
    Ok([("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding)].map(
        |(kind, spec)| json!({"apiVersion": ADMISSION, "kind": kind, "metadata": metadata, "spec": spec}),
    ))
}

/// A problem for each replaced object that Helm would not delete.
pub(super) fn kept_by_helm(replacements: &[Replacement]) -> impl Iterator<Item = String> {
    let is_gone = |it: &&Replacement| !it.new.iter().any(|new| new.get("kind") == it.old.value.get("kind"));
    let gone = replacements.iter().filter(is_gone).map(|replacement| &replacement.old);
    gone.filter(|old| text(&old.value, "/metadata/annotations/helm.sh~1resource-policy") == "keep").map(
        |old| {
            format!(
                "Helm would keep the {}: remove its annotation helm.sh/resource-policy, and apply that first",
                title(old)
            )
        },
    )
}

/// Splits YAML before each document marker. No scalar can contain a line that begins with one (YAML 1.2 §9.1.2).
fn documents(text: &str) -> Vec<String> {
    let mut documents: Vec<String> = Vec::new();
    for line in text.split_inclusive(['\n', '\r']) {
        match documents.last_mut() {
            Some(document) if !is_marker(line) => document.push_str(line),
            Some(_) | None => documents.push(line.to_owned()),
        }
    }
    documents
}

fn is_marker(line: &str) -> bool {
    line.strip_prefix("---").is_some_and(|rest| rest.chars().next().is_none_or(char::is_whitespace))
}

//! Labels and annotations of the backup and restore Jobs.

use std::collections::BTreeMap;

use serde_json::Value;

use super::labels::{self, CLUSTER_LABEL, JOB_LABEL};
use crate::cluster::ids::ClusterName;
use crate::crd::RaftClusterSpec;

/// Prefixes of annotations that refer to the application's containers or ports, which a Job does not have.
const OF_THE_APPLICATION: [&str; 4] = [
    "container.apparmor.security.beta.kubernetes.io/",
    "container.seccomp.security.alpha.kubernetes.io/",
    "kubectl.kubernetes.io/default-",
    "prometheus.io/",
];
/// Annotations that inject a container. It would keep the Job from completing.
const INJECTORS: [&str; 8] = [
    "appmesh.k8s.aws/sidecarInjectorWebhook",
    "consul.hashicorp.com/connect-inject",
    "dapr.io/enabled",
    "kuma.io/sidecar-injection",
    "openservicemesh.io/sidecar-injection",
    "sidecar.jaegertracing.io/inject",
    "sidecar.opentelemetry.io/inject",
    "vault.hashicorp.com/agent-inject",
];
/// Values that turn an injector off.
const OPT_OUTS: [&str; 7] = ["false", "f", "0", "no", "n", "off", "disabled"];
/// These meshes are usually enabled for a whole namespace, so every Job opts out.
const MESH_OPT_OUTS: [(&str, &str); 2] =
    [("sidecar.istio.io/inject", "false"), ("linkerd.io/inject", "disabled")];

/// The labels of a Job and its pods. `spec.jobs.labels` cannot change which selectors match them.
pub(super) fn labels(name: &ClusterName, spec: &RaftClusterSpec) -> BTreeMap<String, String> {
    let own = spec.jobs.as_ref().and_then(|jobs| jobs.labels.clone()).unwrap_or_default();
    let mut labels = labels::of_jobs(name);
    labels.extend(own.into_iter().filter(|(key, _)| key != CLUSTER_LABEL && key != JOB_LABEL));
    labels
}

/// The annotations of a Job's pods.
///
/// Without `spec.jobs.annotations`, unknown annotations of the template are inherited, because one may grant access to the store.
pub(super) fn annotations(spec: &RaftClusterSpec) -> BTreeMap<String, String> {
    let opt_outs = MESH_OPT_OUTS.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    if let Some(own) = spec.jobs.as_ref().and_then(|jobs| jobs.annotations.clone()) {
        return opt_outs.chain(own).collect();
    }
    let template = spec.template.pointer("/metadata/annotations").and_then(Value::as_object);
    let strings = template.into_iter().flatten().filter_map(|(key, value)| Some((key, value.as_str()?)));
    let inherited = strings.filter(|(key, value)| is_inherited(key, value));
    inherited.map(|(key, value)| (key.clone(), value.to_owned())).chain(opt_outs).collect()
}

fn is_inherited(key: &str, value: &str) -> bool {
    let injects = INJECTORS.contains(&key) && !OPT_OUTS.iter().any(|off| off.eq_ignore_ascii_case(value));
    !injects && !OF_THE_APPLICATION.iter().any(|prefix| key.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn spec(jobs: &Value) -> RaftClusterSpec {
        let annotations = json!({
            "iam.amazonaws.com/role": "backup",
            "kuma.io/sidecar-injection": "disabled",
            "consul.hashicorp.com/connect-inject": "False",
            "vault.hashicorp.com/agent-inject": "true",
            "dapr.io/enabled": "true",
            "linkerd.io/inject": "enabled",
            "container.apparmor.security.beta.kubernetes.io/app": "runtime/default",
            "prometheus.io/scrape": "true",
        });
        let template = json!({"metadata": {"labels": {"app": "shop"}, "annotations": annotations}});
        serde_json::from_value(json!({"template": template, "jobs": jobs})).unwrap()
    }

    #[test]
    fn roles_and_opt_outs_are_inherited_and_injectors_are_not() {
        let expected = json!({
            "iam.amazonaws.com/role": "backup",
            "kuma.io/sidecar-injection": "disabled",
            "consul.hashicorp.com/connect-inject": "False",
            "linkerd.io/inject": "disabled",
            "sidecar.istio.io/inject": "false",
        });
        assert_eq!(json!(annotations(&spec(&json!(null)))), expected);
        assert_eq!(json!(annotations(&spec(&json!({"labels": {"a": "b"}})))), expected);
    }

    #[test]
    fn own_annotations_replace_the_inherited_ones() {
        let own = annotations(&spec(&json!({"annotations": {"a": "b", "linkerd.io/inject": "enabled"}})));
        assert_eq!(
            json!(own),
            json!({"a": "b", "linkerd.io/inject": "enabled", "sidecar.istio.io/inject": "false"})
        );
        assert_eq!(annotations(&spec(&json!({"annotations": {}}))).len(), MESH_OPT_OUTS.len());
    }

    #[test]
    fn own_labels_cannot_make_a_job_a_member() {
        let own = json!({"labels": {"egress": "s3", CLUSTER_LABEL: "orders", JOB_LABEL: "carts"}});
        let labels = labels(&ClusterName("orders".to_owned()), &spec(&own));
        let values =
            ["egress", "app", CLUSTER_LABEL, JOB_LABEL].map(|key| labels.get(key).map(String::as_str));
        assert_eq!(values, [Some("s3"), None, None, Some("orders")]);
    }
}

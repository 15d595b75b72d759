//! Labels and annotations of the backup and restore Jobs.

use std::collections::BTreeMap;

use serde_json::Value;

use super::labels::{self, CLUSTER_LABEL, JOB_LABEL};
use crate::cluster::ids::ClusterName;
use crate::crd::RaftClusterSpec;

/// Prefixes of annotations that refer to the application's containers or ports, which a Job does not have.
const OF_THE_APPLICATION: [&str; 5] = [
    "container.apparmor.security.beta.kubernetes.io/",
    "container.seccomp.security.alpha.kubernetes.io/",
    "instrumentation.opentelemetry.io/",
    "kubectl.kubernetes.io/default-",
    "prometheus.io/",
];
/// Annotations that inject a container. It would keep the Job from completing.
const INJECTORS: [&str; 6] = [
    "dapr.io/enabled",
    "kuma.io/sidecar-injection",
    "openbao.openbao.org/agent-inject",
    "sidecar.jaegertracing.io/inject",
    "sidecar.opentelemetry.io/inject",
    "vault.hashicorp.com/agent-inject",
];
/// Values that turn an injector off.
const OPT_OUTS: [&str; 7] = ["false", "f", "0", "no", "n", "off", "disabled"];
/// Meshes can be enabled for a whole namespace, so every Job opts out.
const MESH_OPT_OUTS: [(&str, &str); 5] = [
    ("appmesh.k8s.aws/sidecarInjectorWebhook", "disabled"),
    ("consul.hashicorp.com/connect-inject", "false"),
    ("linkerd.io/inject", "disabled"),
    ("openservicemesh.io/sidecar-injection", "disabled"),
    ("sidecar.istio.io/inject", "false"),
];
/// Kuma reads its opt-out from a label.
const KUMA_LABEL: &str = "kuma.io/sidecar-injection";

/// The labels of a Job and its pods. `spec.jobs.labels` cannot change which selectors match them.
pub(super) fn labels(name: &ClusterName, spec: &RaftClusterSpec) -> BTreeMap<String, String> {
    let own = spec.jobs.as_ref().and_then(|jobs| jobs.labels.clone()).unwrap_or_default();
    let mut labels = labels::of_jobs(name);
    labels.insert(KUMA_LABEL.to_owned(), "disabled".to_owned());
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
            "consul.hashicorp.com/connect-inject": "true",
            "openbao.openbao.org/agent-inject": "true",
            "instrumentation.opentelemetry.io/inject-go": "true",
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
            "appmesh.k8s.aws/sidecarInjectorWebhook": "disabled",
            "consul.hashicorp.com/connect-inject": "false",
            "openservicemesh.io/sidecar-injection": "disabled",
            "linkerd.io/inject": "disabled",
            "sidecar.istio.io/inject": "false",
        });
        assert_eq!(json!(annotations(&spec(&json!(null)))), expected);
        assert_eq!(json!(annotations(&spec(&json!({"labels": {"a": "b"}})))), expected);
    }

    #[test]
    fn own_annotations_replace_the_inherited_ones() {
        let own = annotations(&spec(&json!({"annotations": {"a": "b", "linkerd.io/inject": "enabled"}})));
        let values = ["a", "linkerd.io/inject", "sidecar.istio.io/inject", "iam.amazonaws.com/role"]
            .map(|key| own.get(key).map(String::as_str));
        assert_eq!(values, [Some("b"), Some("enabled"), Some("false"), None]);
        assert_eq!(annotations(&spec(&json!({"annotations": {}}))).len(), MESH_OPT_OUTS.len());
    }

    #[test]
    fn own_labels_cannot_make_a_job_a_member() {
        let own = json!({"labels": {"egress": "s3", CLUSTER_LABEL: "orders", JOB_LABEL: "carts"}});
        let labels = labels(&ClusterName("orders".to_owned()), &spec(&own));
        let values = ["egress", "app", CLUSTER_LABEL, JOB_LABEL, KUMA_LABEL]
            .map(|key| labels.get(key).map(String::as_str));
        assert_eq!(values, [Some("s3"), None, None, Some("orders"), Some("disabled")]);
    }
}

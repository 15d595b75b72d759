//! The StatefulSet.
//!
//! Pods start and stop in parallel: in an ordered start, the first pod would wait for a quorum that the others cannot form. Only the
//! operator restarts pods (`OnDelete`). Claims outlive the StatefulSet; the operator decides when they are deleted.

use serde_json::{Value, json};

use super::{Blueprint, claims, headless_name, labels, pod, stateful_set_name};

/// On a StatefulSet, and so on its ControllerRevisions: `spec.template` as JSON, for `kubectl outrigger rollout undo`.
pub const TEMPLATE_ANNOTATION: &str = "outrigger.dev/template";
/// An object's annotations may take 256 KiB. A larger template than this is not recorded.
const MAX_TEMPLATE_BYTES: usize = 128 << 10;

pub(super) fn stateful_set(blueprint: Blueprint<'_>) -> Value {
    let name = blueprint.name();
    let mut set = json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": blueprint.meta(stateful_set_name(name)),
        "spec": {
            "serviceName": headless_name(blueprint.wanted),
            "replicas": blueprint.pods,
            "podManagementPolicy": "Parallel",
            "updateStrategy": {"type": "OnDelete"},
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
            "selector": {"matchLabels": labels::matching(name)},
            "template": pod::template(blueprint),
            "volumeClaimTemplates": claims::templates(blueprint),
        },
    });
    if let Some(seconds) = blueprint.spec.min_ready_seconds.filter(|seconds| *seconds > 0)
        && let Some(Value::Object(spec)) = set.get_mut("spec")
    {
        spec.insert("minReadySeconds".to_owned(), json!(seconds));
    }
    let template = blueprint.spec.template.to_string();
    if template.len() <= MAX_TEMPLATE_BYTES {
        let annotations = pod::object(pod::object(&mut set, "metadata"), "annotations");
        pod::set(annotations, TEMPLATE_ANNOTATION, json!(template));
    }
    set
}

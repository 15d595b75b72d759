//! Checks `spec.arbiter.template`, which has no schema.

use serde_json::Value;

use super::{Invalid, items};
use crate::crd::ArbiterSpec;

pub(super) fn errors(arbiter: Option<&ArbiterSpec>) -> Vec<Invalid> {
    let Some(template) = arbiter.map(|arbiter| &arbiter.template) else { return Vec::new() };
    let mut wrong = Vec::new();
    let mut refuse = |field: String, problem| wrong.push(Invalid::ArbiterTemplate { field, problem });
    for field in template.as_object().into_iter().flat_map(|fields| fields.keys()) {
        if field != "metadata" && field != "spec" {
            refuse(
                field.clone(),
                "a pod template has only metadata and spec; move the field below one of them",
            );
        }
    }
    for list in ["containers", "initContainers", "volumes"] {
        if items(template.get("spec"), list).next().is_some() {
            refuse(
                format!("spec.{list}"),
                "the arbiter runs only the sidecar; remove the field, and set requests and limits in spec.arbiter.resources",
            );
        }
    }
    if template
        .pointer("/spec/hostNetwork")
        .is_some_and(|value| !matches!(value, Value::Null | Value::Bool(false)))
    {
        refuse(
            "spec.hostNetwork".to_owned(),
            "members find each other by their pods' names; remove the field",
        );
    }
    wrong
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_template_may_only_label_and_place_the_pod() {
        for (template, expected) in [
            (json!({"spec": {"nodeSelector": {}, "containers": [], "hostNetwork": false}}), None),
            (json!({"nodeSelector": {}}), Some("nodeSelector")),
            (json!({"spec": {"containers": [{}]}}), Some("spec.containers")),
            (json!({"spec": {"hostNetwork": true}}), Some("spec.hostNetwork")),
        ] {
            let found = errors(Some(&ArbiterSpec { template, ..ArbiterSpec::default() }))
                .pop()
                .map(|error| error.to_string());
            assert_eq!(
                found
                    .as_ref()
                    .and_then(|text| text.strip_prefix("spec.arbiter.template.")?.split(':').next()),
                expected
            );
        }
    }
}

//! Prometheus finds a pod's port by an annotation or a PodMonitor. Those must follow a port that is closed or gets another name.

use serde_json::{Value, json};

use super::release::Replacement;
use super::workload::is_selected;
use super::{Draft, items_mut, text, title};
use crate::check::input::Object;

const PORT_ANNOTATION: &str = "/metadata/annotations/prometheus.io~1port";
const ENDPOINTS: &str = "/spec/podMetricsEndpoints";

/// Points the pods' own annotation to the gate.
pub(super) fn redirect_annotation(draft: &mut Draft) {
    for route in draft.closed_routes() {
        let port = draft.spec.get_mut("template").and_then(|template| template.pointer_mut(PORT_ANNOTATION));
        if let Some((port, gate)) =
            port.filter(|port| text(port, "").parse() == Ok(route.program)).zip(route.gate)
        {
            *port = json!(gate.to_string());
        }
    }
}

/// The PodMonitors that must name the port of a route instead of the program's.
pub(super) fn redirect_monitors(draft: &mut Draft, source: &Object, objects: &[Object]) -> Vec<Replacement> {
    let (mut replacements, closed) = (Vec::new(), draft.closed_routes());
    let selects =
        |monitor: &Object, pods: &Object| is_selected(monitor.value.pointer("/spec/selector"), pods);
    for old in objects.iter().filter(|it| it.kind() == Some("PodMonitor") && selects(it, source)) {
        let mut new = old.value.clone();
        for route in draft.routes().iter().filter(|route| route.protocol == "TCP") {
            let is_closed = closed.contains(route);
            // A direct route gives the program's port its own name.
            let lost_name = route.program_name.as_deref().filter(|_| is_closed || route.gate.is_none());
            let is_lost = |port: &Value| {
                lost_name.is_some_and(|name| port == name) || (is_closed && *port == route.program)
            };
            for endpoint in items_mut(&mut new, ENDPOINTS).filter_map(Value::as_object_mut) {
                let fields = ["port", "portNumber", "targetPort"];
                if fields.iter().filter_map(|field| endpoint.get(*field)).any(is_lost) {
                    endpoint.retain(|field, _| !fields.contains(&field.as_str()));
                    endpoint.insert("port".to_owned(), json!(route.name));
                }
            }
        }
        if new == old.value {
            continue;
        }
        let is_workload =
            |it: &&Object| matches!(text(&it.value, "/kind"), "Deployment" | "StatefulSet" | "DaemonSet");
        draft.problems.extend(objects.iter().filter(is_workload).find(|other| selects(old, other)).map(|other| {
            format!(
                "the {} must name another port for the new pods, but also selects those of the {}: give it a selector for one workload",
                title(old),
                title(other)
            )
        }));
        replacements.push(Replacement { old: old.clone(), new: vec![new] });
    }
    replacements
}

//! The pod annotations for Istio and Linkerd.
//!
//! The peer port has its own mutual TLS, and the operator and the Jobs are outside the mesh. A proxy that requires the mesh's
//! certificates would reject them, so that port bypasses the proxy.

use serde_json::{Value, json};

use super::{Blueprint, HTTP_PORT, PEER_PORT};

const ISTIO_NATIVE_SIDECAR: &str = "sidecar.istio.io/nativeSidecar";
const ISTIO_INBOUND: &str = "traffic.sidecar.istio.io/excludeInboundPorts";
const ISTIO_OUTBOUND: &str = "traffic.sidecar.istio.io/excludeOutboundPorts";
const LINKERD_INBOUND: &str = "config.linkerd.io/skip-inbound-ports";
const LINKERD_OUTBOUND: &str = "config.linkerd.io/skip-outbound-ports";

/// Adds to the template's annotations. A value of the wrong type is kept, for the API server to reject.
pub(super) fn annotate(annotations: &mut Value, blueprint: Blueprint<'_>) {
    let Value::Object(annotations) = annotations else { return };
    let outbound: &[u16] = &[PEER_PORT];
    // Without a readiness probe, the operator probes the HTTP port itself.
    let inbound: &[u16] =
        if blueprint.wanted.gates_readiness { &[PEER_PORT] } else { &[PEER_PORT, HTTP_PORT] };
    let istio = [(ISTIO_INBOUND, inbound), (ISTIO_OUTBOUND, outbound)];
    // Istio sends the sidecar's startup probe through its proxy, and no regular container starts before that probe passes.
    annotations.entry(ISTIO_NATIVE_SIDECAR).or_insert_with(|| json!("true"));
    for (key, ports) in istio.into_iter().chain([(LINKERD_INBOUND, inbound), (LINKERD_OUTBOUND, outbound)]) {
        if let Value::String(list) = annotations.entry(key).or_insert_with(|| json!("")) {
            *list = with_ports(list, ports);
        }
    }
}

/// Appends the ports that a comma-separated list lacks.
fn with_ports(list: &str, ports: &[u16]) -> String {
    let mut items: Vec<String> =
        list.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect();
    for port in ports.iter().map(u16::to_string) {
        if !items.contains(&port) {
            items.push(port);
        }
    }
    items.join(",")
}

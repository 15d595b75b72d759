//! The annotations for Istio and Linkerd.

use super::*;

const NATIVE: &str = "sidecar.istio.io/nativeSidecar";
const INBOUND: [&str; 2] =
    ["traffic.sidecar.istio.io/excludeInboundPorts", "config.linkerd.io/skip-inbound-ports"];
const OUTBOUND: [&str; 2] =
    ["traffic.sidecar.istio.io/excludeOutboundPorts", "config.linkerd.io/skip-outbound-ports"];

fn annotations(own: &Value, gates_readiness: bool) -> Value {
    let spec = json!({"sidecar": {"gatesReadiness": gates_readiness}, "template": {"metadata": {"annotations": own}}});
    let children = made(spec);
    pod(&children)["metadata"]["annotations"].clone()
}

#[test]
fn istios_proxy_is_a_native_sidecar_by_default() {
    assert_eq!(annotations(&json!({}), true)[NATIVE], "true");
    assert_eq!(annotations(&json!({NATIVE: "false"}), true)[NATIVE], "false");
}

#[test]
fn the_peer_port_is_added_to_the_users_exclusions() {
    for key in INBOUND.into_iter().chain(OUTBOUND) {
        for (own, expected) in [("", "2380"), ("12380,", "12380,2380"), ("80, 2380", "80,2380")] {
            assert_eq!(annotations(&json!({key: own}), true)[key], expected, "{key}");
        }
        let expected = if INBOUND.contains(&key) { "2380,2381" } else { "2380" };
        assert_eq!(annotations(&json!({}), false)[key], expected, "{key}");
    }
}

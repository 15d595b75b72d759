//! The annotations for Istio and Linkerd.

use super::*;

const NATIVE: &str = "sidecar.istio.io/nativeSidecar";
const INBOUND: [&str; 2] =
    ["traffic.sidecar.istio.io/excludeInboundPorts", "config.linkerd.io/skip-inbound-ports"];
const OUTBOUND: [&str; 2] =
    ["traffic.sidecar.istio.io/excludeOutboundPorts", "config.linkerd.io/skip-outbound-ports"];

fn annotations(own: &Value, gates_readiness: bool, defaults: Defaults) -> Value {
    let spec = json!({"sidecar": {"gatesReadiness": gates_readiness}, "template": {"metadata": {"annotations": own}}});
    let children = rendered(spec, |blueprint| blueprint.defaults = defaults);
    pod(&children)["metadata"]["annotations"].clone()
}

#[test]
fn istios_proxy_is_a_native_sidecar_by_default() {
    assert_eq!(annotations(&json!({}), true, Defaults::LATEST)[NATIVE], "true");
    assert_eq!(annotations(&json!({NATIVE: "false"}), true, Defaults::LATEST)[NATIVE], "false");
}

#[test]
fn the_peer_port_is_added_to_the_users_exclusions() {
    for key in INBOUND.into_iter().chain(OUTBOUND) {
        for (own, expected) in [("", "2380"), ("12380,", "12380,2380"), ("80, 2380", "80,2380")] {
            assert_eq!(annotations(&json!({key: own}), true, Defaults::LATEST)[key], expected, "{key}");
        }
        let expected = if INBOUND.contains(&key) { "2380,2381" } else { "2380" };
        assert_eq!(annotations(&json!({}), false, Defaults::LATEST)[key], expected, "{key}");
    }
}

#[test]
fn an_existing_cluster_keeps_its_annotations() {
    let (inbound, outbound) = (INBOUND[0], OUTBOUND[0]);
    let expected =
        json!({"kubectl.kubernetes.io/default-container": SIDECAR, inbound: "9090", outbound: "2380"});
    assert_eq!(annotations(&json!({inbound: "9090"}), true, Defaults::SidecarSizing), expected);
}

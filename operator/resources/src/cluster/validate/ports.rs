//! Resolves a port that a probe or a Service names.

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

pub(super) fn port_number(port: IntOrString, ports: &[core::ContainerPort]) -> Result<u16, String> {
    let number = match port {
        IntOrString::Int(number) => number,
        IntOrString::String(name) => {
            let named = ports.iter().find(|port| port.name.as_ref() == Some(&name));
            named
                .ok_or_else(|| format!("the container has no port named {name:?}; add it, or use a number"))?
                .container_port
        }
    };
    u16::try_from(number)
        .ok()
        .filter(|port| *port > 0)
        .ok_or_else(|| format!("the port must be 1 to 65535 (found {number})"))
}

//! Opens the own ports of a singleton with files to the clients of a pod's IP, such as Prometheus.
//!
//! The generated policy closes them, and selects all pods. So a port is opened only while its sends wait for the files in every pod.

use k8s_openapi::api::core::v1::PodSpec;
use k8s_openapi::api::networking::v1::{NetworkPolicyIngressRule, NetworkPolicyPort};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::json;

use super::Workload;
use crate::cluster::build::{guest_command, has_files};
use crate::cluster::validate::{Route, routes};
use crate::crd::RaftClusterSpec;

/// The rule that admits everyone to those ports. Its list is never empty, which would open every port.
pub(super) fn rule(spec: &RaftClusterSpec, workload: &Workload<'_>) -> Option<NetworkPolicyIngressRule> {
    let volume = &spec.singleton.as_ref()?.files.as_ref()?.volume;
    let is_safe =
        |route: &Route| route.is_held(spec) && workload.pod_specs().all(|pod| holds(pod, route, volume));
    // A direct route is open by its name already.
    let safe = routes(spec).into_iter().filter(|route| route.gate.is_some() && is_safe(route));
    let ports = Vec::from_iter(safe.map(|route| NetworkPolicyPort {
        protocol: Some(route.protocol.to_owned()),
        port: Some(IntOrString::Int(route.program.into())),
        end_port: None,
    }));
    (!ports.is_empty()).then_some(NetworkPolicyIngressRule { from: None, ports: Some(ports) })
}

/// [`Route::is_held`] for a pod that may be of an earlier spec. The arbiter's has no program.
fn holds(pod: &PodSpec, route: &Route, volume: &str) -> bool {
    let Some(program) = pod.containers.iter().find(|container| has_files(container)) else { return true };
    let mut flags = program.command.iter().flatten().take_while(|word| *word != "--");
    // The init containers that run before each run of the program are among the containers, and have ended when it starts.
    let mut pod = pod.clone();
    pod.containers.retain(|it| !it.command.iter().flatten().take(3).eq(guest_command().into_iter().take(3)));
    !flags.any(|flag| flag == "--gate-only")
        && !route.may_serve_files(&json!({"spec": pod}), &program.name, volume)
}

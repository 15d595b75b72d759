//! How the clients of each port of the leader Service reach a program with `spec.singleton.files`: through the gate, or directly.
//!
//! The Service refers to a container port by name, and each pod resolves that name for itself. A pod gives the name to the program's own
//! port only together with `--direct-port`, which a wrapper rejects unless it holds the program's sends. So no client of the Service
//! reaches a program whose sends do not wait, whatever mix of templates and images the pods have.

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use outrigger_settings::{CLIENT_PORT, HTTP_PORT, PEER_PORT};
use serde::Deserialize;
use serde_json::Value;

use super::{list, running_containers};
use crate::cluster::validate::ports::port_number;
use crate::crd::RaftClusterSpec;
use crate::crd::leader_service::{LeaderServicePort, LeaderServiceSpec};
use crate::crd::singleton_files::{FilesSpec, gate_port_name};

/// The gate takes the ports from this one on that no container declares. They are below the kernel's ephemeral ports.
const FIRST_GATE_PORT: u16 = 23_800;

/// The way from one port of the leader Service to the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The name of the container port that clients connect to.
    pub name: String,
    /// `TCP` or `UDP`.
    pub protocol: &'static str,
    /// Where the gate listens; `None` if clients connect to the program directly.
    pub gate: Option<u16>,
    /// Where the program listens.
    pub program: u16,
    /// The name that the user's template gives that port.
    pub program_name: Option<String>,
}

impl Route {
    /// Whether what is sent from the program's port waits for the files without the gate, so that clients of the pod's IP may use it.
    #[must_use]
    pub fn is_held(&self, spec: &RaftClusterSpec) -> bool {
        let Some(singleton) = &spec.singleton else { return false };
        singleton.files.as_ref().is_some_and(|files| {
            files.gate_only != Some(true)
                && ![PEER_PORT, HTTP_PORT].contains(&self.program)
                && !self.may_serve_files(&spec.template, &singleton.container, &files.volume)
        })
    }

    /// Whether another container than `program` may answer on the port with what it reads in `volume`. The wrapper cannot hold that.
    pub(crate) fn may_serve_files(&self, template: &Value, program: &str, volume: &str) -> bool {
        let is_named = |item: &Value, name: &str| item.get("name").is_some_and(|it| it == name);
        let owner = running_containers(template).find(|container| {
            ports_of(container).any(|port| {
                port.container_port == i32::from(self.program)
                    && protocol_of(port.protocol.as_deref()) == self.protocol
            })
        });
        running_containers(template)
            .filter(|container| {
                owner.is_none_or(|owner| owner == *container) && !is_named(container, program)
            })
            .any(|container| list(container, "volumeMounts").any(|mount| is_named(mount, volume)))
    }

    /// The sidecar's client port needs no route, and a gate would admit the clients that `spec.access` does not.
    fn is_client_port(&self) -> bool {
        (self.protocol, self.program) == ("TCP", CLIENT_PORT)
    }
}

/// The distinct routes; none without `spec.singleton.files`.
///
/// A spec that is refused has those that can be resolved, so that its NetworkPolicy keeps the running program's ports closed.
#[must_use]
pub fn routes(spec: &RaftClusterSpec) -> Vec<Route> {
    let mut distinct = Vec::new();
    for route in resolve(spec).into_iter().flatten() {
        if !route.is_client_port() && !distinct.contains(&route) {
            distinct.push(route);
        }
    }
    distinct
}

/// The leader Service to create. With `spec.singleton.files`, its target ports are the names of the routes.
#[must_use]
pub fn routed_leader_service(spec: &RaftClusterSpec) -> Option<LeaderServiceSpec> {
    let mut service = spec.effective_leader_service()?;
    for (port, route) in service.ports.iter_mut().zip(resolve(spec)) {
        port.target_port = Some(match route {
            Ok(route) if route.is_client_port() => IntOrString::Int(CLIENT_PORT.into()),
            Ok(route) => IntOrString::String(route.name),
            Err(_) => IntOrString::String(gate_port_name(port)),
        });
    }
    Some(service)
}

/// Returns what is wrong with the leader Service's ports, and the remedy. `container` is the singleton's.
pub(super) fn check(spec: &RaftClusterSpec, files: &FilesSpec, container: &Value) -> Result<(), String> {
    for route in resolve(spec) {
        let Route { name, protocol, gate, program, program_name: _ } = route?;
        let declared = declared(&spec.template);
        if declared.iter().any(|other| other.name.as_ref() == Some(&name)) {
            return Err(format!(
                "the leader Service needs the port name {name:?}: rename the container's port"
            ));
        }
        let is_target = |port: &core::ContainerPort| {
            port.container_port == i32::from(program) && protocol_of(port.protocol.as_deref()) == protocol
        };
        if gate.is_some() {
            if declared.iter().any(|port| is_target(port) && port.host_port.is_some_and(|host| host > 0)) {
                return Err(format!(
                    "clients of the hostPort of port {program} would bypass the gate: remove it, and use spec.leaderService.type"
                ));
            }
            continue;
        }
        // The wrapper holds only its own container's sends.
        let reader = running_containers(&spec.template).find(|other| {
            other.get("name") != container.get("name")
                && ports_of(other).any(|port| is_target(&port))
                && list(other, "volumeMounts")
                    .any(|it| it.get("name").is_some_and(|name| *name == *files.volume))
        });
        if let Some(name) = reader.and_then(|reader| reader.get("name")) {
            return Err(format!(
                "the {protocol} port {program} has no gate, so the container {name} could send files that are not stored yet: remove its \
                 mount of the volume, or the port from spec.leaderService.ports"
            ));
        }
    }
    Ok(())
}

/// Returns why the gate alone cannot protect the program's clients, and the remedy.
pub(super) fn check_gate_only(spec: &RaftClusterSpec) -> Result<(), String> {
    let service = spec.effective_leader_service().unwrap_or_default();
    let (problem, remedy) = if service.ports.is_empty() {
        ("the leader Service has no port".to_owned(), "declare the container's `ports`")
    } else if let Some(udp) = service.ports.iter().find(|port| port.protocol.as_deref() == Some("UDP")) {
        (
            format!("the leader Service's port {} is UDP", udp.port),
            "list only TCP ports in spec.leaderService.ports",
        )
    } else if service.is_local() {
        (
            "externalTrafficPolicy Local bypasses the gate".to_owned(),
            "remove spec.leaderService.externalTrafficPolicy",
        )
    } else {
        return Ok(());
    };
    Err(format!(
        "only responses through the gate would wait for the files, but {problem}: {remedy}, or remove gateOnly"
    ))
}

/// One result for each port of the leader Service; none without `spec.singleton.files`.
fn resolve(spec: &RaftClusterSpec) -> Vec<Result<Route, String>> {
    let has_files = spec.singleton.as_ref().is_some_and(|singleton| singleton.files.is_some());
    let Some(service) = spec.effective_leader_service().filter(|_| has_files) else { return Vec::new() };
    let declared = declared(&spec.template);
    let mut routes = Vec::from_iter(service.ports.iter().map(|port| direct_route(port, &declared)));
    let targets = routes.iter().flatten().map(|route| i32::from(route.program));
    let taken = Vec::from_iter(declared.iter().map(|port| port.container_port).chain(targets));
    let mut free = (FIRST_GATE_PORT..u16::MAX).filter(|port| !taken.contains(&(*port).into()));
    let mut direct: Vec<Route> = Vec::new();
    for route in routes.iter_mut().flatten().filter(|route| !route.is_client_port()) {
        // The sidecar's ports are not the program's, and a direct route would open them in the NetworkPolicy.
        let is_sidecars = [PEER_PORT, HTTP_PORT].contains(&route.program);
        if route.protocol == "TCP" && (is_sidecars || !service.is_local()) {
            route.gate = free.next();
            continue;
        }
        // Server-side apply identifies a container port by its number and protocol, so it can have only one name.
        match direct.iter().find(|other| (other.protocol, other.program) == (route.protocol, route.program)) {
            Some(first) => route.name.clone_from(&first.name),
            None => direct.push(route.clone()),
        }
    }
    routes
}

fn direct_route(port: &LeaderServicePort, declared: &[core::ContainerPort]) -> Result<Route, String> {
    let protocol = match protocol_of(port.protocol.as_deref()) {
        "TCP" => "TCP",
        "UDP" => "UDP",
        other => {
            return Err(format!(
                "the leader Service's port {} is {other}, which is not supported: list only TCP and UDP ports in spec.leaderService.ports",
                port.port
            ));
        }
    };
    let target = port.target_port.clone().unwrap_or(IntOrString::Int(port.port));
    let program = port_number(target, declared)
        .map_err(|problem| format!("for the leader Service's port {}, {problem}", port.port))?;
    let is_target = |port: &&core::ContainerPort| {
        port.container_port == i32::from(program) && protocol_of(port.protocol.as_deref()) == protocol
    };
    let program_name = declared.iter().filter(is_target).find_map(|port| port.name.clone());
    Ok(Route { name: gate_port_name(port), protocol, gate: None, program, program_name })
}

fn protocol_of(field: Option<&str>) -> &str {
    field.unwrap_or("TCP")
}

fn declared(template: &Value) -> Vec<core::ContainerPort> {
    running_containers(template).flat_map(ports_of).collect()
}

fn ports_of(container: &Value) -> impl Iterator<Item = core::ContainerPort> {
    list(container, "ports").filter_map(|port| core::ContainerPort::deserialize(port).ok())
}

//! Reads `spec.singleton.files`: the directory to store, and the ports that the gate relays.

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use outrigger_settings::files::Ignore;
use serde::Deserialize;
use serde_json::Value;

use super::Invalid;
use super::ports::port_number;
use crate::crd::singleton_files::{FilesSpec, gate_port_name};
use crate::crd::{RaftClusterSpec, quantity};

/// The gate takes the ports from this one on that no container declares. They are below the kernel's ephemeral ports.
const FIRST_GATE_PORT: u16 = 23_800;
/// The defaults of `spec.clients`, for which the wrapper sizes its transactions.
const TXN_OPS: i32 = 128;
const REQUEST_BYTES: u64 = 3 << 19;

/// Files that can be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// As in the spec.
    pub spec: FilesSpec,
    /// Where the container mounts the volume.
    pub directory: String,
    /// One for each port of the leader Service.
    pub gates: Vec<Gate>,
}

/// One port of the gate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gate {
    /// The name of the container port.
    pub name: String,
    /// Where the gate listens.
    pub outer: u16,
    /// Where the program listens.
    pub inner: u16,
}

pub(super) fn read(spec: &RaftClusterSpec, container: &Value) -> Result<Option<Files>, Invalid> {
    let Some(files) = spec.singleton.as_ref().and_then(|singleton| singleton.files.as_ref()) else {
        return Ok(None);
    };
    let invalid = |field: &'static str| move |problem: String| Invalid::Files { field, problem };
    Ignore::new(&files.ignore).map_err(invalid(".ignore"))?;
    let volume = directory(&spec.template, container, &files.volume);
    let directory =
        volume.map_err(|problem| format!("{:?} {problem}", files.volume)).map_err(invalid(".volume"))?;
    let clients = spec.clients.clone().unwrap_or_default();
    let request_bytes = clients.max_request_size.as_deref().and_then(quantity::bytes);
    if clients.max_txn_ops.is_some_and(|ops| ops < TXN_OPS)
        || request_bytes.is_some_and(|bytes| bytes < REQUEST_BYTES)
    {
        let problem = "the files need spec.clients.maxTxnOps of at least 128 and maxRequestSize of at least 1536Ki: raise or remove them";
        return Err(invalid("")(problem.to_owned()));
    }
    Ok(Some(Files { spec: files.clone(), directory, gates: gates(spec).map_err(invalid(""))? }))
}

/// The gate's ports; none without `spec.singleton.files`.
///
/// # Errors
/// What is wrong with the leader Service's ports, and the remedy.
pub fn gates(spec: &RaftClusterSpec) -> Result<Vec<Gate>, String> {
    let has_files = spec.singleton.as_ref().is_some_and(|singleton| singleton.files.is_some());
    let Some(service) = spec.ungated_leader_service().filter(|_| has_files) else { return Ok(Vec::new()) };
    if service.ports.is_empty() {
        return Err("the leader Service has no port, so no response could wait for the files: declare the container's `ports`".to_owned());
    }
    let ports = running_containers(&spec.template).flat_map(|container| list(container, "ports"));
    let declared = Vec::from_iter(ports.filter_map(|port| core::ContainerPort::deserialize(port).ok()));
    let mut gates = Vec::new();
    for port in &service.ports {
        if let Some(protocol) = port.protocol.as_deref().filter(|protocol| *protocol != "TCP") {
            return Err(format!(
                "the leader Service's port {} is {protocol}, but only responses over TCP can wait for the files: list the TCP ports in \
                 spec.leaderService.ports",
                port.port
            ));
        }
        let target = port.target_port.clone().unwrap_or(IntOrString::Int(port.port));
        let inner = port_number(target, &declared)
            .map_err(|problem| format!("for the leader Service's port {}, {problem}", port.port))?;
        let name = gate_port_name(port);
        if declared.iter().any(|other| other.name.as_ref() == Some(&name)) {
            return Err(format!("the gate needs the port name {name:?}: rename the container's port"));
        }
        if declared.iter().any(|other| {
            other.container_port == i32::from(inner) && other.host_port.is_some_and(|host| host > 0)
        }) {
            return Err(format!(
                "clients of the hostPort of port {inner} would bypass the gate: remove it, and use spec.leaderService.type"
            ));
        }
        gates.push(Gate { name, outer: 0, inner });
    }
    let taken = Vec::from_iter(
        declared.iter().map(|port| port.container_port).chain(gates.iter().map(|gate| gate.inner.into())),
    );
    let free = (FIRST_GATE_PORT..u16::MAX).filter(|port| !taken.contains(&(*port).into()));
    Ok(gates.into_iter().zip(free).map(|(gate, outer)| Gate { outer, ..gate }).collect())
}

/// Where the container mounts the volume.
fn directory(template: &Value, container: &Value, volume: &str) -> Result<String, String> {
    let is_named = |item: &&Value| item.get("name").is_some_and(|name| name == volume);
    let found = template.get("spec").into_iter().flat_map(|spec| list(spec, "volumes")).find(is_named);
    let found = found.ok_or("is not in spec.template.spec.volumes: add it there, with `emptyDir: {}`")?;
    if found.get("emptyDir").is_none_or(Value::is_null) {
        return Err(
            "is not an emptyDir, and every run would overwrite it: use `emptyDir: {}`, and bring existing \
             files in with `outrigger files import`"
                .to_owned(),
        );
    }
    let is_writable = |mount: &&Value| mount.get("readOnly") != Some(&Value::Bool(true));
    let mut others = running_containers(template).filter(|other| other.get("name") != container.get("name"));
    if let Some(other) =
        others.find(|other| list(other, "volumeMounts").filter(is_named).any(|mount| is_writable(&mount)))
    {
        let name = other.get("name").unwrap_or(&Value::Null);
        return Err(format!(
            "is writable in the container {name}, which also runs in standbys: set readOnly on that mount"
        ));
    }
    let mounts = Vec::from_iter(list(container, "volumeMounts").filter(is_named));
    let path = if let [mount] = mounts.as_slice() {
        Some(*mount).filter(is_writable).and_then(|it| it.get("mountPath")?.as_str())
    } else {
        None
    };
    // The kubelet takes a relative path from the root.
    let path = path.map(|path| format!("/{}", path.trim_start_matches('/')));
    path.ok_or_else(|| "must be in the container's volumeMounts exactly once, without readOnly: mount it at one directory that holds all of the program's data".to_owned())
}

/// The containers, and the init containers that keep running.
fn running_containers(template: &Value) -> impl Iterator<Item = &Value> {
    let spec = template.get("spec").unwrap_or(&Value::Null);
    let sidecars = list(spec, "initContainers")
        .filter(|it| it.get("restartPolicy").is_some_and(|policy| policy == "Always"));
    list(spec, "containers").chain(sidecars)
}

fn list<'a>(object: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    object.get(field).and_then(Value::as_array).into_iter().flatten()
}

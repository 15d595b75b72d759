//! Reads the container of `spec.singleton`. Its probes are replaced, so the API server never checks them.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::Deserialize;
use serde_json::Value;

use super::files::{self, Files};
use super::ports::port_number;
use super::{Invalid, volumes};
use crate::crd::RaftCluster;
use crate::crd::singleton::HOSTNAME_FIELD;

/// What a new version gets to become ready, on top of what its probes state.
const PROGRESS_DEADLINE: Duration = Duration::from_secs(60);

/// A container that can be wrapped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Singleton {
    /// Its name.
    pub name: String,
    /// A hash of the whole pod template, as the user wrote it.
    pub version: String,
    /// How long a new version may take to become ready.
    pub progress_deadline: Duration,
    /// Its position in the template.
    pub index: usize,
    /// The TTL of the leader's lease.
    pub ttl_seconds: u64,
    /// The spec sets no TTL.
    pub is_ttl_default: bool,
    /// The values that the kubelet puts in place of `$(NAME)` in a probe's command.
    pub variables: BTreeMap<String, String>,
    /// Its command.
    pub command: Vec<String>,
    /// Its startup probe.
    pub startup: Option<Probe>,
    /// Its liveness probe.
    pub liveness: Option<Probe>,
    /// Its readiness probe.
    pub readiness: Option<Probe>,
    /// Its preStop hook.
    pub pre_stop: Option<PreStop>,
    /// Its stored files.
    pub files: Option<Files>,
    /// The template has a field that decides the pods' host names.
    pub template_sets_hostname: bool,
    /// The volumes that it writes, that each pod has for itself, and that `perPodVolumes` does not name.
    pub unfollowed_volumes: Vec<String>,
    /// An init container that would run on restored files, although the spec does not say that it may.
    pub undeclared_init_container: Option<String>,
}

/// What a preStop hook does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreStop {
    /// It runs a command.
    Exec(Vec<String>),
    /// It sends an HTTP request.
    Get(Action),
    /// It waits for this many seconds.
    Sleep(i64),
    /// It is of a kind that the kubelet does not run, or invalid.
    Other,
}

/// A probe, with Kubernetes' defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// What it does.
    pub action: Action,
    /// `initialDelaySeconds`.
    pub delay: i32,
    /// `periodSeconds`.
    pub period: i32,
    /// `timeoutSeconds`.
    pub timeout: i32,
    /// `failureThreshold`.
    pub failures: i32,
    /// `successThreshold`.
    pub successes: i32,
}

/// What a probe does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// It runs a command.
    Exec(Vec<String>),
    /// It connects to a port.
    Connect {
        /// `tcp`, `http`, `https` or `grpc`.
        protocol: &'static str,
        /// `None` for the pod's IP.
        host: Option<String>,
        /// The port's number.
        port: u16,
        /// The HTTP path, or the gRPC service.
        path: Option<String>,
        /// HTTP headers, as `NAME:VALUE`.
        headers: Vec<String>,
    },
}

/// Only the fields that matter here: `core::Container` rejects quantities that are written as numbers.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Container {
    command: Option<Vec<String>>,
    env: Option<Vec<Value>>,
    ports: Option<Vec<core::ContainerPort>>,
    lifecycle: Option<core::Lifecycle>,
    startup_probe: Option<core::Probe>,
    liveness_probe: Option<core::Probe>,
    readiness_probe: Option<core::Probe>,
}

pub(super) fn read(cluster: &RaftCluster, election_timeout: Duration) -> Result<Option<Singleton>, Invalid> {
    let spec = &cluster.spec;
    let Some(singleton) = &spec.singleton else { return Ok(None) };
    let invalid = |problem: &str| Invalid::Singleton {
        container: singleton.container.clone(),
        problem: problem.to_owned(),
    };
    let (index, found) = singleton
        .find(&spec.template)
        .ok_or_else(|| invalid("is not in spec.template.spec.containers: use one of their names"))?;
    let container = Container::deserialize(found)
        .map_err(|error| invalid(&format!("has an invalid command, port, probe or hook: {error}")))?;
    let command = container.command.filter(|command| !command.is_empty()).ok_or_else(|| {
        invalid("has no command, and the operator cannot read the image's: copy its ENTRYPOINT to `command`, and its CMD to `args`")
    })?;
    let lifecycle = container.lifecycle.unwrap_or_default();
    if lifecycle.post_start.is_some() {
        return Err(invalid(
            "has a postStart hook, which would run in standbys and not at a failover: move its work into `command`",
        ));
    }
    let ports = container.ports.unwrap_or_default();
    let probe = |field: &str, probe: Option<core::Probe>| {
        let read = probe.map(|probe| read_probe(probe, &ports)).transpose();
        read.map_err(|problem| invalid(&format!("has an invalid {field}: {problem}")))
    };
    // The program outlasts 60% of the TTL without a quorum, and a Raft election takes up to two timeouts.
    let default_ttl = election_timeout.saturating_mul(5).as_secs().clamp(5, 3600);
    let startup = probe("startupProbe", container.startup_probe)?;
    let readiness = probe("readinessProbe", container.readiness_probe)?;
    let deadline = singleton.progress_deadline_seconds.map(seconds);
    let files = files::read(cluster, found)?;
    let template_sets_hostname = spec.template.pointer("/spec/setHostnameAsFQDN") == Some(&Value::Bool(true))
        || spec.template.get("spec").and_then(|pod| pod.get(HOSTNAME_FIELD)).is_some_and(Value::is_string);
    if template_sets_hostname && singleton.hostname.as_ref().is_some_and(|name| !name.is_empty()) {
        return Err(Invalid::Hostname);
    }
    let undeclared = files.iter().filter(|it| spec.bootstrap.is_some() && it.spec.init_containers.is_none());
    let undeclared_init_container = undeclared.flat_map(|files| &files.init_containers).next().cloned();
    let mut unfollowed_volumes = volumes::per_pod(spec, found);
    unfollowed_volumes.retain(|volume| !singleton.per_pod_volumes.contains(volume));
    Ok(Some(Singleton {
        name: singleton.container.clone(),
        version: version(&singleton.container, &spec.template),
        progress_deadline: deadline.unwrap_or_else(|| default_deadline(startup.as_ref(), readiness.as_ref())),
        index,
        ttl_seconds: singleton.ttl_seconds.map_or(default_ttl, |ttl| ttl.unsigned_abs().into()),
        command,
        is_ttl_default: singleton.ttl_seconds.is_none(),
        variables: container.env.iter().flatten().filter_map(variable).collect(),
        startup,
        liveness: probe("livenessProbe", container.liveness_probe)?,
        readiness,
        files,
        template_sets_hostname,
        unfollowed_volumes,
        undeclared_init_container,
        pre_stop: lifecycle.pre_stop.map(|hook| read_pre_stop(hook, &ports).unwrap_or(PreStop::Other)),
    }))
}

/// The same in every release, because another hash would restart the pods.
fn version(container: &str, template: &Value) -> String {
    let mut template = template.clone();
    template.sort_all_objects();
    let digest = ring::digest::digest(&ring::digest::SHA256, format!("{container} {template}").as_bytes());
    data_encoding::HEXLOWER.encode(digest.as_ref().split_at(8).0)
}

fn default_deadline(startup: Option<&Probe>, readiness: Option<&Probe>) -> Duration {
    let allowed = |probe: &Probe| seconds(probe.delay) + seconds(probe.period.saturating_mul(probe.failures));
    PROGRESS_DEADLINE
        + startup.map(allowed).unwrap_or_default()
        + seconds(readiness.map_or(0, |probe| probe.delay))
}

fn seconds(count: i32) -> Duration {
    Duration::from_secs(count.unsigned_abs().into())
}

/// A variable with `valueFrom` is empty here, as it is for the kubelet's probes.
fn variable(entry: &Value) -> Option<(String, String)> {
    let text = |field: &str| entry.get(field).and_then(Value::as_str).map(str::to_owned);
    Some((text("name")?, text("value").unwrap_or_default()))
}

fn read_pre_stop(hook: core::LifecycleHandler, ports: &[core::ContainerPort]) -> Option<PreStop> {
    match (hook.exec, hook.http_get, hook.sleep) {
        (Some(exec), _, _) => exec.command.map(PreStop::Exec),
        (None, Some(get), None) => {
            let probe = read_probe(core::Probe { http_get: Some(get), ..core::Probe::default() }, ports);
            Some(PreStop::Get(probe.ok()?.action))
        }
        (None, None, Some(sleep)) => Some(PreStop::Sleep(sleep.seconds)).filter(|_| sleep.seconds >= 0),
        (None, _, _) => None,
    }
}

fn read_probe(probe: core::Probe, ports: &[core::ContainerPort]) -> Result<Probe, String> {
    let connect = |protocol, host: Option<String>, port, path, headers| {
        let host = host.filter(|host| !host.is_empty());
        port_number(port, ports).map(|port| Action::Connect { protocol, host, port, path, headers })
    };
    let command = probe.exec.and_then(|exec| exec.command).filter(|command| !command.is_empty());
    let action = match (command, probe.http_get, probe.tcp_socket, probe.grpc) {
        (Some(command), None, None, None) => Action::Exec(command),
        (None, Some(get), None, None) => {
            let protocol = match get.scheme.as_deref().unwrap_or_default() {
                "" | "HTTP" => "http",
                "HTTPS" => "https",
                other => return Err(format!("the scheme must be HTTP or HTTPS (found {other:?})")),
            };
            let headers =
                get.http_headers.iter().flatten().map(|it| format!("{}:{}", it.name, it.value)).collect();
            connect(protocol, get.host, get.port, get.path, headers)?
        }
        (None, None, Some(tcp), None) => connect("tcp", tcp.host, tcp.port, None, Vec::new())?,
        (None, None, None, Some(grpc)) => {
            connect("grpc", None, IntOrString::Int(grpc.port), grpc.service, Vec::new())?
        }
        _ => return Err("set exactly one of exec, httpGet, tcpSocket and grpc".to_owned()),
    };
    let or = |value: Option<i32>, default: i32| value.filter(|value| *value > 0).unwrap_or(default);
    Ok(Probe {
        action,
        delay: or(probe.initial_delay_seconds, 0),
        period: or(probe.period_seconds, 10),
        timeout: or(probe.timeout_seconds, 1),
        failures: or(probe.failure_threshold, 3),
        successes: or(probe.success_threshold, 1),
    })
}

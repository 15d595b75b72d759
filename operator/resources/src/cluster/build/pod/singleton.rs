//! Runs the container of `spec.singleton` under `outrigger elect`, which decides when its probes and its preStop hook apply.

use serde_json::{Value, json};

use super::{CLIENT_PORT, object, prepend, set};
use crate::cluster::validate::{Action, Probe, Singleton};
use crate::crd::singleton::ELECTION;

const VOLUME: &str = "outrigger-elect";
const FOLDER: &str = "/outrigger-elect";
const PROGRAM: &str = "/outrigger-elect/outrigger";
const SOCKET: &str = "/outrigger-elect/socket";
/// Without it, cluster-autoscaler removes no node whose disk has an emptyDir.
const EVICTABLE_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

/// The template has its sidecar already.
pub(super) fn wrap(template: &mut Value, singleton: &Singleton) {
    let annotations = object(object(template, "metadata"), "annotations");
    let others = annotations.get(EVICTABLE_VOLUMES).and_then(Value::as_str);
    let volumes = Vec::from_iter(others.into_iter().chain([VOLUME])).join(",");
    set(annotations, EVICTABLE_VOLUMES, json!(volumes));
    let spec = object(template, "spec");
    prepend(spec, "volumes", json!({"name": VOLUME, "emptyDir": {}}));
    let mount = json!({"name": VOLUME, "mountPath": FOLDER});
    if let Some(sidecar) = spec.pointer_mut("/initContainers/0") {
        prepend(sidecar, "volumeMounts", mount.clone());
        // An init container for the copy would have a second image, which cannot be updated in place.
        let install = ["/outrigger", "elect-hook", "install", SOCKET, PROGRAM];
        let hold = ["/outrigger", "elect-hook", "ask", SOCKET, "hold", "--", "/outrigger", "drain"];
        set(
            sidecar,
            "lifecycle",
            json!({"postStart": {"exec": {"command": install}}, "preStop": {"exec": {"command": hold}}}),
        );
    }
    if let Some(container) = spec.pointer_mut(&format!("/containers/{}", singleton.index)) {
        prepend(container, "volumeMounts", mount);
        wrap_container(container, singleton);
    }
}

fn wrap_container(container: &mut Value, singleton: &Singleton) {
    for (name, path) in [("OUTRIGGER_POD_IP", "status.podIP"), ("OUTRIGGER_POD_NAME", "metadata.name")] {
        prepend(container, "env", json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}));
    }
    set(container, "command", json!(elect(singleton)));
    // A pod counts for a rolling update only once it can take over. A restart would not help it to get there.
    let candidate = json!({"exec": ask(&["candidate"], &[]), "periodSeconds": 1, "timeoutSeconds": 3, "failureThreshold": i32::MAX});
    set(container, "startupProbe", candidate);
    for (field, request, probe) in
        [("livenessProbe", "live", &singleton.liveness), ("readinessProbe", "ready", &singleton.readiness)]
    {
        let (Some(probe), Some(Value::Object(fields))) = (probe, container.get_mut(field)) else { continue };
        fields.retain(|key, _| {
            !matches!(key.as_str(), "httpGet" | "tcpSocket" | "grpc" | "initialDelaySeconds")
        });
        fields
            .insert("exec".to_owned(), ask(&[request, &format!("--delay={}", probe.delay)], &command(probe)));
        // The start of a process must not use up the program's time.
        fields.insert("timeoutSeconds".to_owned(), json!(probe.timeout.saturating_add(1)));
    }
    if let Some(command) = &singleton.pre_stop {
        set(object(object(container, "lifecycle"), "preStop"), "exec", ask(&["stop"], command));
    }
}

fn elect(singleton: &Singleton) -> Vec<String> {
    let mut words =
        Vec::from([PROGRAM, "elect", ELECTION, "--value=$(OUTRIGGER_POD_NAME)"].map(str::to_owned));
    words.extend([
        format!("--endpoint=http://127.0.0.1:{CLIENT_PORT}"),
        format!("--ttl={}", singleton.ttl_seconds),
        format!("--socket={SOCKET}"),
    ]);
    if let Some(probe) = &singleton.startup {
        words.extend(command(probe).iter().map(|word| format!("--startup-probe={word}")));
        words.extend([
            format!("--startup-delay={}", probe.delay),
            format!("--startup-period={}", probe.period.max(probe.timeout)),
            format!("--startup-attempts={}", probe.failures),
        ]);
    }
    words.push("--".to_owned());
    words.extend_from_slice(&singleton.command);
    words
}

fn ask(request: &[&str], command: &[String]) -> Value {
    let mut words = [&[PROGRAM, "elect-hook", "ask", SOCKET], request, &["--"]].concat();
    words.extend(command.iter().map(String::as_str));
    json!({"command": words})
}

fn command(probe: &Probe) -> Vec<String> {
    match &probe.action {
        Action::Exec(command) => command.clone(),
        Action::Connect { protocol, host, port, path, headers } => {
            let mut words =
                Vec::from([PROGRAM, "elect-hook", "check", protocol, &port.to_string()].map(str::to_owned));
            words.extend(host.iter().map(|host| format!("--host={host}")));
            words.extend(path.iter().map(|path| format!("--path={path}")));
            words.extend(headers.iter().map(|header| format!("--header={header}")));
            // The kubelet would expand `$(NAME)`.
            words.iter().map(|word| word.replace('$', "$$")).collect()
        }
    }
}

//! Runs the container of `spec.singleton` under `outrigger elect`, which decides when its probes and its preStop hook apply.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1 as core;
use outrigger_settings::files::{SCRATCH_VARIABLE, SHARED_VOLUME_VARIABLE, TRIAL_VARIABLE};
use outrigger_settings::singleton::{self as wrapper, Container, ELECTION, SOCKET, VARIABLE};
use serde_json::{Value, json};

use super::{CLIENT_PORT, object, prepend, set};
use crate::cluster::validate::{Action, Files, PreStop, Probe, Route, Singleton};

/// On a pod: the version of its program.
pub const PROGRAM_VERSION_ANNOTATION: &str = "outrigger.dev/program-version";

const VOLUME: &str = "outrigger-elect";
const FOLDER: &str = "/outrigger-elect";
const PROGRAM: &str = "/outrigger-elect/outrigger";
const COMMAND_START_SECONDS: i32 = 60;
/// Without it, cluster-autoscaler removes no node whose disk has an emptyDir.
const EVICTABLE_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

/// Whether this container's wrapper stores files.
#[must_use]
pub fn has_files(container: &core::Container) -> bool {
    let command = container.command.as_deref().unwrap_or_default();
    let mut flags = command.iter().take_while(|word| *word != "--");
    command.first().is_some_and(|program| program == PROGRAM)
        && flags.any(|flag| flag.starts_with("--files="))
}

/// Describes the container's probes and hook to the wrapper. `grace` is the user's grace period, in seconds.
pub(super) fn describe(template: &mut Value, singleton: &Singleton, grace: i64) {
    set(
        object(object(template, "metadata"), "annotations"),
        PROGRAM_VERSION_ANNOTATION,
        json!(singleton.version),
    );
    let Some(container) = template.pointer_mut(&format!("/spec/containers/{}", singleton.index)) else {
        return;
    };
    let probe = |probe: &Probe| wrapper::Probe {
        command: command(probe).iter().map(|word| expand(word, &singleton.variables)).collect(),
        delay: probe.delay.unsigned_abs(),
        period: probe.period.unsigned_abs(),
        timeout: probe.timeout.unsigned_abs(),
        successes: probe.successes.unsigned_abs(),
    };
    let pre_stop = match &singleton.pre_stop {
        Some(PreStop::Exec(command)) => command.clone(),
        Some(PreStop::Get(action)) => words(action),
        Some(PreStop::Sleep(seconds)) => {
            [PROGRAM, "elect-hook", "sleep", &seconds.to_string()].map(str::to_owned).into()
        }
        Some(PreStop::Other) | None => Vec::new(),
    };
    // Every hook begins by telling the wrapper that the pod stops. The wrapper does the sleeping.
    let in_hook =
        if matches!(singleton.pre_stop, Some(PreStop::Sleep(_))) { &[] } else { pre_stop.as_slice() };
    if singleton.pre_stop != Some(PreStop::Other) {
        set(object(container, "lifecycle"), "preStop", json!({"exec": ask(&["stop"], in_hook)}));
    }
    // Under a CPU limit, starting a command can take seconds. A network probe enforces its own timeout once it has started.
    let is_network = |probe: &&Probe| matches!(probe.action, Action::Connect { .. });
    let network_timeout =
        |probe: &Option<Probe>| probe.as_ref().filter(is_network).map(|probe| probe.timeout);
    for (field, timeout) in [
        ("startupProbe", Some(0)),
        ("livenessProbe", network_timeout(&singleton.liveness)),
        ("readinessProbe", network_timeout(&singleton.readiness)),
    ] {
        if let Some(timeout) = timeout {
            set(
                object(container, field),
                "timeoutSeconds",
                json!(timeout.saturating_add(COMMAND_START_SECONDS)),
            );
        }
    }
    let described = Container {
        grace_seconds: u32::try_from(grace.max(0)).unwrap_or(u32::MAX),
        is_ttl_default: singleton.is_ttl_default,
        startup_timeout: singleton.startup.as_ref().map(|probe| probe.timeout.unsigned_abs()),
        readiness: singleton.readiness.as_ref().map(probe),
        liveness: singleton.liveness.as_ref().map(probe),
        pre_stop,
    };
    let text = serde_json::to_string(&described).unwrap_or_default();
    prepend(container, "env", json!({"name": VARIABLE, "value": escape(&text)}));
}

/// The template has its sidecar already.
pub(super) fn wrap(template: &mut Value, singleton: &Singleton) {
    let annotations = object(object(template, "metadata"), "annotations");
    let others = annotations.get(EVICTABLE_VOLUMES).and_then(Value::as_str);
    let stored = singleton.files.iter().map(|files| files.spec.volume.as_str());
    let volumes = Vec::from_iter(others.into_iter().chain([VOLUME]).chain(stored)).join(",");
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
        if let Some(files) = singleton.files.as_ref().filter(|files| files.spec.whole_volume == Some(true)) {
            prepend(
                container,
                "volumeMounts",
                json!({"name": files.spec.volume, "mountPath": files.directory}),
            );
        }
        wrap_container(container, singleton);
    }
    for name in singleton.files.iter().flat_map(|files| &files.init_containers) {
        defer(spec, name);
    }
}

/// Tells the wrapper in which other directories a run can leave files.
pub(super) fn name_scratch(template: &mut Value, singleton: &Singleton) {
    if let Some(files) = singleton.files.as_ref().filter(|files| !files.scratch.is_empty())
        && let Some(container) = template.pointer_mut(&format!("/spec/containers/{}", singleton.index))
    {
        prepend(
            container,
            "env",
            json!({"name": SCRATCH_VARIABLE, "value": escape(&files.scratch.join(":"))}),
        );
    }
}

/// What precedes a command in the program's container, so that it runs only beside the program, and ends once its changes are stored.
#[must_use]
pub const fn guest_command() -> [&'static str; 5] {
    [PROGRAM, "elect-hook", "guest", SOCKET, "--"]
}

/// Kubernetes cannot run an init container again, so it becomes a container that waits for its turn.
fn defer(spec: &mut Value, name: &str) {
    let Some(Value::Array(all)) = spec.get_mut("initContainers") else { return };
    let Some(at) = all.iter().position(|it| it.get("name").is_some_and(|it| it == name)) else { return };
    let mut container = all.remove(at);
    let helper = [PROGRAM, "elect-hook", "guest", SOCKET, "--init-container", name, "--"];
    if let Some(Value::Array(command)) = container.get_mut("command") {
        command.splice(0..0, helper.map(Value::from));
    }
    prepend(&mut container, "volumeMounts", json!({"name": VOLUME, "mountPath": FOLDER, "readOnly": true}));
    if let Some(Value::Array(containers)) = spec.get_mut("containers") {
        containers.push(container);
    }
}

fn wrap_container(container: &mut Value, singleton: &Singleton) {
    for (name, path) in [("OUTRIGGER_POD_IP", "status.podIP"), ("OUTRIGGER_POD_NAME", "metadata.name")] {
        prepend(container, "env", json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}));
    }
    if singleton.files.as_ref().is_some_and(|files| files.shares_volume) {
        prepend(container, "env", json!({"name": SHARED_VOLUME_VARIABLE, "value": "true"}));
    }
    if let Some(seconds) = singleton.files.as_ref().and_then(|files| files.trial_seconds) {
        prepend(container, "env", json!({"name": TRIAL_VARIABLE, "value": seconds.to_string()}));
    }
    set(container, "command", json!(elect(singleton)));
    for route in singleton.files.iter().flat_map(|files| &files.routes) {
        name_port(container, route);
    }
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
}

/// Gives the route's name to the port that its clients connect to. A port has one name, so a direct route's replaces the user's.
fn name_port(container: &mut Value, route: &Route) {
    let number = route.gate.unwrap_or(route.program);
    let mut declared = container.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten();
    let same = declared.find(|port| {
        port.get("containerPort").is_some_and(|other| *other == number)
            && port.get("protocol").and_then(Value::as_str).unwrap_or("TCP") == route.protocol
    });
    match same {
        Some(port) => set(port, "name", json!(route.name)),
        None => prepend(
            container,
            "ports",
            json!({"name": route.name, "containerPort": number, "protocol": route.protocol}),
        ),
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
    // These are flags, because an older wrapper must fail instead of running the program without its files, or without holding its sends.
    if let Some(Files { spec, directory, routes, init_containers, .. }) = &singleton.files {
        words.extend([
            format!("--files={}", escape(directory)),
            format!("--program-version={}", singleton.version),
        ]);
        words.extend(
            routes.iter().filter_map(|route| Some(format!("--gate={}:{}", route.gate?, route.program))),
        );
        let direct = routes.iter().filter(|route| route.gate.is_none()).map(|route| route.program);
        words.extend(BTreeSet::from_iter(direct).iter().map(|port| format!("--direct-port={port}")));
        words.extend((spec.gate_only == Some(true)).then(|| "--gate-only".to_owned()));
        words.extend((spec.keep_dumpable == Some(true)).then(|| "--keep-dumpable".to_owned()));
        words.extend(spec.ignore.iter().map(|pattern| format!("--ignore={}", escape(pattern))));
        words.extend(
            spec.confirm_ignore.iter().map(|pattern| format!("--confirm-ignore={}", escape(pattern))),
        );
        words.extend((spec.any_hostname == Some(true)).then(|| "--any-hostname".to_owned()));
        words.extend((spec.wait_for_import == Some(true)).then(|| "--wait-for-import".to_owned()));
        words.extend(init_containers.iter().map(|name| format!("--init-container={name}")));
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

/// A probe's command, for a field in which the kubelet expands `$(NAME)`.
fn command(probe: &Probe) -> Vec<String> {
    match &probe.action {
        Action::Exec(command) => command.clone(),
        Action::Connect { .. } => words(&probe.action).iter().map(|word| escape(word)).collect(),
    }
}

fn words(action: &Action) -> Vec<String> {
    match action {
        Action::Exec(command) => command.clone(),
        Action::Connect { protocol, host, port, path, headers } => {
            let mut words =
                Vec::from([PROGRAM, "elect-hook", "check", protocol, &port.to_string()].map(str::to_owned));
            words.extend(host.iter().map(|host| format!("--host={host}")));
            words.extend(path.iter().map(|path| format!("--path={path}")));
            words.extend(headers.iter().map(|header| format!("--header={header}")));
            words
        }
    }
}

fn escape(text: &str) -> String {
    text.replace('$', "$$")
}

/// Expands a word as the kubelet does: `$$` is `$`, and `$(NAME)` is the variable's value if it has one.
fn expand(word: &str, variables: &BTreeMap<String, String>) -> String {
    let mut expanded = String::new();
    let mut rest = word;
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push_str(before);
        rest = if let Some((name, after)) = after.strip_prefix('(').and_then(|inner| inner.split_once(')')) {
            expanded.push_str(&variables.get(name).cloned().unwrap_or_else(|| format!("$({name})")));
            after
        } else {
            expanded.push('$');
            after.strip_prefix('$').unwrap_or(after)
        };
    }
    expanded + rest
}

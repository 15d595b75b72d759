//! The pod: the user's template with the sidecar put into it.
//!
//! The sidecar is the first init container, with `restartPolicy: Always`: it starts before the application and stops after it. Without an
//! application, it is the pod's only container. The template is handled as raw JSON, so that the user's text reaches the API server
//! unchanged and typos are rejected there.

use serde_json::{Map, Value, json};

use super::client_port::{self, PortFlags};
use super::{
    APP_PORT, Blueprint, CLIENT_PORT, CLIENT_PORT_NAME, Defaults, HTTP_PORT, PEER_PORT, Settings, env,
    labels, peer_tls_name,
};
use crate::cluster::ids::ClusterName;
use crate::cluster::memory::{
    CONNECTIONS_VARIABLE, ClientLimits, WATCH_STREAMS_VARIABLE, needed_bytes, sets_client_limits,
};
use crate::cluster::recovery::RETIRED_VARIABLE;
use crate::crd::quantity;

/// The sidecar's container.
pub const SIDECAR: &str = "outrigger-sidecar";
/// The volume of the log and the snapshots.
pub const DATA: &str = "outrigger-data";
/// An empty volume that is mounted over the service account's token, to hide it from the sidecar.
///
/// In memory: cluster-autoscaler removes no node with a pod that has a volume on the node's disk.
const NO_TOKEN: &str = "outrigger-no-token";
/// The volume of the members' certificates.
const PEER_TLS: &str = "outrigger-peer-tls";
const PEER_TLS_PATH: &str = "/etc/outrigger/peer-tls";
const DATA_PATH: &str = "/var/lib/outrigger";
/// Not the volume's root, where file systems keep a `lost+found`.
const DATA_DIR: &str = "/var/lib/outrigger/data";
const TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The user and group that the sidecar runs as.
pub(super) const USER: u32 = 65532;
/// The termination grace period of a pod that names none, in seconds: Kubernetes' default.
const DEFAULT_GRACE_SECONDS: i64 = 30;
/// What the sidecar gets in addition to the user's grace period, in seconds: it is stopped only after the application has ended.
const SIDECAR_GRACE_SECONDS: i64 = 10;

/// The default CPU request of a new cluster's sidecar.
const DEFAULT_CPU: &str = "50m";
/// The default memory request of a new cluster's sidecar: what it needs besides the key space.
const DEFAULT_MEMORY: &str = "128Mi";

/// The user's template with the sidecar, its volumes and the labels that select it.
pub(super) fn template(blueprint: Blueprint<'_>) -> Value {
    let mut template = blueprint.spec.template.clone();
    let metadata = object(&mut template, "metadata");
    let named = object(metadata, "labels");
    for (key, value) in
        labels::matching(blueprint.name()).into_iter().chain(labels::of_headless(blueprint.wanted))
    {
        set(named, &key, Value::String(value));
    }
    // Only the selectors' labels are forced. The others are defaults, because a Service of the user's may select by them.
    for (key, value) in labels::all(blueprint.name()) {
        default(named, &key, Value::String(value));
    }
    let annotations = object(metadata, "annotations");
    default(
        annotations,
        "kubectl.kubernetes.io/default-container",
        first_container(&blueprint.spec.template),
    );
    if !blueprint.wanted.gates_readiness {
        set(annotations, labels::GATES_READINESS_ANNOTATION, json!("false"));
        // The operator probes the HTTP port from outside the mesh.
        default(
            annotations,
            "traffic.sidecar.istio.io/excludeInboundPorts",
            json!(format!("{PEER_PORT},{HTTP_PORT}")),
        );
    }
    // The peer port has its own mutual TLS, and the operator and the Jobs are outside of the mesh: under Istio's mode STRICT its proxy would refuse them.
    for ports in
        ["traffic.sidecar.istio.io/excludeInboundPorts", "traffic.sidecar.istio.io/excludeOutboundPorts"]
    {
        default(annotations, ports, json!(PEER_PORT.to_string()));
    }
    let spec = object(&mut template, "spec");
    // A value that is not a list is kept, for the API server to reject.
    let has_app = match spec.get("containers") {
        None | Some(Value::Null) => false,
        Some(Value::Array(containers)) => !containers.is_empty(),
        Some(_) => true,
    };
    if has_app {
        prepend(spec, "initContainers", with(sidecar(blueprint), "restartPolicy", json!("Always")));
    } else {
        // A pod needs at least one container: without an application, that is the sidecar.
        set(spec, "containers", json!([sidecar(blueprint)]));
    }
    env::remove_overridden(spec);
    add_volumes(spec, blueprint);
    spread(spec, blueprint.name());
    let security = object(spec, "securityContext");
    if blueprint.settings.user_ids {
        default(security, "fsGroup", json!(USER));
    }
    default(security, "fsGroupChangePolicy", json!("OnRootMismatch"));
    let grace = match spec.get("terminationGracePeriodSeconds") {
        None | Some(Value::Null) => Some(DEFAULT_GRACE_SECONDS),
        Some(grace) => grace.as_i64(),
    };
    // A value that is not a number is kept, for the API server to reject.
    if let Some(grace) = grace {
        set(spec, "terminationGracePeriodSeconds", json!(grace.saturating_add(SIDECAR_GRACE_SECONDS)));
    }
    template
}

fn add_volumes(spec: &mut Value, blueprint: Blueprint<'_>) {
    for secret in client_port::volumes(blueprint.wanted) {
        prepend(spec, "volumes", secret.volume);
    }
    let secret = peer_tls_name(blueprint.name());
    // Readable by the pod's file system group, which the sidecar is in.
    prepend(
        spec,
        "volumes",
        json!({"name": PEER_TLS, "secret": {"secretName": secret, "defaultMode": 0o440}}),
    );
    prepend(spec, "volumes", json!({"name": NO_TOKEN, "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}));
}

/// Spreads the pods over nodes and zones, unless the user's template says where pods go: a quorum on one node would be lost with it.
///
/// Zones are not a second constraint, because the scheduler skips all constraints for a node that lacks the label of one. The anti-affinity
/// names the node too, so that a free node counts for more than a free zone. Nothing here is required, so no pod becomes unschedulable.
fn spread(spec: &mut Value, name: &ClusterName) {
    if spec.pointer("/affinity/podAntiAffinity").is_some() || spec.get("topologySpreadConstraints").is_some()
    {
        return;
    }
    let (node, zone) = ("kubernetes.io/hostname", "topology.kubernetes.io/zone");
    let members = json!({"matchLabels": labels::matching(name)});
    let constraint = json!({"maxSkew": 1, "topologyKey": node, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": members});
    set(spec, "topologySpreadConstraints", json!([constraint]));
    let apart = |key: &str, weight: u8| json!({"weight": weight, "podAffinityTerm": {"topologyKey": key, "labelSelector": members}});
    let preferred =
        json!({"preferredDuringSchedulingIgnoredDuringExecution": [apart(node, 100), apart(zone, 50)]});
    set(object(spec, "affinity"), "podAntiAffinity", preferred);
}

/// Replaces the default spread of release 696bd0b with today's.
///
/// Both are only preferences for the scheduler, so the difference is no reason to recreate a running pod.
pub(crate) fn upgrade_default_spread(spec: &mut Value, name: &ClusterName) {
    let members = json!({"matchLabels": labels::matching(name)});
    let over = |key: &str| json!({"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": members});
    let released = json!([over("kubernetes.io/hostname"), over("topology.kubernetes.io/zone")]);
    if spec.get("topologySpreadConstraints") == Some(&released)
        && spec.pointer("/affinity/podAntiAffinity").is_none()
        && let Value::Object(fields) = spec
    {
        fields.remove("topologySpreadConstraints");
        spread(spec, name);
    }
}

fn sidecar(blueprint: Blueprint<'_>) -> Value {
    let sidecar = &blueprint.spec.sidecar;
    let image = sidecar.image.as_deref().unwrap_or(&blueprint.settings.sidecar_image);
    let probe = |path: &str, period: u32, failures: u32| {
        json!({
            "httpGet": {"path": path, "port": HTTP_PORT},
            "periodSeconds": period, "timeoutSeconds": 2, "failureThreshold": failures,
        })
    };
    let port = |name: &str, port: u16| json!({"name": name, "containerPort": port, "protocol": "TCP"});
    let mut container = json!({
        "name": SIDECAR,
        "image": image,
        "args": arguments(blueprint),
        // Variables, not flags: commands that are run in the container read them, too. They find the admin socket in the data directory;
        // without a socket they connect with the same certificate.
        "env": [
            {"name": "POD_NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
            {"name": "OUTRIGGER_PEER_TLS_DIR", "value": PEER_TLS_PATH},
            {"name": "OUTRIGGER_PEER_TLS_NAME", "value": "$(POD_NAME)"},
            {"name": "OUTRIGGER_DATA_DIR", "value": DATA_DIR},
        ],
        "ports": [
            port(CLIENT_PORT_NAME, CLIENT_PORT),
            port("outrigger-peer", PEER_PORT),
            port("outrigger-http", HTTP_PORT),
        ],
        "startupProbe": probe("/livez", 1, 60),
        "readinessProbe": probe("/readyz", 2, 2),
        "livenessProbe": probe("/livez", 10, 6),
        // Kubernetes runs this hook as soon as the pod is deleted, but stops the sidecar only after the application has ended.
        "lifecycle": {"preStop": {"exec": {"command": ["/outrigger", "drain"]}}},
        "securityContext": sidecar_security(blueprint.settings),
        "volumeMounts": [
            {"name": DATA, "mountPath": DATA_PATH},
            {"name": PEER_TLS, "mountPath": PEER_TLS_PATH, "readOnly": true},
            {"name": NO_TOKEN, "mountPath": TOKEN_PATH, "readOnly": true},
        ],
    });
    for secret in client_port::volumes(blueprint.wanted) {
        prepend(&mut container, "volumeMounts", secret.mount);
    }
    if let Some(resources) = resources(blueprint) {
        set(&mut container, "resources", resources);
    }
    if let Value::Object(fields) = &mut container
        && !blueprint.wanted.gates_readiness
    {
        fields.remove("readinessProbe");
    }
    if let Some(Value::Array(variables)) = container.get_mut("env") {
        if blueprint.defaults < Defaults::SidecarSizing {
            variables.extend(client_limits(blueprint));
        }
        variables.extend(sidecar.env.iter().map(|variable| json!(variable)));
        let recorded = &blueprint.wanted.recovery_variables;
        let kept = blueprint.kept_cluster.filter(|_| recorded.is_empty());
        let of_recovery = recorded.iter().cloned().chain(kept.map(|id| (RETIRED_VARIABLE, id.to_string())));
        variables.extend(of_recovery.map(|(name, value)| json!({"name": name, "value": value})));
    }
    container
}

/// The sidecar's resources. Pod-level resources cover the sidecar already, and default requests could exceed them.
fn resources(blueprint: Blueprint<'_>) -> Option<Value> {
    let has_pod_level = blueprint.spec.template.pointer("/spec/resources").is_some_and(Value::is_object);
    match &blueprint.spec.sidecar.resources {
        Some(resources) => Some(json!(resources)),
        None => (blueprint.defaults >= Defaults::Requests && !has_pod_level)
            .then(|| json!({"requests": {"cpu": DEFAULT_CPU, "memory": DEFAULT_MEMORY}})),
    }
}

/// Lowers the client limits that `spec.clients` does not set, if their defaults do not fit into the memory limit.
///
/// These are variables because an older sidecar, whose fixed limits need no extra memory, rejects unknown flags.
fn client_limits(blueprint: Blueprint<'_>) -> Vec<Value> {
    let Blueprint { wanted, spec, .. } = blueprint;
    let resources = spec.sidecar.resources.as_ref();
    let memory = resources.and_then(|resources| resources.limits.as_ref()?.memory.as_deref());
    let memory =
        memory.and_then(quantity::bytes).filter(|bytes| sets_client_limits(*bytes, wanted.quota_bytes));
    let Some(memory) = memory else { return Vec::new() };
    let spare = memory.saturating_sub(needed_bytes(wanted.quota_bytes, wanted.application_bytes));
    let clients = spec.clients.clone().unwrap_or_default();
    let [connections, streams] =
        [clients.max_connections, clients.max_watch_streams].map(|given| u64::try_from(given?).ok());
    let (limits, default) = (ClientLimits::fitting(spare, connections, streams), ClientLimits::DEFAULT);
    let variable = |name: &str, limit: u64| json!({"name": name, "value": limit.to_string()});
    let mut variables = Vec::new();
    if connections.is_none() && limits.connections < default.connections {
        variables.push(variable(CONNECTIONS_VARIABLE, limits.connections));
    }
    if streams.is_none() && limits.watch_streams < default.watch_streams {
        variables.push(variable(WATCH_STREAMS_VARIABLE, limits.watch_streams));
    }
    variables
}

/// The security context of the sidecar's image.
pub(super) fn sidecar_security(settings: &Settings) -> Value {
    let mut security = json!({
        "runAsNonRoot": true,
        "readOnlyRootFilesystem": true,
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    });
    // A platform that assigns ids rejects pods that name their own.
    if settings.user_ids {
        set(&mut security, "runAsUser", json!(USER));
        set(&mut security, "runAsGroup", json!(USER));
    }
    security
}

/// The sidecar's arguments; none may depend on the number of replicas, or scaling would restart every pod.
fn arguments(blueprint: Blueprint<'_>) -> Vec<String> {
    let wanted = blueprint.wanted;
    let zone = blueprint.zone();
    let [mode, retention] = wanted.history.flags();
    let flags: [(&str, String); 10] = [
        ("--name", "$(POD_NAME)".to_owned()),
        ("--advertise-peer", format!("$(POD_NAME).{zone}:{PEER_PORT}")),
        ("--advertise-client", client_port::advertised(blueprint)),
        ("--peers-dns", zone.clone()),
        ("--heartbeat-interval", format!("{}ms", wanted.heartbeat_interval.as_millis())),
        ("--election-timeout", format!("{}ms", wanted.election_timeout.as_millis())),
        ("--quota-bytes", wanted.quota_bytes.to_string()),
        mode,
        retention,
        ("--log-level", wanted.log_level.to_string()),
    ];
    let mut arguments = vec!["run".to_owned()];
    let application = wanted.application_flags(&format!("127.0.0.1:{APP_PORT}"));
    let flags = flags.into_iter().chain(application).chain(wanted.client_flags.iter().cloned());
    arguments.extend(flags.map(|(flag, value)| format!("{flag}={value}")));
    arguments.extend(PortFlags::wanted(wanted, blueprint.exposure).0);
    arguments.push("--log-format=json".to_owned());
    arguments
}

/// The container that `kubectl logs` and `kubectl exec` use by default: the application's first.
fn first_container(template: &Value) -> Value {
    template.pointer("/spec/containers/0/name").cloned().unwrap_or_else(|| json!(SIDECAR))
}

/// The object under `key`, created if absent; a value of another type is kept, for the API server to reject.
fn object<'a>(of: &'a mut Value, key: &str) -> &'a mut Value {
    if of.is_null() {
        *of = Value::Object(Map::new());
    }
    match of {
        Value::Object(map) => {
            let value = map.entry(key).or_insert_with(|| Value::Object(Map::new()));
            if value.is_null() {
                *value = Value::Object(Map::new());
            }
            value
        }
        other @ (Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_)) => {
            other
        }
    }
}

fn with(mut of: Value, key: &str, value: Value) -> Value {
    set(&mut of, key, value);
    of
}

fn set(of: &mut Value, key: &str, value: Value) {
    if let Value::Object(map) = of {
        map.insert(key.to_owned(), value);
    }
}

fn default(of: &mut Value, key: &str, value: Value) {
    if let Value::Object(map) = of {
        map.entry(key).or_insert(value);
    }
}

fn prepend(of: &mut Value, key: &str, item: Value) {
    let Value::Object(map) = of else { return };
    let list = map.entry(key).or_insert_with(|| json!([]));
    if list.is_null() {
        *list = json!([]);
    }
    if let Value::Array(items) = list {
        items.insert(0, item);
    }
}

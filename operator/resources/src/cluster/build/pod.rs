//! The pod: the user's template with the sidecar put into it.
//!
//! The sidecar is the first init container, with `restartPolicy: Always`: it starts before the application and stops after it. Without an
//! application, it is the pod's only container. The template is handled as raw JSON, so that the user's text reaches the API server
//! unchanged and typos are rejected there.

mod singleton;

use outrigger_settings::files::{HOSTNAME_VARIABLE, OWNER_VARIABLE};
use outrigger_settings::flags;
use outrigger_settings::pod::{NAME_VARIABLE, PEER_TLS_PATH};
use serde_json::{Map, Value, json};

pub use self::singleton::PROGRAM_VERSION_ANNOTATION;
pub use self::singleton::{guest_command, has_files};
use super::client_port::{self, PortFlags};
use super::{
    APP_PORT, Blueprint, CLIENT_PORT, CLIENT_PORT_NAME, HTTP_PORT, PEER_PORT, Settings, env, labels, mesh,
    peer_tls_name,
};
use crate::cluster::ids::ClusterName;
use crate::cluster::placement::ZONE_LABEL;
use crate::cluster::validate::Singleton;
use crate::crd::singleton::{HOSTNAME_ANNOTATION, HOSTNAME_FIELD};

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
const NODE_LABEL: &str = "kubernetes.io/hostname";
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

/// The default CPU request of a sidecar.
const DEFAULT_CPU: &str = "50m";
/// The default memory request of a sidecar: what it needs besides the key space.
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
    }
    mesh::annotate(annotations, blueprint);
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
    if let Some(singleton) = &blueprint.wanted.singleton {
        singleton::wrap(&mut template, singleton);
        if let Some(owner) = files_owner(blueprint)
            && let Some(container) = template.pointer_mut(&format!("/spec/containers/{}", singleton.index))
        {
            prepend(container, "env", owner);
        }
        if blueprint.clears_scratch {
            singleton::name_scratch(&mut template, singleton);
        }
        share_hostname(&mut template, singleton, blueprint.hostname);
        singleton::describe(&mut template, singleton, grace.unwrap_or(DEFAULT_GRACE_SECONDS));
    }
    template
}

/// The wrapper learns the name too, because Kubernetes may ignore it, and imported files may be named after it.
fn share_hostname(template: &mut Value, singleton: &Singleton, name: &str) {
    if name.is_empty() || singleton.template_sets_hostname {
        return;
    }
    set(object(object(template, "metadata"), "annotations"), HOSTNAME_ANNOTATION, json!(name));
    set(object(template, "spec"), HOSTNAME_FIELD, json!(name));
    if singleton.files.is_some()
        && let Some(container) = template.pointer_mut(&format!("/spec/containers/{}", singleton.index))
    {
        prepend(container, "env", json!({"name": HOSTNAME_VARIABLE, "value": name}));
    }
}

/// The wrapper compares it with the stored files' owner, and `outrigger files` in the sidecar's container sets that.
fn files_owner(blueprint: Blueprint<'_>) -> Option<Value> {
    Some(blueprint.files_owner)
        .filter(|owner| !owner.is_empty())
        .map(|owner| json!({"name": OWNER_VARIABLE, "value": owner}))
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
    let members = json!({"matchLabels": labels::matching(name)});
    let constraint = json!({"maxSkew": 1, "topologyKey": NODE_LABEL, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": members});
    set(spec, "topologySpreadConstraints", json!([constraint]));
    set(object(spec, "affinity"), "podAntiAffinity", prefer_apart(&members));
}

/// A `podAntiAffinity` that prefers another node, and then another zone, than the selected pods have.
pub(super) fn prefer_apart(selector: &Value) -> Value {
    let apart = |key: &str, weight: u8| json!({"weight": weight, "podAffinityTerm": {"topologyKey": key, "labelSelector": selector}});
    json!({"preferredDuringSchedulingIgnoredDuringExecution": [apart(NODE_LABEL, 100), apart(ZONE_LABEL, 50)]})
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
            {"name": NAME_VARIABLE, "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
            {"name": flags::PEER_TLS_DIR.variable, "value": PEER_TLS_PATH},
            {"name": flags::PEER_TLS_NAME.variable, "value": "$(POD_NAME)"},
            {"name": flags::DATA_DIR.variable, "value": DATA_DIR},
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
        let variable = |(name, value): (&str, String)| json!({"name": name, "value": value});
        variables.extend(files_owner(blueprint));
        variables.extend(sidecar.env.iter().map(|variable| json!(variable)));
        let recorded = &blueprint.wanted.recovery_variables;
        let kept = blueprint.kept_cluster.filter(|_| recorded.is_empty());
        let retired = kept.map(|id| (flags::RETIRED_CLUSTERS.variable, id.to_string()));
        variables.extend(recorded.iter().cloned().chain(retired).map(variable));
    }
    container
}

/// The sidecar's resources. Pod-level resources cover the sidecar already, and default requests could exceed them.
fn resources(blueprint: Blueprint<'_>) -> Option<Value> {
    let has_pod_level = blueprint.spec.template.pointer("/spec/resources").is_some_and(Value::is_object);
    match &blueprint.spec.sidecar.resources {
        Some(resources) => Some(json!(resources)),
        None => (!has_pod_level).then(|| json!({"requests": {"cpu": DEFAULT_CPU, "memory": DEFAULT_MEMORY}})),
    }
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
    let zone = blueprint.zone();
    let mut arguments = vec![
        "run".to_owned(),
        flags::NAME.with("$(POD_NAME)"),
        flags::ADVERTISE_PEER.with(format!("$(POD_NAME).{zone}:{PEER_PORT}")),
        flags::ADVERTISE_CLIENT.with(client_port::advertised(blueprint)),
        flags::PEERS_DNS.with(zone),
    ];
    let of_spec = blueprint.wanted.flags(&format!("127.0.0.1:{APP_PORT}"));
    // The kubelet would expand `$(NAME)` in an audit prefix.
    arguments.extend(of_spec.iter().map(|flag| flag.replace('$', "$$")));
    arguments.extend(PortFlags::wanted(blueprint.wanted, blueprint.exposure).0);
    arguments.push(flags::LOG_FORMAT.with("json"));
    arguments
}

/// The container that `kubectl logs` and `kubectl exec` use by default: the application's first.
fn first_container(template: &Value) -> Value {
    template.pointer("/spec/containers/0/name").cloned().unwrap_or_else(|| json!(SIDECAR))
}

/// The object under `key`, created if absent; a value of another type is kept, for the API server to reject.
pub(super) fn object<'a>(of: &'a mut Value, key: &str) -> &'a mut Value {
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

pub(super) fn set(of: &mut Value, key: &str, value: Value) {
    if let Value::Object(map) = of {
        map.insert(key.to_owned(), value);
    }
}

pub(super) fn default(of: &mut Value, key: &str, value: Value) {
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

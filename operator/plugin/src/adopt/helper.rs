//! The pods that run the sidecar's program in the old program's image. So they have its user, and can read and write what it can.

use serde_json::{Map, Value, json};

use super::namespace::{CONFIG_MAP, POD, Poll};
use super::record::Record;
use super::{Run, changes, fields, refusal};
use crate::ask::PROGRAM;
use crate::convert::{items, text};
use crate::errors::PluginError;

pub(super) const CONTAINER: &str = "adopt";
/// An emptyDir, with a copy of the sidecar's program.
pub(super) const SCRATCH: &str = "/outrigger-adopt";
pub(super) const COPY: &str = "/outrigger-adopt/outrigger";
/// Where the old files are.
pub(super) const FILES: &str = "/outrigger-files";
const LABEL: &str = "/metadata/labels/app.kubernetes.io~1name";
const NAME: &str = "outrigger-adopt";
/// A pod that an interrupted command has left keeps the volume on its node for this long.
const LIFETIME_SECONDS: u32 = 24 * 3600;
/// The fields of the workload's pods that say who may read the volume, and where.
const KEPT: [&str; 7] = [
    "hostUsers",
    "imagePullSecrets",
    "nodeSelector",
    "runtimeClassName",
    "securityContext",
    "serviceAccountName",
    "tolerations",
];

/// A pod with the program's image and rights, and without its volumes, variables and token. `fields` are those of its container.
pub(super) fn pod(run: &Run<'_>, source: &Value, program: &Value, node: &str, fields: Value) -> Value {
    let mut container = json!({
        "name": CONTAINER,
        "image": program.get("image"),
        "imagePullPolicy": "IfNotPresent",
        "securityContext": program.get("securityContext"),
        "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"memory": "512Mi"}},
        "terminationMessagePolicy": "FallbackToLogsOnError",
    });
    for (field, value) in fields.as_object().into_iter().flatten() {
        fields::set(&mut container, &format!("/{field}"), value.clone());
    }
    let own = source.pointer("/spec/template/spec").and_then(Value::as_object).into_iter().flatten();
    let kept: Map<String, Value> = own
        .filter(|(field, _)| KEPT.contains(&field.as_str()))
        .map(|(field, it)| (field.clone(), it.clone()))
        .collect();
    let metadata = json!({"name": run.workload.own_name(), "labels": {"app.kubernetes.io/name": NAME}});
    let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": kept});
    for (field, value) in [
        ("containers", json!([container])),
        ("nodeName", json!(Some(node).filter(|node| !node.is_empty()))),
        ("affinity", json!({"nodeAffinity": source.pointer("/spec/template/spec/affinity/nodeAffinity")})),
        ("restartPolicy", json!("Never")),
        ("automountServiceAccountToken", json!(false)),
        ("enableServiceLinks", json!(false)),
        ("activeDeadlineSeconds", json!(LIFETIME_SECONDS)),
        // As PID 1, the waiting process ignores SIGTERM.
        ("terminationGracePeriodSeconds", json!(1)),
        // Otherwise the kubelet would change the mode of every file under the running program.
        ("securityContext/fsGroupChangePolicy", json!("OnRootMismatch")),
    ] {
        fields::set(&mut pod, &format!("/spec/{field}"), value);
    }
    pod
}

/// Adds an init container that copies the sidecar's program from this image to [`COPY`], and further volumes.
pub(super) fn install(pod: &mut Value, image: &str, volumes: &[Value]) {
    let of_main = |field: &str| pod.pointer(&format!("/spec/containers/0/{field}"));
    let installer = json!({
        "name": "install",
        "image": image,
        "command": [PROGRAM, "elect-hook", "install", "/dev/null", COPY],
        "securityContext": of_main("securityContext"),
        "resources": of_main("resources"),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [{"name": "scratch", "mountPath": SCRATCH}],
    });
    fields::set(pod, "/spec/initContainers", json!([installer]));
    fields::set(
        pod,
        "/spec/volumes",
        json!([&[json!({"name": "scratch", "emptyDir": {}})], volumes].concat()),
    );
}

/// Creates a pod in place of an earlier one, and waits until it has one of these phases.
pub(super) async fn start(run: &Run<'_>, pod: &Value, phases: &[&str]) -> Result<Value, PluginError> {
    let (namespace, name) = (&run.namespace, run.workload.own_name());
    remove(run).await?;
    namespace.create(POD, pod).await?;
    namespace
        .until(async || {
            let pod = namespace
                .get(POD, &name)
                .await?
                .ok_or_else(|| refusal(format!("the pod {name} has been deleted")))?;
            let why = format!("the pod {name} does not run: {}", last_words(&pod));
            match text(&pod, "/status/phase") {
                phase if phases.contains(&phase) => Ok(Poll::Done(pod)),
                "Failed" | "Succeeded" => Err(refusal(why)),
                _ => Ok(Poll::Waiting(why)),
            }
        })
        .await
}

/// Deletes the pod, if there is one.
pub(super) async fn remove(run: &Run<'_>) -> Result<(), PluginError> {
    match run.namespace.get(POD, &run.workload.own_name()).await? {
        Some(pod) if is_helper(&pod) => run.namespace.remove(POD, &pod).await,
        Some(_) => Err(refusal(format!("another pod has the name {}: rename it", run.workload.own_name()))),
        None => Ok(()),
    }
}

pub(super) fn is_helper(pod: &Value) -> bool {
    text(pod, LABEL) == NAME
}

/// Makes sure that a pod has the old files. It is on the old pod's node, because that may be the only one which can mount them.
pub(super) async fn ensure(run: &Run<'_>, record: &Record, image: &str) -> Result<(), PluginError> {
    let (namespace, name, source) = (&run.namespace, run.workload.own_name(), run.live_workload().await?);
    let owner = namespace.get(CONFIG_MAP, &name).await?.unwrap_or_default();
    let pods = namespace.list(POD, &changes::selector(&source)).await?;
    let old = pods.iter().find(|pod| changes::may_run(pod) && crate::convert::mounts(pod, &record.claim));
    let node = old.map_or("", |pod| text(pod, "/spec/nodeName"));
    let is_usable = |pod: &Value| {
        changes::is_owned_by(pod, &owner)
            && super::plan::is_ready(pod)
            && ["", text(pod, "/spec/nodeName")].contains(&node)
    };
    if namespace.get(POD, &name).await?.is_some_and(|pod| is_usable(&pod)) {
        return Ok(());
    }
    let program = items(&source, "/spec/template/spec/containers")
        .iter()
        .find(|it| text(it, "/name") == record.container);
    let program = program.ok_or_else(|| {
        refusal(format!("{} has lost its container {}: add it again", run.workload, record.container))
    })?;
    let mounts = json!([{"name": "scratch", "mountPath": SCRATCH}, {"name": "files", "mountPath": FILES, "subPath": record.sub_path}]);
    let fields = json!({"command": [COPY, "elect-hook", "sleep", LIFETIME_SECONDS.to_string()], "volumeMounts": mounts});
    let mut pod = pod(run, &source, program, node, fields);
    install(
        &mut pod,
        image,
        &[json!({"name": "files", "persistentVolumeClaim": {"claimName": record.claim}})],
    );
    // `kubectl drain` refuses a pod without a controller.
    fields::set(&mut pod, "/metadata/ownerReferences", json!([fields::owner(&owner, true)]));
    start(run, &pod, &["Running"]).await.map(drop)
}

/// What the kubelet says about a pod that waits or has ended.
pub(super) fn last_words(pod: &Value) -> String {
    let containers =
        items(pod, "/status/initContainerStatuses").iter().chain(items(pod, "/status/containerStatuses"));
    let of_containers =
        containers.flat_map(|it| [text(it, "/state/terminated/message"), text(it, "/state/waiting/message")]);
    let of_pod = items(pod, "/status/conditions").iter().map(|it| text(it, "/message"));
    let mut all = of_containers.chain([text(pod, "/status/message")]).chain(of_pod);
    all.find(|it| !it.is_empty()).unwrap_or("see its Events").trim().to_owned()
}

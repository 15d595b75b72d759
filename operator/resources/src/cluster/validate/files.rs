//! Reads `spec.singleton.files`: the directory to store, and the routes to the program.

mod init;
pub(super) mod routes;
mod scratch;
mod shared;

use outrigger_plan::singleton::STAYS_UP_FOR;
use outrigger_settings::files::Ignore;
use serde_json::Value;

use self::routes::Route;
use super::Invalid;
use crate::crd::singleton_files::FilesSpec;
use crate::crd::{RaftCluster, quantity};

/// The defaults of `spec.clients`, for which the wrapper sizes its transactions.
const TXN_OPS: i32 = 128;
const REQUEST_BYTES: u64 = 3 << 19;
/// Where the operator mounts the volume with `wholeVolume`.
const WHOLE_VOLUME_PATH: &str = "/outrigger-files";

/// Files that can be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// As in the spec.
    pub spec: FilesSpec,
    /// Where the container mounts the volume.
    pub directory: String,
    /// How the leader Service's clients reach the program. A worker has none.
    pub routes: Vec<Route>,
    /// The init containers that run before each run of the program, in order.
    pub init_containers: Vec<String>,
    /// Another container can change a persistent volume of the program, where the wrapper does not see it.
    pub shares_volume: bool,
    /// The directories from which the wrapper removes what a run has added, once another pod has led.
    pub scratch: Vec<String>,
    /// For how long a new version must stay up, if that is longer than usual.
    pub trial_seconds: Option<u64>,
}

pub(super) fn read(cluster: &RaftCluster, container: &Value) -> Result<Option<Files>, Invalid> {
    let spec = &cluster.spec;
    let Some(files) = spec.singleton.as_ref().and_then(|singleton| singleton.files.as_ref()) else {
        return Ok(None);
    };
    let invalid = |field: &'static str| move |problem: String| Invalid::Files { field, problem };
    Ignore::new(&files.ignore).map_err(invalid(".ignore"))?;
    if let Some(pattern) = files.confirm_ignore.iter().find(|pattern| !files.ignore.contains(pattern)) {
        return Err(invalid(".confirmIgnore")(format!(
            "{pattern:?} is not in ignore: add it there, or remove it here"
        )));
    }
    let volume = directory(&spec.template, container, files);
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
    routes::check(spec, files, container).map_err(invalid(""))?;
    if files.gate_only == Some(true) {
        if files.keep_dumpable == Some(true) {
            let problem = "it needs the system call filter, which gateOnly turns off: remove one of the two";
            return Err(invalid(".keepDumpable")(problem.to_owned()));
        }
        routes::check_gate_only(spec).map_err(invalid(".gateOnly"))?;
    }
    let init_containers = init::deferred(cluster, files, container).map_err(invalid(".initContainers"))?;
    Ok(Some(Files {
        spec: files.clone(),
        directory,
        routes: routes::routes(spec),
        init_containers,
        shares_volume: shared::shares_volume(&spec.template, container),
        scratch: scratch::directories(&spec.template, container, &files.volume),
        trial_seconds: spec
            .min_ready_seconds
            .and_then(|seconds| u64::try_from(seconds).ok())
            .filter(|seconds| *seconds > STAYS_UP_FOR.as_secs()),
    }))
}

/// Where the container mounts the volume.
fn directory(template: &Value, container: &Value, files: &FilesSpec) -> Result<String, String> {
    let volume = files.volume.as_str();
    let is_named = |item: &&Value| item.get("name").is_some_and(|name| name == volume);
    let found = template.get("spec").into_iter().flat_map(|spec| list(spec, "volumes")).find(is_named);
    let found = found.ok_or("is not in spec.template.spec.volumes: add it there, with `emptyDir: {}`")?;
    if found.get("emptyDir").is_none_or(Value::is_null) {
        return Err(
            "is not an emptyDir, and the stored files would overwrite it: use `emptyDir: {}`, and bring existing \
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
            "is writable in the container {name}, which also runs in standbys: set readOnly on that mount, or remove the container"
        ));
    }
    let mounts = Vec::from_iter(list(container, "volumeMounts").filter(is_named));
    if files.whole_volume == Some(true) && mounts.iter().any(is_writable) {
        if mounts
            .iter()
            .any(|mount| mount.get("subPathExpr").is_some_and(|path| !path.is_null() && path != ""))
        {
            return Err(
                "is mounted with a subPathExpr, which may name another directory in each pod: use subPath"
                    .to_owned(),
            );
        }
        return Ok(WHOLE_VOLUME_PATH.to_owned());
    }
    let path = if let [mount] = mounts.as_slice() {
        Some(*mount).filter(is_writable).and_then(|it| it.get("mountPath")?.as_str())
    } else {
        None
    };
    // The kubelet takes a relative path from the root.
    let path = path.map(|path| format!("/{}", path.trim_start_matches('/')));
    path.ok_or_else(|| "must be in the container's volumeMounts exactly once, without readOnly: mount it at one directory that holds all of the program's data, or set wholeVolume in a new RaftCluster".to_owned())
}

/// The containers, and the init containers that keep running.
pub(super) fn running_containers(template: &Value) -> impl Iterator<Item = &Value> {
    let spec = template.get("spec").unwrap_or(&Value::Null);
    let sidecars = list(spec, "initContainers")
        .filter(|it| it.get("restartPolicy").is_some_and(|policy| policy == "Always"));
    list(spec, "containers").chain(sidecars)
}

pub(super) fn list<'a>(object: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    object.get(field).and_then(Value::as_array).into_iter().flatten()
}

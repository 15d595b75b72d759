//! Finds the init containers that run before each run of the program, because they use its files.

use std::path::Path;

use serde_json::Value;

use super::list;
use crate::crd::RaftCluster;
use crate::crd::singleton_files::{FilesSpec, InitContainers};

/// Their names, in order: the first one that mounts the volume, and all later ones, which may need what it has done.
pub(super) fn deferred(
    cluster: &RaftCluster,
    files: &FilesSpec,
    program: &Value,
) -> Result<Vec<String>, String> {
    let all = list(cluster.spec.template.get("spec").unwrap_or(&Value::Null), "initContainers");
    let lacks_volume = |container: &&Value| sub_paths(container, &files.volume).next().is_none();
    let finite =
        all.filter(|container| container.get("restartPolicy").is_none_or(|policy| policy != "Always"));
    let containers = Vec::from_iter(finite.skip_while(lacks_volume));
    let name =
        |container: &Value| container.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
    let Some(first) = containers.first() else { return Ok(Vec::new()) };
    match files.init_containers {
        Some(InitContainers::SeedOnly) => return Ok(Vec::new()),
        None if has_unmarked_files(cluster) => {
            return Err(format!(
                "the init container {:?} mounts the files, and so far only its changes before the very first run were kept: set this \
                 field to SeedOnly to go on like that, or to BeforeEachRun if it may change the stored files",
                name(first)
            ));
        }
        Some(InitContainers::BeforeEachRun) | None => {}
    }
    if let Some(container) = containers.iter().find(|container| list(container, "command").next().is_none()) {
        return Err(format!(
            "the init container {:?} has no command, and the operator cannot read the image's: copy its ENTRYPOINT to `command`, and its \
             CMD to `args`",
            name(container)
        ));
    }
    // The wrapper may replace any directory that the program's mounts do not need, and a mount would keep showing the old one.
    let is_kept = |path: &str| sub_paths(program, &files.volume).any(|own| Path::new(own).starts_with(path));
    for container in &containers {
        if let Some(other) = sub_paths(container, &files.volume).find(|path| !is_kept(path)) {
            return Err(format!(
                "the init container {:?} mounts the subPath {other:?}, where it would not see the stored files: mount the volume as the \
                 program does",
                name(container)
            ));
        }
    }
    Ok(containers.into_iter().map(name).collect())
}

/// The `subPath` of each mount of the volume. It is empty for the whole volume.
fn sub_paths<'a>(container: &'a Value, volume: &'a str) -> impl Iterator<Item = &'a str> {
    let mounts =
        list(container, "volumeMounts").filter(move |mount| mount.get("name").is_some_and(|it| it == volume));
    let given =
        |mount: &'a Value| ["subPath", "subPathExpr"].map(|field| mount.get(field).and_then(Value::as_str));
    mounts.map(move |mount| given(mount).into_iter().flatten().max().unwrap_or_default())
}

/// An operator that marks the files also runs init containers on them. Elsewhere, one that seeds the directory would overwrite the data.
fn has_unmarked_files(cluster: &RaftCluster) -> bool {
    let status = cluster.status.as_ref().and_then(|status| status.singleton.as_ref());
    status.is_some_and(|status| status.files_owner.as_ref().is_none_or(String::is_empty))
}

//! Decides what becomes of each volume of a singleton. Some are stored, and the loss of any other's files needs the user's word.

use std::path::Path;

use serde_json::{Map, Value, json};

use super::workload::pod_volume;
use super::{Convert, Draft, items, items_mut, storage, text, yaml};
use crate::check::input::Object;

/// The kinds of volumes whose files end with the pod, or that no program writes.
const TEMPORARY: [&str; 8] =
    ["configMap", "downwardAPI", "emptyDir", "ephemeral", "gitRepo", "image", "projected", "secret"];
pub(super) const CONTAINERS: [&str; 2] =
    ["/spec/template/spec/initContainers", "/spec/template/spec/containers"];
const VOLUMES: &str = "/spec/template/spec/volumes";
const TEMPLATES: &str = "/spec/volumeClaimTemplates";

/// The names of the volumes that outlast a pod.
pub(super) fn persistent(workload: &Value) -> Vec<&str> {
    // Kubernetes has many kinds of network volumes, so every kind counts unless it is known to be temporary.
    let is_persistent = |volume: &&Value| {
        let mut kinds = volume.as_object().into_iter().flat_map(Map::keys);
        let has_data = kinds.any(|kind| kind != "name" && !TEMPORARY.contains(&kind.as_str()));
        let is_file = ["File", "FileOrCreate", "Socket", "CharDevice", "BlockDevice"]
            .contains(&text(volume, "/hostPath/type"));
        let is_written = containers(workload).any(|container| writes(container, text(volume, "/name")));
        volume.get("persistentVolumeClaim").is_some() || (has_data && !is_file && is_written)
    };
    let volumes = items(workload, VOLUMES).iter().filter(is_persistent).map(|volume| text(volume, "/name"));
    volumes.chain(items(workload, TEMPLATES).iter().map(|claim| text(claim, "/metadata/name"))).collect()
}

pub(super) fn writes(container: &Value, volume: &str) -> bool {
    // kubectl reads an unquoted `yes` or `on` as true.
    let is_true =
        |value: &Value| value == true || value.as_str().and_then(yaml::unquoted) == Some(json!(true));
    mounts(container, volume).any(|mount| !mount.get("readOnly").is_some_and(is_true))
}

/// Gives each mount of `--scratch` an emptyDir, in every container that has the same directory.
pub(super) fn make_scratch(workload: &mut Value, paths: &[String]) -> Result<(), String> {
    let directory = |mount: &Value| [text(mount, "/name"), sub_path(mount)].map(str::to_owned);
    for (number, path) in paths.iter().enumerate() {
        let all =
            Vec::from_iter(containers(workload).flat_map(|container| items(container, "/volumeMounts")));
        let mut found = all
            .iter()
            .filter(|it| Path::new(text(it, "/mountPath")) == Path::new(path))
            .map(|it| directory(it));
        let Some(old) = found.next() else {
            let paths = Vec::from_iter(all.iter().map(|mount| text(mount, "/mountPath")));
            return Err(format!(
                "--scratch {path}: no container has that mountPath; use one of {}",
                paths.join(", ")
            ));
        };
        let [volume, _] = &old;
        if found.any(|other| other != old) {
            return Err(format!(
                "--scratch {path}: the containers mount different directories there; change one mountPath"
            ));
        }
        if !persistent(workload).contains(&volume.as_str()) {
            return Err(format!(
                "--scratch {path}: the volume {volume} is not persistent; leave out the flag"
            ));
        }
        let name = json!(format!("scratch-{number}"));
        for list in CONTAINERS {
            let mounts =
                items_mut(workload, list).flat_map(|container| items_mut(container, "/volumeMounts"));
            for mount in mounts.filter(|mount| directory(mount) == old).filter_map(Value::as_object_mut) {
                mount.insert("name".to_owned(), name.clone());
            }
        }
        let is_used = containers(workload).any(|container| mounts(container, volume).next().is_some());
        if let Some(Value::Object(spec)) = workload.get_mut("spec") {
            replace(spec, &[if is_used { "" } else { volume }], json!({"name": name, "emptyDir": {}}));
        }
    }
    Ok(())
}

/// The volumes to store. The first one's name stays.
pub(super) fn choose<'a>(
    how: &'a Convert,
    workload: &'a Value,
    container: &Value,
    others: &[Object],
) -> Result<Vec<&'a str>, String> {
    let is_written = |volume: &&str| {
        writes(container, volume)
            && pod_volume(workload, volume).pointer("/persistentVolumeClaim/readOnly") != Some(&json!(true))
    };
    let mut chosen = Vec::from_iter(persistent(workload).into_iter().filter(is_written));
    if how.no_files {
        return Ok(Vec::new());
    }
    if let Some(device) = items(container, "/volumeDevices").first() {
        return Err(format!(
            "the container uses the volume {} as a block device, which cannot be stored: mount a file system, or pass --no-files",
            text(device, "/name")
        ));
    }
    if let Some(volume) = how.choices.files.as_deref() {
        let unknown = format!(
            "--files {volume}: the container has no writable mount of that name; use one from its volumeMounts"
        );
        return writes(container, volume).then(|| vec![volume]).ok_or(unknown);
    }
    if chosen.len() > 1 {
        let all = chosen.join(", ");
        let is_own = |volume: &&str| {
            storage::claim_name(workload, volume).is_some()
                && !storage::claim(workload, others, volume).is_some_and(is_shared)
        };
        chosen.retain(is_own);
        if chosen.is_empty() {
            return Err(format!(
                "the container writes to the volumes {all}, none of which is a PVC for one node: name the one to store with --files"
            ));
        }
    }
    for volume in &chosen {
        // A manifest need not say whether a hostPath is data or a socket, and cannot say whether a subPath is a file.
        if pod_volume(workload, volume).get("hostPath").is_some() {
            return Err(format!(
                "the container writes to the hostPath {volume}, which the standby's node does not share: pass --files {volume} if it holds \
                 the program's data, or else --no-files"
            ));
        }
        if let Some(path) =
            mounts(container, volume).map(sub_path).find(|path| Path::new(path).extension().is_some())
        {
            return Err(format!(
                "the subPath {path} of the volume {volume} looks like a file, and only a directory can be stored: mount the directory that \
                 has it, or pass --files {volume} if it is one"
            ));
        }
    }
    Ok(chosen)
}

/// Turns the files' volumes into one emptyDir, in which each of several has a directory. Returns whether the whole of it must be stored.
pub(super) fn store(draft: &mut Draft, container: &Value, volumes: &[&str]) -> bool {
    let [first, rest @ ..] = volumes else { return false };
    if pod_volume(&json!({"spec": draft.spec}), first).get("emptyDir").is_none() {
        replace(&mut draft.spec, volumes, json!({"name": first, "emptyDir": {}}));
    }
    let Some(template) = draft.spec.get_mut("template").filter(|_| !rest.is_empty()) else {
        return mounts(container, first).count() > 1;
    };
    let mut annotations =
        template.pointer("/metadata/annotations").and_then(Value::as_object).into_iter().flat_map(Map::keys);
    if let Some(key) = annotations.find(|key| key.starts_with("backup.velero.io/backup-volumes")) {
        draft.problems.push(format!(
            "the annotation {key} names single volumes, but {} become one: remove it, and use spec.backup",
            volumes.join(" and ")
        ));
    }
    for list in ["/spec/initContainers", "/spec/containers"] {
        for mount in items_mut(template, list).flat_map(|container| items_mut(container, "/volumeMounts")) {
            let field = if text(mount, "/subPathExpr").is_empty() { "subPath" } else { "subPathExpr" };
            let (volume, below) = (text(mount, "/name"), sub_path(mount));
            let path = json!(format!("{volume}/{below}").trim_end_matches('/'));
            if let (true, Value::Object(mount)) = (volumes.contains(&volume), mount) {
                mount.extend([("name".to_owned(), json!(first)), (field.to_owned(), path)]);
            }
        }
    }
    true
}

/// Says what the program's directory is made of.
pub(super) fn note_import(draft: &mut Draft, container: &Value, volumes: &[&str]) {
    let paths = Vec::from_iter(volumes.iter().flat_map(|volume| mounts(container, volume)).map(sub_path));
    let part = match (volumes, paths.as_slice()) {
        ([_], [path]) if !path.is_empty() => {
            format!("the contents of the old volume's subPath {path}, which must be a directory,")
        }
        ([_], _) => "the contents of the old volume".to_owned(),
        _ => format!("a directory with the old volumes as its subdirectories {}", volumes.join(", ")),
    };
    draft.notes.push(format!(
        "the program waits for its files: once the old pod is gone, pass {part} to `outrigger files import`. For a new installation, \
         convert with --start-empty"
    ));
}

fn is_shared(claim: &Value) -> bool {
    items(claim, "/spec/accessModes").iter().any(|it| text(it, "").ends_with("Many"))
}

/// Why a singleton without files needs the user's word. Many charts keep their data in an emptyDir unless they are told otherwise.
pub(super) fn nothing_stored(workload: &Value, container: &Value) -> String {
    let is_temporary =
        |volume: &&Value| ["emptyDir", "ephemeral"].iter().any(|kind| volume.get(kind).is_some());
    let temporary = items(workload, VOLUMES).iter().filter(is_temporary).map(|volume| text(volume, "/name"));
    let remedy = match Vec::from_iter(temporary.filter(|volume| writes(container, volume))).as_slice() {
        [] => "mount an emptyDir at its data, and name that with --files".to_owned(),
        volumes => format!("pass --files with the volume that has its data ({})", volumes.join(" or ")),
    };
    format!(
        "the container {} has no persistent volume, so each failover would lose what it writes: {remedy}, or pass --no-files if it keeps \
         nothing",
        text(container, "/name")
    )
}

/// Checks the persistent volumes that are not stored. Returns the hostPaths that `--no-files` leaves to each pod.
pub(super) fn check_others<'a>(
    draft: &mut Draft,
    how: &Convert,
    source: &'a Object,
    others: &[Object],
    stored: &[&str],
) -> Vec<&'a str> {
    let (workload, mut per_pod) = (&source.value, Vec::new());
    for volume in persistent(workload).into_iter().filter(|volume| !stored.contains(volume)) {
        let found = pod_volume(workload, volume);
        let mut mounts = containers(workload).flat_map(|container| mounts(container, volume));
        let path = mounts.next().map_or("PATH", |mount| text(mount, "/mountPath"));
        let remedy =
            format!("pass --scratch {path} if the program can lose them, or keep them with the stored files");
        let lost = if found.is_null() {
            format!(
                "each pod gets a new, empty PVC for the volume {volume}, whose files do not follow a failover: {remedy}"
            )
        } else if found.get("hostPath").is_some() {
            per_pod.extend(how.no_files.then_some(volume));
            format!(
                "each pod sees its own node's files in the volume {volume}, so they do not follow a failover: mount it readOnly, {remedy}"
            )
        } else {
            let claim = storage::claim(workload, others, volume);
            match claim.filter(|claim| !is_shared(claim)) {
                Some(claim) => draft.problems.push(format!(
                    "two nodes cannot mount the PVC {}: give it the access mode ReadWriteMany, or pass --scratch {path} if the program can lose its files",
                    text(claim, "/metadata/name")
                )),
                None => draft.notes.push(format!(
                    "both pods mount the volume {volume}, so it must be available on two nodes at once, as with ReadWriteMany"
                )),
            }
            continue;
        };
        if how.no_files { draft.notes.push(lost) } else { draft.problems.push(lost) }
    }
    per_pod
}

/// Removes the volumes or claim templates `old` from a workload's or a RaftCluster's spec, and adds the volume `new`.
fn replace(spec: &mut Map<String, Value>, old: &[&str], new: Value) {
    if let Some(Value::Array(mut claims)) = spec.remove("volumeClaimTemplates") {
        claims.retain(|claim| !old.contains(&text(claim, "/metadata/name")));
        spec.extend((!claims.is_empty()).then(|| ("volumeClaimTemplates".to_owned(), Value::Array(claims))));
    }
    let pod = spec.get_mut("template").and_then(|template| template.get_mut("spec")?.as_object_mut());
    if let Some(Value::Array(volumes)) = pod.map(|pod| pod.entry("volumes").or_insert(json!([]))) {
        volumes.retain(|other| !old.contains(&text(other, "/name")));
        volumes.push(new);
    }
}

fn containers(workload: &Value) -> impl Iterator<Item = &Value> {
    CONTAINERS.into_iter().flat_map(|list| items(workload, list))
}

fn mounts<'a>(container: &'a Value, volume: &str) -> impl Iterator<Item = &'a Value> {
    items(container, "/volumeMounts").iter().filter(move |mount| text(mount, "/name") == volume)
}

fn sub_path(mount: &Value) -> &str {
    ["/subPath", "/subPathExpr"]
        .into_iter()
        .map(|field| text(mount, field))
        .find(|it| !it.is_empty())
        .unwrap_or_default()
}

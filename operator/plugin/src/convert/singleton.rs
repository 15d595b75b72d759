//! Chooses the singleton's container and the volume with its files.

use serde_json::{Map, Value, json};

use super::{Convert, Draft, items, text};
use crate::check::input::Object;

/// The kinds of volumes whose files end with the pod, or that no program writes.
const TEMPORARY: [&str; 8] =
    ["configMap", "downwardAPI", "emptyDir", "ephemeral", "gitRepo", "image", "projected", "secret"];

pub(super) fn add(draft: &mut Draft, how: &Convert, source: &Object) -> Result<(), String> {
    let persistent = persistent_volumes(&source.value);
    let containers = items(&source.value, "/spec/template/spec/containers");
    let (index, container) = choose_container(containers, how.container.as_deref(), &persistent)?;
    let name = text(container, "/name");
    if let Some(target) = draft
        .spec
        .get_mut("template")
        .and_then(|it| it.pointer_mut(&format!("/spec/containers/{index}"))?.as_object_mut())
    {
        target.extend(command(container, &how.command)?.map(|command| ("command".to_owned(), command)));
    }
    for other in containers.iter().map(|other| text(other, "/name")).filter(|other| *other != name) {
        draft.notes.push(format!("the container {other} runs in the standby too"));
    }
    let pins = ["/spec/template/spec/nodeName", "/spec/template/spec/nodeSelector/kubernetes.io~1hostname"];
    if let Some(node) = pins.into_iter().map(|pin| text(&source.value, pin)).find(|node| !node.is_empty()) {
        draft.notes.push(format!(
            "the template keeps both pods on the node {node}: remove that setting, or no standby survives its failure"
        ));
    }
    let mut singleton = Map::from_iter([("container".to_owned(), json!(name))]);
    let volume = choose_volume(how, container, &persistent)?;
    if let Some(volume) = volume.filter(|volume| how.files.is_none() && is_host_path(&source.value, volume)) {
        return Err(format!(
            "the container writes to the hostPath {volume}, which the standby's node does not share: pass --files {volume} if it holds the \
             program's data, or else --no-files"
        ));
    }
    if let Some(volume) = volume {
        // A volume that was an emptyDir has nothing to import.
        let awaits_import = !how.start_empty && persistent.contains(&volume);
        let files = if awaits_import {
            json!({"volume": volume, "waitForImport": true})
        } else {
            json!({"volume": volume})
        };
        singleton.insert("files".to_owned(), files);
        make_empty_dir(draft, volume);
        note_files(draft, &source.value, volume, awaits_import);
    } else if !how.no_files {
        draft.notes.push("no files are stored, because the container has no persistent volume: name an emptyDir with --files to keep its files".to_owned());
    }
    let is_template = |name: &str| {
        items(&source.value, "/spec/volumeClaimTemplates").iter().any(|it| text(it, "/metadata/name") == name)
    };
    for other in persistent.iter().filter(|other| Some(**other) != volume) {
        draft.notes.push(if is_template(other) {
            format!("each pod gets a new, empty PVC for the volume {other}, whose files do not follow a failover")
        } else if is_host_path(&source.value, other) {
            format!("each pod sees its own node's files in the volume {other}, so they do not follow a failover")
        } else {
            format!("both pods mount the volume {other}, so it must be available on two nodes at once, as with ReadWriteMany")
        });
    }
    draft.spec.insert("singleton".to_owned(), Value::Object(singleton));
    draft.spec.insert("access".to_owned(), json!({"scope": "Pod"}));
    Ok(())
}

/// The names of the volumes that outlast a pod.
fn persistent_volumes(workload: &Value) -> Vec<&str> {
    let containers = items(workload, "/spec/template/spec/containers");
    // Kubernetes has many kinds of network volumes, so every kind counts unless it is known to be temporary.
    let is_persistent = |volume: &&Value| {
        let has_data = volume
            .as_object()
            .into_iter()
            .flat_map(Map::keys)
            .any(|kind| kind != "name" && !TEMPORARY.contains(&kind.as_str()));
        let is_file = ["File", "FileOrCreate", "Socket", "CharDevice", "BlockDevice"]
            .contains(&text(volume, "/hostPath/type"));
        let is_written =
            containers.iter().any(|container| !written(container, &[text(volume, "/name")]).is_empty());
        volume.get("persistentVolumeClaim").is_some() || (has_data && !is_file && is_written)
    };
    let volumes = items(workload, "/spec/template/spec/volumes")
        .iter()
        .filter(is_persistent)
        .map(|volume| text(volume, "/name"));
    volumes
        .chain(
            items(workload, "/spec/volumeClaimTemplates").iter().map(|claim| text(claim, "/metadata/name")),
        )
        .collect()
}

/// A hostPath may hold data, but also just the time zone or a socket. Its manifest need not say which, so `convert` asks.
fn is_host_path(workload: &Value, name: &str) -> bool {
    let volumes = items(workload, "/spec/template/spec/volumes");
    volumes.iter().any(|volume| text(volume, "/name") == name && volume.get("hostPath").is_some())
}

/// Those of `volumes` that the container may write to.
fn written<'a>(container: &Value, volumes: &[&'a str]) -> Vec<&'a str> {
    let mounts =
        items(container, "/volumeMounts").iter().filter(|mount| mount.get("readOnly") != Some(&json!(true)));
    volumes
        .iter()
        .copied()
        .filter(|volume| mounts.clone().any(|mount| text(mount, "/name") == *volume))
        .collect()
}

fn choose_container<'a>(
    containers: &'a [Value],
    wanted: Option<&str>,
    persistent: &[&str],
) -> Result<(usize, &'a Value), String> {
    let fits = |container: &Value| match wanted {
        Some(wanted) => text(container, "/name") == wanted,
        None => containers.len() == 1 || !written(container, persistent).is_empty(),
    };
    let mut found = containers.iter().enumerate().filter(|(_, container)| fits(container));
    found.next().filter(|_| found.next().is_none()).ok_or_else(|| {
        let names = Vec::from_iter(containers.iter().map(|container| text(container, "/name")));
        format!(
            "the pod has the containers {}: name the one that must run only once with --container",
            names.join(", ")
        )
    })
}

/// The command to set; `None` if the container has one.
fn command(container: &Value, given: &[String]) -> Result<Option<Value>, String> {
    let name = text(container, "/name");
    match (items(container, "/command"), given) {
        ([_, ..], []) => Ok(None),
        ([], [first, ..]) if first.starts_with('[') => Err(format!(
            "the command after -- begins with {first}: leave out the brackets that `docker inspect` prints"
        )),
        ([], [_, ..]) => Ok(Some(json!(given))),
        ([_, ..], [_, ..]) => {
            Err(format!("the container {name} has a command already: leave out the words after --"))
        }
        ([], []) => {
            let (parts, format) = match items(container, "/args") {
                [] => ("ENTRYPOINT and CMD", "{{.Config.Entrypoint}} {{.Config.Cmd}}"),
                _ => ("ENTRYPOINT", "{{.Config.Entrypoint}}"),
            };
            Err(format!(
                "the container {name} has no command, which a singleton needs: add its image's {parts} after --; \
                 `docker inspect --format '{format}' {}` shows them",
                text(container, "/image")
            ))
        }
    }
}

fn choose_volume<'a>(
    how: &'a Convert,
    container: &Value,
    persistent: &[&'a str],
) -> Result<Option<&'a str>, String> {
    match (how.files.as_deref(), written(container, persistent).as_slice()) {
        _ if how.no_files => Ok(None),
        (Some(volume), _) if written(container, &[volume]).is_empty() => Err(format!(
            "--files {volume}: the container has no writable mount of that name; use one from its volumeMounts"
        )),
        (Some(volume), _) | (None, &[volume]) => Ok(Some(volume)),
        (None, []) => Ok(None),
        (None, several) => Err(format!(
            "the container writes to the volumes {}: name the one with its data with --files, or pass --no-files",
            several.join(", ")
        )),
    }
}

fn make_empty_dir(draft: &mut Draft, volume: &str) {
    let claims = draft.spec.remove("volumeClaimTemplates").unwrap_or_default();
    let claims =
        Vec::from_iter(items(&claims, "").iter().filter(|claim| text(claim, "/metadata/name") != volume));
    draft.spec.extend((!claims.is_empty()).then(|| ("volumeClaimTemplates".to_owned(), json!(claims))));
    let Some(pod) =
        draft.spec.get_mut("template").and_then(|template| template.get_mut("spec")?.as_object_mut())
    else {
        return;
    };
    let Some(volumes) = pod.entry("volumes").or_insert(json!([])).as_array_mut() else { return };
    volumes.retain(|other| text(other, "/name") != volume || other.get("emptyDir").is_some());
    if !volumes.iter().any(|other| text(other, "/name") == volume) {
        volumes.push(json!({"name": volume, "emptyDir": {}}));
    }
}

fn note_files(draft: &mut Draft, workload: &Value, volume: &str, awaits_import: bool) {
    draft.notes.push(format!(
        "the volume {volume} is stored in the cluster. The default quota holds 220 MiB of files and the limit is 25 GiB, a memory limit of the container \
         must rise by 64Mi, and the nodes need Linux 5.8 or later, without gVisor (docs/guides/singleton-files.md)"
    ));
    let mut mounts = items(workload, "/spec/template/spec/containers")
        .iter()
        .flat_map(|container| items(container, "/volumeMounts"));
    let sub_path = mounts
        .find(|mount| text(mount, "/name") == volume)
        .map(|mount| text(mount, "/subPath"))
        .unwrap_or_default();
    if awaits_import {
        let part = if sub_path.is_empty() {
            "the old volume".to_owned()
        } else {
            format!("the old volume's directory {sub_path}")
        };
        draft.notes.push(format!(
            "the program waits for its files: stop the old workload, and pass the contents of {part} to `outrigger files import`. For a new \
             installation, convert with --start-empty"
        ));
    }
    for init in items(workload, "/spec/template/spec/initContainers")
        .iter()
        .filter(|init| !written(init, &[volume]).is_empty())
    {
        draft.notes.push(format!(
            "the init container {} sees an empty {volume}, and what it writes there is replaced with the stored files: move a migration or a \
             generated file into the container's command",
            text(init, "/name")
        ));
    }
}

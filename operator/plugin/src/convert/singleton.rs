//! Chooses the singleton's container and its command, and writes `spec.singleton`.

use serde_json::{Map, Value, json};

use super::{Convert, Draft, items, sizes, storage, text, volumes};
use crate::check::input::Object;

pub(super) fn add(
    draft: &mut Draft,
    how: &Convert,
    source: &Object,
    others: &[Object],
) -> Result<(), String> {
    let persistent = volumes::persistent(&source.value);
    let containers = items(&source.value, "/spec/template/spec/containers");
    let (index, container) = choose_container(containers, how.choices.container.as_deref(), &persistent)?;
    let name = text(container, "/name");
    let stored = volumes::choose(how, &source.value, container, others)?;
    let command = command(container, &how.choices.command)?;
    if text(&command, "/0") == "/init" {
        draft.problems.push(
            "the command /init is usually s6-overlay, which runs only as PID 1: name the service's own program instead, or write /./init if \
             it is something else"
                .to_owned(),
        );
    }
    let target =
        draft.spec.get_mut("template").and_then(|it| it.pointer_mut(&format!("/spec/containers/{index}")));
    if let Some(Value::Object(target)) = target {
        target.insert("command".to_owned(), command);
    }
    for other in containers.iter().filter(|other| text(other, "/name") != name) {
        let has_probe = ["livenessProbe", "readinessProbe", "startupProbe"]
            .iter()
            .any(|probe| other.get(probe).is_some());
        let more = if has_probe {
            ", so its probes must pass without the program: change or remove those that request its pages"
        } else {
            ""
        };
        draft.notes.push(format!("the container {} runs in the standby too{more}", text(other, "/name")));
    }
    let pins = ["/spec/template/spec/nodeName", "/spec/template/spec/nodeSelector/kubernetes.io~1hostname"];
    if let Some(node) = pins.into_iter().map(|pin| text(&source.value, pin)).find(|node| !node.is_empty()) {
        draft.tasks.push(format!(
            "the template keeps all pods on the node {node}: remove that setting, or no standby survives its failure"
        ));
    }
    let mut singleton = Map::from_iter([("container".to_owned(), json!(name))]);
    if let Some(volume) = stored.first() {
        // A volume that was an emptyDir has nothing to import.
        let awaits_import = !how.start_empty && persistent.contains(volume);
        let mut files = Map::from_iter([("volume".to_owned(), json!(volume))]);
        let flags =
            [("wholeVolume", volumes::store(draft, container, &stored)), ("waitForImport", awaits_import)];
        files.extend(
            flags.into_iter().filter(|(_, is_set)| *is_set).map(|(field, _)| (field.to_owned(), json!(true))),
        );
        singleton.insert("files".to_owned(), Value::Object(files));
        if awaits_import && !how.is_adoption {
            volumes::note_import(draft, container, &stored);
        }
        draft.claims =
            stored.iter().filter_map(|volume| storage::claim_name(&source.value, volume)).collect();
        let files_bytes = storage::keep(draft, how, source, others, &stored);
        sizes::fit(draft, index, volume, files_bytes);
    } else if !how.no_files && !how.is_adoption {
        draft.problems.push(volumes::nothing_stored(&source.value, container));
    }
    let per_pod = volumes::check_others(draft, how, source, others, &stored);
    singleton.extend((!per_pod.is_empty()).then(|| ("perPodVolumes".to_owned(), json!(per_pod))));
    draft.spec.insert("singleton".to_owned(), Value::Object(singleton));
    draft.spec.insert("access".to_owned(), json!({"scope": "Pod"}));
    Ok(())
}

/// gVisor lacks the system call filter, so the wrapper would refuse to start.
pub(super) fn check_runtime(draft: &mut Draft) {
    let spec = json!(draft.spec);
    let runtime = text(&spec, "/template/spec/runtimeClassName");
    if draft.files_volume().is_some()
        && ["gvisor", "runsc"].iter().any(|name| runtime.contains(name))
        && spec.pointer("/singleton/files/gateOnly") != Some(&json!(true))
    {
        draft.problems.push(format!(
            "the runtime class {runtime} cannot hold the program's outgoing traffic until its files are stored: if only its responses must \
             wait, put `singleton: {{files: {{gateOnly: true}}}}` in a --spec-file"
        ));
    }
}

pub(super) fn choose_container<'a>(
    containers: &'a [Value],
    wanted: Option<&str>,
    persistent: &[&str],
) -> Result<(usize, &'a Value), String> {
    let fits = |container: &Value| match wanted {
        Some(wanted) => text(container, "/name") == wanted,
        None => containers.len() == 1 || persistent.iter().any(|volume| volumes::writes(container, volume)),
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

/// The container's `command`.
fn command(container: &Value, given: &[String]) -> Result<Value, String> {
    let name = text(container, "/name");
    match (items(container, "/command"), given) {
        (own @ [_, ..], []) => Ok(json!(own)),
        ([], [first, ..]) if first.starts_with('[') => Err(format!(
            "the command after -- begins with {first}: leave out the brackets that `docker inspect` prints"
        )),
        // The kubelet expands `$$` and `$(NAME)` in a command, but not in an image's entrypoint.
        ([], [_, ..]) => Ok(given.iter().map(|word| word.replace('$', "$$")).collect()),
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

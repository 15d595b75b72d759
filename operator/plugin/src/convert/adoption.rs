//! Converts a running workload for `kubectl outrigger adopt`. What a note would ask the user to do is a problem here.

use serde_json::Value;

use super::{
    Choices, Convert, Singleton, items, pod_clients, services, singleton, text, title, volumes, workload,
    yaml,
};
use crate::check::input::Object;

/// What replaces a workload.
#[derive(Debug)]
pub(crate) struct Conversion {
    pub(crate) cluster: Value,
    /// The PVCs whose files are stored.
    pub(crate) claims: Vec<String>,
    /// Each Service of the workload as it is, and as it leads to the new program.
    pub(crate) services: Vec<[Value; 2]>,
    pub(crate) notes: Vec<String>,
    pub(crate) problems: Vec<String>,
}

/// The containers that will run under the wrapper, and whose command only their image knows.
pub(crate) fn without_command(choices: &Choices, workload: &Value) -> Result<Vec<Value>, String> {
    let (all, persistent) =
        (items(workload, "/spec/template/spec/containers"), volumes::persistent(workload));
    let (_, program) = singleton::choose_container(all, choices.container.as_deref(), &persistent)?;
    let lacks_files = |it: &&Value| {
        !items(it, "/volumeMounts").iter().any(|mount| persistent.contains(&text(mount, "/name")))
    };
    let finite = items(workload, "/spec/template/spec/initContainers")
        .iter()
        .filter(|it| text(it, "/restartPolicy") != "Always");
    let wrapped = finite.skip_while(lacks_files).chain(choices.command.is_empty().then_some(program));
    Ok(wrapped.filter(|it| items(it, "/command").is_empty()).cloned().collect())
}

/// Whether a label selector matches a pod.
pub(crate) fn selects(selector: &Value, pod: &Object) -> bool {
    let value = serde_json::json!({"spec": {"template": pod.value}});
    workload::is_selected(Some(selector), &Object { value, source: String::new(), namespace: None })
}

pub(crate) fn convert(
    choices: &Choices,
    mut source: Object,
    mut all: Vec<Object>,
) -> Result<Conversion, String> {
    all.iter_mut().chain([&mut source]).for_each(|object| yaml::drop_nulls(&mut object.value));
    let how = Convert { choices: choices.clone(), is_adoption: true, ..Convert::default() };
    let Singleton { mut draft, cluster, service, mut objects } =
        super::singleton(&how, &choices.patch()?, &mut source, &all)?;
    objects.extend(service.clone());
    for monitor in pod_clients::redirect_monitors(&mut draft, &source, &objects) {
        draft.problems.push(format!(
            "the {} names a port that will be closed or renamed: remove it for now, and then name the port that begins with gate",
            title(&monitor.old)
        ));
    }
    // Only a Service with an IP can lead clients to the gate, where they wait during a handover.
    let mut with_ips = objects.clone();
    for service in with_ips
        .iter_mut()
        .filter(|it| services::is_headless(it) && !items(&it.value, "/spec/ports").is_empty())
    {
        let spec = service.value.get_mut("spec").and_then(Value::as_object_mut);
        spec.into_iter().for_each(|spec| spec.retain(|field, _| !field.starts_with("clusterIP")));
    }
    let mut services = Vec::new();
    for changed in services::lead_to_leader(&mut draft, text(&cluster, "/metadata/name"), &source, &with_ips)
    {
        let is_same = |it: &&Object| it.kind() == Some("Service") && it.name() == changed.old.name();
        let Some((old, new)) = objects.iter().find(is_same).zip(changed.new.into_iter().next()) else {
            continue;
        };
        if old.value != changed.old.value && service.as_ref().is_none_or(|main| main.name() != old.name()) {
            draft.notes.push(services::new_ip_note(old));
        }
        services.push([old.value.clone(), new]);
    }
    let claims = std::mem::take(&mut draft.claims);
    let converted = draft.finish(String::new(), true);
    Ok(Conversion { cluster, claims, services, notes: converted.notes, problems: converted.problems })
}

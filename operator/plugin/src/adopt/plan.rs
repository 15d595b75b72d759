//! Decides whether a running workload can be adopted, and what replaces it. Pure, except that it reads `--spec-file`.

use outrigger_resources::cluster::build::{ADOPTING_ANNOTATION, CLUSTER_LABEL};
use serde_json::{Value, json};

use super::namespace::{self, DEPLOYMENT};
use super::record::{Record, Switch};
use super::{Workload, changes, fields};
use crate::check::input::Object;
use crate::convert::adoption::{self, Conversion};
use crate::convert::{Choices, items, text, title};

/// The labels and annotations by which a tool knows its objects. It would undo the adoption, or delete the Service.
const MANAGERS: [(&str, &str); 5] = [
    ("meta.helm.sh/release-name", "Helm"),
    ("argocd.argoproj.io/tracking-id", "Argo CD"),
    ("argocd.argoproj.io/instance", "Argo CD"),
    ("kustomize.toolkit.fluxcd.io/name", "Flux"),
    ("helm.toolkit.fluxcd.io/name", "Flux"),
];

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) cluster: Value,
    pub(super) record: Record,
    notes: Vec<String>,
}

/// The workload's only pod, if the workload is at rest and nothing else manages it.
pub(super) fn running_pod<'a>(
    workload: &Workload,
    source: &Value,
    objects: &'a [Object],
) -> Result<&'a Value, String> {
    if let Some(manager) = manager(source) {
        return Err(format!(
            "{manager} manages {workload}, and would undo the adoption: change its source with `kubectl outrigger convert --release` \
             (docs/guides/convert.md)"
        ));
    }
    let replicas = source.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1);
    if replicas != 1 {
        return Err(format!(
            "{workload} has {replicas} replicas, and only one running program can be adopted: scale it to 1"
        ));
    }
    if source.pointer("/spec/paused") == Some(&json!(true)) {
        return Err(format!(
            "{workload} is paused, so its pod may differ from its template: run `kubectl rollout resume`"
        ));
    }
    let pods = Vec::from_iter(own_pods(source, objects).filter(|pod| changes::may_run(pod)));
    let is_current =
        changes::is_observed(source) && source.pointer("/status/updatedReplicas") == Some(&json!(1));
    match pods.as_slice() {
        [pod] if is_current && is_ready(pod) => Ok(pod),
        _ => Err(format!(
            "{workload} does not have exactly one ready pod of its current template: wait for `kubectl rollout status {workload}`"
        )),
    }
}

pub(super) fn is_ready(pod: &Value) -> bool {
    pod.pointer("/metadata/deletionTimestamp").is_none()
        && items(pod, "/status/conditions")
            .iter()
            .any(|it| text(it, "/type") == "Ready" && text(it, "/status") == "True")
}

fn own_pods<'a>(source: &Value, objects: &'a [Object]) -> impl Iterator<Item = &'a Value> {
    let of_kind =
        |kind: &'static str| objects.iter().filter(move |it| it.kind() == Some(kind)).map(|it| &it.value);
    let sets = Vec::from_iter(of_kind("ReplicaSet").filter(|set| changes::is_owned_by(set, source)));
    of_kind("Pod")
        .filter(move |pod| sets.iter().chain([&source]).any(|owner| changes::is_owned_by(pod, owner)))
}

fn manager(object: &Value) -> Option<String> {
    let has = |key: &str| {
        ["/metadata/labels", "/metadata/annotations"]
            .iter()
            .any(|it| object.pointer(it).is_some_and(|all| all.get(key).is_some()))
    };
    let owner = items(object, "/metadata/ownerReferences")
        .first()
        .map(|it| format!("the {} {}", text(it, "/kind"), text(it, "/name")));
    owner.or_else(|| MANAGERS.iter().find(|(key, _)| has(key)).map(|(_, name)| (*name).to_owned()))
}

/// Gives a container the command that the runtime has made of its image and its `args`. `words` include those.
pub(super) fn set_command(source: &mut Value, container: &str, words: &[String]) {
    let pod = source.pointer_mut("/spec/template/spec").and_then(Value::as_object_mut).into_iter().flatten();
    let mut all = pod
        .filter(|(list, _)| ["containers", "initContainers"].contains(&list.as_str()))
        .filter_map(|(_, it)| it.as_array_mut())
        .flatten();
    let Some(container) = all.find(|it| text(it, "/name") == container) else { return };
    let args = items(container, "/args").to_vec();
    // The kubelet expands `$$` and `$(NAME)` in a command, but not in an image's entrypoint.
    let own = Vec::from_iter(
        words.iter().take(words.len().saturating_sub(args.len())).map(|word| json!(word.replace('$', "$$"))),
    );
    if own.is_empty() {
        fields::set(container, "/args", Value::Null);
    }
    fields::set(container, "/command", json!(if own.is_empty() { args } else { own }));
}

impl Plan {
    /// The error has every problem, one on each line.
    pub(super) fn new(
        choices: &Choices,
        workload: &Workload,
        (source, pod): (Value, &Value),
        mut objects: Vec<Object>,
    ) -> Result<Self, String> {
        let is_over = |it: &Object| {
            it.value.pointer("/status/completionTime").is_some()
                || (it.kind() == Some("Pod") && !changes::may_run(&it.value))
        };
        objects
            .retain(|it| text(&it.value, "/metadata/uid") != text(&source, "/metadata/uid") && !is_over(it));
        let Conversion { mut cluster, claims, services, notes, mut problems } =
            adoption::convert(choices, namespace::object(source.clone()), objects.clone())?;
        let (name, container) = (
            text(&cluster, "/metadata/name").to_owned(),
            text(&cluster, "/spec/singleton/container").to_owned(),
        );
        let (claim, sub_path) = directory(&cluster, &container, &claims, &objects)
            .map_err(|problem| problems.push(problem))
            .unwrap_or_default();
        if objects.iter().any(|it| it.kind() == Some("RaftCluster") && it.name() == Some(&name)) {
            return Err(format!(
                "the RaftCluster {name} exists already: if {workload} is another program, pass --name"
            ));
        }
        problems.extend(objects.iter().filter_map(|other| obstacle(other, &name)));
        let main = text(&cluster, "/spec/leaderService/name");
        let switch = |[mut old, new]: [Value; 2]| {
            fields::set(&mut old, "/metadata/managedFields", Value::Null);
            Switch {
                is_main: text(&old, "/metadata/name") == main,
                new: new.get("spec").cloned().unwrap_or_default(),
                old,
            }
        };
        let services = Vec::from_iter(services.into_iter().map(switch));
        problems.extend(services.iter().filter_map(|service| service_problem(service, pod, &objects)));
        if !problems.is_empty() {
            return Err(format!(
                "{workload} cannot be adopted, and nothing was changed:\n  - {}",
                problems.join("\n  - ")
            ));
        }
        let key = if workload.kind == DEPLOYMENT {
            "pod-template-hash"
        } else {
            "statefulset.kubernetes.io/pod-name"
        };
        let old_label =
            [key, text(pod, &format!("/metadata/labels/{}", key.replace('/', "~1")))].map(str::to_owned);
        let mut annotations =
            cluster.pointer("/metadata/annotations").and_then(Value::as_object).cloned().unwrap_or_default();
        annotations.insert(ADOPTING_ANNOTATION.to_owned(), json!(workload.to_string()));
        fields::set(&mut cluster, "/metadata/annotations", Value::Object(annotations));
        let record =
            Record { cluster: name, container, claim, sub_path, old_label, services, ..Record::default() };
        Ok(Self { cluster, record, notes })
    }

    pub(super) fn describe(&self, workload: &Workload) -> String {
        let Record { cluster, container, claim, services, .. } = &self.record;
        let program = program(&self.cluster, container);
        let words = json!([items(program, "/command"), items(program, "/args")].concat());
        let services = match Vec::from_iter(services.iter().map(Switch::name)).as_slice() {
            [] => "No Service selects its pod".to_owned(),
            names => format!("Point these Services to it: {}", names.join(", ")),
        };
        let notes = String::from_iter(self.notes.iter().map(|note| format!("Note: {note}\n")));
        format!(
            "The plan for {workload}:\n  \
             1. Create the RaftCluster {cluster}, with two pods and an arbiter. Its container {container} runs {words}.\n  \
             2. Copy the files of the PVC {claim}, while the program serves.\n  \
             3. Stop the program, compare the files, and copy the difference. Clients fail from here on.\n  \
             4. Start the program in the RaftCluster. {services}.\n  \
             5. Go back if it does not become ready. Otherwise keep {workload} with no replicas, and its PVC, for --undo.\n{notes}"
        )
    }
}

fn program<'a>(cluster: &'a Value, container: &str) -> &'a Value {
    items(cluster, "/spec/template/spec/containers")
        .iter()
        .find(|it| text(it, "/name") == container)
        .unwrap_or(&Value::Null)
}

/// The PVC that has the files, and their directory in it.
fn directory(
    cluster: &Value,
    container: &str,
    claims: &[String],
    objects: &[Object],
) -> Result<(String, String), String> {
    let by_hand = "use `kubectl outrigger convert` (docs/guides/convert.md)";
    let claim = match claims {
        [claim] if cluster.pointer("/spec/singleton/files/waitForImport") == Some(&json!(true)) => claim,
        [] | [_] => {
            return Err(format!("the program has no PVC whose files the cluster would wait for: {by_hand}"));
        }
        several => {
            return Err(format!(
                "the program has the PVCs {}, and only one can be copied: {by_hand}",
                several.join(", ")
            ));
        }
    };
    let found =
        objects.iter().find(|it| it.kind() == Some("PersistentVolumeClaim") && it.name() == Some(claim));
    if found.is_some_and(|it| items(&it.value, "/spec/accessModes").contains(&json!("ReadWriteOncePod"))) {
        return Err(format!(
            "no second pod can read the PVC {claim}, because it is ReadWriteOncePod: {by_hand}"
        ));
    }
    let volume = text(cluster, "/spec/singleton/files/volume");
    let mount =
        items(program(cluster, container), "/volumeMounts").iter().find(|it| text(it, "/name") == volume);
    let mount = mount
        .filter(|_| cluster.pointer("/spec/singleton/files/wholeVolume") != Some(&json!(true)))
        .unwrap_or(&Value::Null);
    if !text(mount, "/subPathExpr").is_empty() {
        return Err(format!(
            "the volume {volume} is mounted with a subPathExpr: write the same directory as subPath"
        ));
    }
    Ok((claim.clone(), text(mount, "/subPath").to_owned()))
}

/// Going back deletes the cluster, and volumes that it has not used. So it must not begin with anybody else's.
fn obstacle(other: &Object, cluster: &str) -> Option<String> {
    let label = other.value.pointer("/metadata/labels").and_then(|labels| labels.get(CLUSTER_LABEL));
    let namespace = other.namespace.as_deref().unwrap_or_default();
    (other.kind() == Some("PersistentVolumeClaim") && label.is_some_and(|label| label == cluster)).then(|| {
        format!(
            "the {} is of a deleted RaftCluster {cluster}: pass another --name, or run `kubectl delete pvc -n {namespace} -l \
             {CLUSTER_LABEL}={cluster}` if its data is not needed",
            title(other)
        )
    })
}

fn service_problem(service: &Switch, own: &Value, objects: &[Object]) -> Option<String> {
    let (name, selector) = (service.name(), json!({"matchLabels": service.old.pointer("/spec/selector")}));
    if let Some(manager) = manager(&service.old) {
        return Some(format!(
            "{manager} manages the Service {name}, and would point it to the standby too: remove it from there"
        ));
    }
    let mut pods = objects
        .iter()
        .filter(|it| it.kind() == Some("Pod") && it.name() != Some(text(own, "/metadata/name")));
    let other = pods.find(|pod| adoption::selects(&selector, pod))?;
    Some(format!(
        "the Service {name} also selects the {}, which would lose its clients: give it a selector for one workload",
        title(other)
    ))
}

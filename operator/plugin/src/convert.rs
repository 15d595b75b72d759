//! `kubectl outrigger convert`: prints a RaftCluster for a Deployment or a StatefulSet. It reads only its input.
//!
//! Where it would have to guess, it asks for a flag. What would lose data or clients, or drop a restriction, is a *problem*, and fails the command.
//! Anything else that changes goes to standard error as a *note*.

pub(super) mod adoption;
mod identity;
mod mesh;
mod neighbors;
mod pod_clients;
mod release;
mod services;
mod singleton;
mod sizes;
mod storage;
#[cfg(test)]
mod tests;
mod volumes;
mod workload;
mod yaml;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use outrigger_resources::cluster::validate::{Route, routes};
use outrigger_resources::crd::{API_VERSION, KIND, RaftClusterSpec};
use outrigger_resources::output;
use outrigger_text::{error_chain, printable};
use serde::Deserialize as _;
use serde_json::{Map, Value, json};

pub(super) use self::mesh::POLICIES;
use self::release::Replacement;
pub(super) use self::sizes::check_disk_limit;
pub(super) use self::storage::mounts;
pub(super) use self::yaml::write as write_yaml;
use super::check::input::{self, Manifest, Object};
use super::check::{builtin, problems};

const HELP: &str = "\
A workload with one replica becomes a singleton: two pods and an arbiter, of which one runs the program. Its persistent volume becomes the \
singleton's files, and its Service the leader Service. A StatefulSet with more replicas keeps its pods' names and PVCs.

Examples:
  kubectl get deployment,service,pvc -l app=notes -o yaml | kubectl outrigger convert -f - >notes.yaml
  helm template notes ./chart | kubectl outrigger convert --release -n shop -f - -- /app/server >release.yaml

It exits with 1 if the result would be refused, would lose data or clients, or would drop a restriction of access. Without --release, the result is \
printed all the same, so that you can edit it.";

/// `kubectl outrigger convert`.
#[derive(clap::Args, Debug, Default)]
#[command(after_help = HELP)]
pub(super) struct Convert {
    /// A YAML or JSON file, a directory of them, or - for standard input. Repeatable.
    #[arg(short = 'f', long, value_name = "FILE", required = true, value_delimiter = ',')]
    filename: Vec<PathBuf>,
    /// Also read the subdirectories.
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Print the whole input, with a singleton in place of the workload and its Service, as a Helm post-renderer does.
    #[arg(long)]
    release: bool,
    /// Leave out the admission policy that keeps a rollback from starting the old workload on its outdated files.
    #[arg(long, requires = "release")]
    no_rollback_guard: bool,
    /// The Deployment or StatefulSet, if the input has several.
    #[arg(long, value_name = "NAME")]
    workload: Option<String>,
    /// Whether the program runs in one pod at a time [default: if the workload has one replica].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    singleton: Option<bool>,
    /// Store no files, and leave the volumes as they are.
    #[arg(long, conflicts_with_all = ["files", "start_empty", "size", "storage_class"])]
    no_files: bool,
    /// Start the program without files, instead of waiting for an import of the old ones.
    #[arg(long)]
    start_empty: bool,
    /// No Service selects the pods, although they have ports.
    #[arg(long)]
    no_service: bool,
    #[command(flatten)]
    choices: Choices,
    /// `adopt` brings the files, and says so itself.
    #[arg(skip)]
    is_adoption: bool,
}

/// The flags that `convert` and `adopt` share.
#[derive(clap::Args, Clone, Debug, Default)]
pub(super) struct Choices {
    /// A YAML file with more fields for the RaftCluster's spec, such as `backup`. It is applied as a merge patch.
    #[arg(long, value_name = "FILE")]
    spec_file: Option<PathBuf>,
    /// The singleton's name [default: the workload's, with -ha if that name is taken or in a release].
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// The singleton's container, if there are several.
    #[arg(long, value_name = "NAME")]
    container: Option<String>,
    /// The volume with the singleton's files [default: its PVCs, except those that both pods can share].
    #[arg(long, value_name = "VOLUME")]
    files: Option<String>,
    /// How much the files may take, such as 2Gi [default: the size of their PVC].
    #[arg(long, value_name = "QUANTITY", value_parser = sizes::parse)]
    size: Option<u64>,
    /// The StorageClass of the members' volumes [default: that of the files' PVC].
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    storage_class: Option<String>,
    /// The mountPath of files that the program can lose, such as a cache. It gets an emptyDir. Repeatable.
    #[arg(long, value_name = "PATH", value_delimiter = ',')]
    scratch: Vec<String>,
    /// The host name of all pods. With --hostname= each keeps its own name, also in its variables [default: that of the old pod, if it was fixed].
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// A Service whose clients can cope with the change that the refusal names, such as a headless one. Repeatable.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    accept_service: Vec<String>,
    /// The image's ENTRYPOINT, followed by its CMD unless the container has `args`. `convert` needs it if the container has no `command`.
    #[arg(last = true)]
    pub(super) command: Vec<String>,
}

/// What was read.
#[derive(Debug)]
struct Input<'a> {
    manifests: Vec<Manifest>,
    /// The contents of `--spec-file`.
    patch: Map<String, Value>,
    /// The namespace of objects that name none.
    namespace: Option<&'a str>,
}

/// A RaftCluster in the making.
#[derive(Debug, Default)]
struct Draft {
    metadata: Map<String, Value>,
    spec: Map<String, Value>,
    /// The PVCs whose files are stored.
    claims: Vec<String>,
    notes: Vec<String>,
    /// What the user must change in other objects. None of it costs data or clients. These are problems in a release, which is applied as it is, and otherwise notes.
    tasks: Vec<String>,
    /// What the result would change for the worse.
    problems: Vec<String>,
}

#[derive(Debug)]
struct Converted {
    /// The YAML to print.
    output: String,
    notes: Vec<String>,
    /// Why it must not be applied.
    problems: Vec<String>,
}

/// `namespace` is that of objects that name none.
pub(super) fn convert(how: &Convert, namespace: Option<&str>) -> ExitCode {
    let report =
        |text: &str| output::line(&mut io::stderr(), &format!("kubectl outrigger: {}", printable(text))).ok();
    let Ok(converted) =
        read(how, namespace).and_then(|input| convert_input(how, &input)).inspect_err(|error| {
            report(error);
        })
    else {
        return ExitCode::FAILURE;
    };
    // A pipeline would apply a release whatever the exit code is.
    let is_withheld = how.release && !converted.problems.is_empty();
    let printed = if is_withheld { Ok(()) } else { write!(io::stdout(), "{}", converted.output) };
    for note in converted.notes.iter().filter(|_| !is_withheld) {
        report(&format!("note: {note}"));
    }
    for problem in &converted.problems {
        report(&format!("error: {problem}"));
    }
    if printed.is_ok() && converted.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn read<'a>(how: &Convert, namespace: Option<&'a str>) -> Result<Input<'a>, String> {
    let patch = how.choices.patch()?;
    let manifests =
        input::read_any(&how.filename, how.recursive, namespace).map_err(|error| error_chain(&error))?;
    Ok(Input { manifests, patch, namespace })
}

fn convert_input(how: &Convert, input: &Input<'_>) -> Result<Converted, String> {
    let mut objects = Vec::from_iter(input.manifests.iter().flat_map(|it| &it.objects).cloned());
    objects.iter_mut().for_each(|object| yaml::drop_nulls(&mut object.value));
    let source = objects.remove(workload::find(&objects, how.workload.as_deref())?);
    let namespaces = source.namespace.as_deref().zip(input.namespace);
    if let Some((own, given)) = namespaces.filter(|(own, given)| own != given) {
        return Err(format!(
            "the workload is in the namespace {own}, but --namespace is {given}: leave out the flag, or change the input"
        ));
    }
    if workload::is_singleton(&source, &objects, how.singleton)? {
        return convert_singleton(how, input, source, &objects);
    }
    if let Some(flag) = how.flag_for_singleton() {
        return Err(format!("{flag} is only for a singleton: pass --singleton, or leave it out"));
    }
    objects.retain(|other| other.shares_namespace(&source));
    let mut draft = workload::draft(&source, false)?;
    yaml::merge(&mut draft.spec, &input.patch);
    neighbors::check(&mut draft, &source, &objects);
    let cluster = draft.named(source.name().unwrap_or_default(), &source, &objects);
    Ok(draft.finish(yaml::write(&cluster), false))
}

/// A workload as a singleton.
struct Singleton {
    draft: Draft,
    cluster: Value,
    /// The Service that becomes the leader Service.
    service: Option<Object>,
    /// The other objects of the workload's namespace.
    objects: Vec<Object>,
}

fn singleton(
    how: &Convert,
    patch: &Map<String, Value>,
    source: &mut Object,
    all: &[Object],
) -> Result<Singleton, String> {
    let mut objects = Vec::from_iter(all.iter().filter(|other| other.shares_namespace(source)).cloned());
    volumes::make_scratch(&mut source.value, &how.choices.scratch)?;
    let hostname = identity::keep(source, how.choices.hostname.as_deref(), &objects)?;
    let mut draft = workload::draft(source, true)?;
    singleton::add(&mut draft, how, source, &objects)?;
    yaml::merge(&mut draft.spec, &Map::from_iter([("singleton".to_owned(), json!({"hostname": hostname}))]));
    let service = services::take(&mut draft, how, source, &mut objects)?;
    if how.release && service.is_some() {
        release::keep_leader_service(&mut draft);
    }
    yaml::merge(&mut draft.spec, patch);
    singleton::check_runtime(&mut draft);
    mesh::check(&mut draft, source, all);
    pod_clients::redirect_annotation(&mut draft);
    neighbors::check(&mut draft, source, &objects);
    let name = draft.choose_name(how, source, &objects);
    let cluster = draft.named(&name, source, &objects);
    Ok(Singleton { draft, cluster, service, objects })
}

fn convert_singleton(
    how: &Convert,
    input: &Input<'_>,
    mut source: Object,
    all: &[Object],
) -> Result<Converted, String> {
    let Singleton { mut draft, cluster, service, objects } = singleton(how, &input.patch, &mut source, all)?;
    let name = text(&cluster, "/metadata/name").to_owned();
    let mut replacements = services::lead_to_leader(&mut draft, &name, &source, &objects);
    let monitors = pod_clients::redirect_monitors(&mut draft, &source, &objects);
    if !how.release {
        draft.notes.insert(0, neighbors::next_steps(&source, service.as_ref()));
        let mut output = yaml::write(&cluster);
        for Replacement { old, new } in replacements.iter().chain(&monitors) {
            draft.notes.push(format!(
                "the result also has the {}, which must lead to the program: replace yours",
                title(old)
            ));
            output.extend(new.iter().map(|it| format!("---\n{}", yaml::write(&workload::manifest(it)))));
        }
        return Ok(draft.finish(output, false));
    }
    replacements.extend(service.map(|old| Replacement { old, new: Vec::new() }));
    let mut new = vec![cluster];
    if draft.files_volume().is_some() && !how.no_rollback_guard {
        new.extend(release::guard(&name, &source, &replacements)?);
    }
    replacements.push(Replacement { old: source, new });
    replacements.extend(monitors);
    draft.problems.extend(release::kept_by_helm(&replacements));
    Ok(draft.finish(release::write(input, &replacements)?, true))
}

impl Choices {
    /// The contents of `--spec-file`.
    fn patch(&self) -> Result<Map<String, Value>, String> {
        let Some(path) = &self.spec_file else { return Ok(Map::new()) };
        let manifests =
            input::read_any(std::slice::from_ref(path), false, None).map_err(|error| error_chain(&error))?;
        let mut objects = manifests.into_iter().flat_map(|manifest| manifest.objects);
        match (objects.next().map(|object| object.value), objects.next()) {
            (Some(Value::Object(fields)), None) => Ok(fields),
            _ => {
                Err(format!("--spec-file {}: write one YAML mapping, such as `backup: ...`", path.display()))
            }
        }
    }
}

impl Convert {
    /// The first argument that needs a singleton.
    fn flag_for_singleton(&self) -> Option<&'static str> {
        let given = [
            ("--release", self.release),
            ("--name", self.choices.name.is_some()),
            ("--container", self.choices.container.is_some()),
            ("--files", self.choices.files.is_some()),
            ("--start-empty", self.start_empty),
            ("--size", self.choices.size.is_some()),
            ("--storage-class", self.choices.storage_class.is_some()),
            ("--scratch", !self.choices.scratch.is_empty()),
            ("--hostname", self.choices.hostname.is_some()),
            ("--accept-service", !self.choices.accept_service.is_empty()),
            ("a command", !self.choices.command.is_empty()),
        ];
        given.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }
}

impl Draft {
    fn files_volume(&self) -> Option<&str> {
        self.spec.get("singleton")?.pointer("/files/volume")?.as_str()
    }

    /// How clients reach the program; none unless files are stored.
    fn routes(&self) -> Vec<Route> {
        RaftClusterSpec::deserialize(json!(self.spec)).as_ref().map(routes).unwrap_or_default()
    }

    /// The routes whose clients must use the gate, because the cluster closes the program's own port.
    fn closed_routes(&self) -> Vec<Route> {
        let Ok(spec) = RaftClusterSpec::deserialize(json!(self.spec)) else { return Vec::new() };
        routes(&spec).into_iter().filter(|route| route.gate.is_some() && !route.is_held(&spec)).collect()
    }

    /// Some of the cluster's own objects have its name, such as its StatefulSet. The application's may have that name too.
    fn choose_name(&mut self, how: &Convert, source: &Object, others: &[Object]) -> String {
        let own = source.name().unwrap_or_default().to_owned();
        let suffixed = format!("{own}-ha");
        if let Some(name) = &how.choices.name {
            return name.clone();
        }
        // In a release the name must not depend on the other objects. If an upgrade changed it, an empty cluster would replace this one.
        if how.release {
            return suffixed;
        }
        let [with_own, with_suffix] = [&own, &suffixed].map(|name| self.check(name, source, others).1.errors);
        if with_suffix.len() >= with_own.len() {
            return own;
        }
        let conflict = with_own.iter().find(|problem| !with_suffix.contains(problem));
        let conflict = conflict.and_then(|problem| problem.split(" has ").next()).unwrap_or_default();
        self.notes.insert(
            0,
            format!("the RaftCluster is named {suffixed}, because {conflict} has a name that it would need"),
        );
        suffixed
    }

    /// The RaftCluster under this name. What `kubectl outrigger check` would say about it is added to the draft.
    fn named(&mut self, name: &str, source: &Object, others: &[Object]) -> Value {
        let (cluster, builtin::Findings { errors, warnings }) = self.check(name, source, others);
        self.problems.extend(errors);
        self.notes.extend(warnings);
        cluster
    }

    fn check(&self, name: &str, source: &Object, others: &[Object]) -> (Value, builtin::Findings) {
        let mut metadata = self.metadata.clone();
        metadata.insert("name".to_owned(), json!(name));
        let value = json!({"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": self.spec});
        let cluster = Object { source: source.source.clone(), value, namespace: source.namespace.clone() };
        let mut found = builtin::check(&cluster.value);
        if found.errors.is_empty() {
            found.errors = problems(&cluster, others);
        }
        // A singleton is created while the old StatefulSet still has the files to import.
        if self.spec.contains_key("singleton")
            && source.kind() == Some("StatefulSet")
            && source.name() == Some(name)
        {
            found.errors.push(format!(
                "the StatefulSet {name} has the RaftCluster's name: choose another with --name"
            ));
        }
        (cluster.value, found)
    }

    fn finish(self, output: String, is_release: bool) -> Converted {
        let Self { mut notes, tasks, mut problems, .. } = self;
        if is_release {
            problems.extend(tasks)
        } else {
            notes.extend(tasks)
        }
        Converted { output, notes, problems }
    }
}

/// The items of the list at a JSON pointer; none if there is no list.
pub(super) fn items<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn items_mut<'a>(value: &'a mut Value, pointer: &str) -> std::slice::IterMut<'a, Value> {
    value.pointer_mut(pointer).and_then(Value::as_array_mut).map(|items| items.iter_mut()).unwrap_or_default()
}

pub(super) fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// An object's kind and name, for messages.
pub(super) fn title(object: &Object) -> String {
    format!("{} {}", object.kind().unwrap_or_default(), object.name().unwrap_or_default())
}

//! `kubectl outrigger convert`: prints a RaftCluster for a Deployment or a StatefulSet. It reads only its input.
//!
//! What it cannot keep, and what is left to do, goes to standard error as *notes*. Where it would have to guess, it asks for a flag.

mod neighbors;
mod singleton;
#[cfg(test)]
mod tests;
mod workload;
mod yaml;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use outrigger_resources::crd::{API_VERSION, KIND};
use outrigger_resources::output;
use outrigger_text::{error_chain, printable};
use serde_json::{Map, Value, json};

use super::check::input::{self, Object};
use super::check::{builtin, problems};

const HELP: &str = "\
A workload with one replica becomes a singleton: two pods and an arbiter, of which one runs the program. Its persistent volume becomes the \
singleton's files, and its Service the leader Service. A StatefulSet with more replicas keeps its pods' names and PVCs.

Examples:
  kubectl get deployment,service -l app=notes -o yaml | kubectl outrigger convert -f - >notes.yaml
  helm template notes ./chart | kubectl outrigger convert -f - --start-empty -- /app/server >notes.yaml

It exits with 1 if the result would be refused, or would drop a restriction of access. The result is printed all the same, so that you can edit it.";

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
    /// The Deployment or StatefulSet, if the input has several.
    #[arg(long, value_name = "NAME")]
    workload: Option<String>,
    /// Whether the program runs in one pod at a time [default: if the workload has one replica].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    singleton: Option<bool>,
    /// The singleton's container, if there are several.
    #[arg(long, value_name = "NAME")]
    container: Option<String>,
    /// The volume with the singleton's files [default: its only persistent one].
    #[arg(long, value_name = "VOLUME")]
    files: Option<String>,
    /// Store no files, and leave the volumes as they are.
    #[arg(long, conflicts_with_all = ["files", "start_empty"])]
    no_files: bool,
    /// Start the program without files, instead of waiting for an import of the old ones.
    #[arg(long)]
    start_empty: bool,
    /// The image's ENTRYPOINT, followed by its CMD unless the container has `args`. Needed if the container has no `command`.
    #[arg(last = true)]
    command: Vec<String>,
}

/// A RaftCluster in the making.
#[derive(Debug, Default)]
struct Draft {
    metadata: Map<String, Value>,
    spec: Map<String, Value>,
    notes: Vec<String>,
    /// What the result would change for the worse unless it is edited.
    problems: Vec<String>,
}

#[derive(Debug)]
struct Converted {
    cluster: Value,
    notes: Vec<String>,
    /// Why it would be refused.
    problems: Vec<String>,
}

/// `namespace` is that of objects that name none.
pub(super) fn convert(how: &Convert, namespace: Option<&str>) -> ExitCode {
    let report =
        |text: &str| output::line(&mut io::stderr(), &format!("kubectl outrigger: {}", printable(text))).ok();
    let objects =
        input::read_any(&how.filename, how.recursive, namespace).map_err(|error| error_chain(&error));
    let Ok(converted) =
        objects.and_then(|objects| convert_objects(how, objects, namespace)).inspect_err(|error| {
            report(error);
        })
    else {
        return ExitCode::FAILURE;
    };
    let printed = output::line(&mut io::stdout(), yaml::write(&converted.cluster).trim_end());
    for note in &converted.notes {
        report(&format!("note: {note}"));
    }
    for problem in &converted.problems {
        report(&format!("the result needs an edit: {problem}"));
    }
    if printed.is_ok() && converted.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn convert_objects(
    how: &Convert,
    mut objects: Vec<Object>,
    namespace: Option<&str>,
) -> Result<Converted, String> {
    objects.iter_mut().for_each(|object| yaml::drop_nulls(&mut object.value));
    let source = objects.remove(workload::find(&objects, how.workload.as_deref())?);
    if let Some((own, given)) = source.namespace.as_deref().zip(namespace).filter(|(own, given)| own != given)
    {
        return Err(format!(
            "the workload is in the namespace {own}, but --namespace is {given}: leave out the flag, or change the input"
        ));
    }
    objects.retain(|other| other.shares_namespace(&source));
    let is_singleton = workload::is_singleton(&source, &objects, how.singleton)?;
    let mut draft = workload::draft(&source, is_singleton)?;
    if is_singleton {
        singleton::add(&mut draft, how, &source)?;
        neighbors::take_service(&mut draft, &source, &mut objects);
    } else if how.container.is_some() || how.files.is_some() || how.start_empty || !how.command.is_empty() {
        return Err("--container, --files, --start-empty and a command are only for a singleton: pass --singleton, or leave them out".to_owned());
    }
    neighbors::note_affected(&mut draft, &source, &objects);
    neighbors::note_claims(&mut draft, &source, &objects);
    let name = source.name().unwrap_or_default();
    let mut converted = draft.named(name, &source, &objects);
    // Some of the cluster's own objects have its name, such as its StatefulSet. The application's may have that name too.
    if is_singleton && !converted.problems.is_empty() {
        let other = draft.named(&format!("{name}-ha"), &source, &objects);
        if other.problems.len() < converted.problems.len() {
            let conflict = converted.problems.iter().find(|problem| !other.problems.contains(problem));
            let conflict =
                conflict.and_then(|problem| problem.split(" has ").next()).unwrap_or_default().to_owned();
            converted = other;
            converted.notes.insert(
                0,
                format!(
                    "the RaftCluster is named {name}-ha, because {conflict} has a name that it would need"
                ),
            );
        }
    }
    Ok(converted)
}

impl Draft {
    /// The result under this name, checked as `kubectl outrigger check` would.
    fn named(&self, name: &str, source: &Object, others: &[Object]) -> Converted {
        let mut metadata = self.metadata.clone();
        metadata.insert("name".to_owned(), json!(name));
        let value = json!({"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": self.spec});
        let cluster = Object { source: source.source.clone(), value, namespace: source.namespace.clone() };
        let builtin::Findings { errors, warnings } = builtin::check(&cluster.value);
        let mut found = if errors.is_empty() { problems(&cluster, others) } else { errors };
        found.extend_from_slice(&self.problems);
        // A singleton is created while the old StatefulSet still has the files to import.
        if self.spec.contains_key("singleton")
            && source.kind() == Some("StatefulSet")
            && source.name() == Some(name)
        {
            found.push(format!(
                "the StatefulSet {name} has the RaftCluster's name: choose another metadata.name"
            ));
        }
        Converted { cluster: cluster.value, notes: [self.notes.clone(), warnings].concat(), problems: found }
    }
}

/// The items of the list at a JSON pointer; none if there is no list.
fn items<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

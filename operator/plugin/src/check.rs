//! `kubectl outrigger check`: validates manifests as the API server and the operator would, without either of them.

pub(super) mod builtin;
pub(super) mod input;
mod neighbors;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use outrigger_resources::cluster::validate::validate;
use outrigger_resources::crd::{KIND, schema};
use outrigger_resources::output;
use outrigger_text::{error_chain, printable};
use serde_json::Value;

use self::input::Object;

/// The help after the flags.
const SCOPE: &str = "\
It checks the CRD's schema and rules, the types in spec.template, and everything that the operator reports as SpecInvalid. An unknown \
field in spec.template or metadata gives a warning. Other objects in the input are compared \
with the RaftCluster: its headless Service must suit the members, and none may have the name of a generated object.

It cannot check what needs a cluster: the API server's validation of the values in spec.template and spec.access.from, admission policies, quotas, \
and changes to an existing RaftCluster. `kubectl apply --dry-run=server` checks the last; the operator reports the others as ObjectRefused.";

/// Printed after a success, so that it is not taken for more than it is.
const NOT_CHECKED: &str =
    "Not checked: the values in spec.template, admission policies and quotas. See --help.";

/// `kubectl outrigger check`.
#[derive(clap::Args, Debug)]
#[command(after_help = SCOPE)]
pub(super) struct Check {
    /// A YAML or JSON file, a directory of them, or - for standard input. Repeatable.
    #[arg(short = 'f', long, value_name = "FILE", required = true, value_delimiter = ',')]
    filename: Vec<PathBuf>,
    /// Also read the subdirectories.
    #[arg(short = 'R', long)]
    recursive: bool,
}

/// Prints the result for each RaftCluster. `namespace` is that of objects that name none.
/// `warn` finds a further warning about one.
pub(super) fn check(how: &Check, namespace: Option<&str>, warn: fn(&Value) -> Option<String>) -> ExitCode {
    // A closed pipe must not change the exit code.
    let print = |text: &str| output::line(&mut io::stdout(), &printable(text)).ok();
    let report =
        |text: &str| output::line(&mut io::stderr(), &format!("kubectl outrigger: {}", printable(text))).ok();
    let fail = |text: &str| {
        report(text);
        ExitCode::FAILURE
    };
    let objects = match input::read(&how.filename, how.recursive, namespace) {
        Ok(objects) => objects,
        Err(error) => return fail(&error_chain(&error)),
    };
    let mut code = ExitCode::SUCCESS;
    for (index, object) in objects.iter().enumerate().filter(|(_, object)| object.is_cluster()) {
        let subject = format!("{}: {KIND} {}", object.source, object.name().unwrap_or("without a name"));
        let builtin::Findings { errors, warnings } = builtin::check(&object.value);
        for warning in warnings.into_iter().chain(warn(&object.value)) {
            report(&format!("{subject}: warning: {warning}"));
        }
        let mut problems = if errors.is_empty() { problems(object, &objects) } else { errors };
        if let Some(first) =
            objects.iter().take(index).find(|other| other.is_cluster() && other.is_named_like(object))
        {
            problems
                .push(format!("metadata.name: it is also defined in {}; rename or remove one", first.source));
        }
        if problems.is_empty() {
            print(&format!("{subject} is valid"));
        }
        for problem in problems {
            code = fail(&format!("{subject}: {problem}"));
        }
    }
    if code == ExitCode::SUCCESS {
        print(NOT_CHECKED);
    }
    code
}

/// The errors of the first stage that finds any. Each stage needs a value that has passed those before it.
pub(super) fn problems(object: &Object, all: &[Object]) -> Vec<String> {
    let cluster = match schema::check(&object.value, None) {
        Ok(cluster) => cluster,
        Err(violations) => return violations.iter().map(ToString::to_string).collect(),
    };
    // kubectl reads an unquoted `yes` or `on` as true, and this parser as a string, which the operator's validation would let pass.
    if let Some(Value::String(text)) = cluster.spec.template.pointer("/spec/hostNetwork") {
        return vec![format!("spec.template.spec.hostNetwork: write false, or remove it (found {text:?})")];
    }
    match validate(&cluster) {
        Ok(wanted) => {
            let others = all.iter().filter(|other| other.shares_namespace(object));
            let mut problems = neighbors::problems(&cluster.spec, &wanted, &others.collect::<Vec<_>>());
            problems.extend(wanted.error_if_new().map(|error| error.to_string()));
            problems
        }
        Err(errors) => errors.iter().map(ToString::to_string).collect(),
    }
}

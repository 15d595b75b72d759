//! The commands for a singleton's files, and their way to the cluster. `outrigger-replicator` does the work.

mod archive;
mod export;
mod import;
mod members;
mod pax;
mod source;
mod unpack;

use std::sync::Arc;

use outrigger_files::Head;
use outrigger_replicator::{FilesError, Options, Store};
use outrigger_settings::files::Ignore;

pub(crate) use self::export::Export;
use self::members::Members;
use crate::args::elect::ElectArgs;
use crate::args::files::{ElectionArg, FilesVerb};
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::output::Output;

/// What all runs of a wrapper share.
pub(crate) type Files = outrigger_replicator::Files<Members>;

/// Checks what it can before the election, so that a standby does not find a mistake only at the failover.
pub(crate) fn of_candidate(args: &ElectArgs, endpoints: &Endpoints) -> Result<Option<Arc<Files>>, CliError> {
    let Some(root) = &args.stored.files else { return Ok(None) };
    let options = Options {
        election: args.name.clone(),
        root: root.clone(),
        ignore: ignore(&args.stored.ignore)?,
        // The operator has made sure that a pod's directory is an emptyDir.
        is_disposable: args.socket.is_some(),
        routes: args.stored.gate.clone(),
        is_gate_only: args.stored.gate_only,
        waits_for_import: args.stored.wait_for_import,
        owner: args.stored.files_owner.clone(),
        program_version: args.stored.program_version.clone(),
        log: crate::wrapper_log::log,
    };
    Files::new(options, Members::new(endpoints)).map(Some).map_err(failed)
}

pub(crate) async fn run(endpoints: &Endpoints, verb: FilesVerb, output: &mut Output) -> Result<(), CliError> {
    let command = async {
        match verb {
            FilesVerb::Status(of) => export::status(endpoints, &of.election, output).await,
            FilesVerb::Export { to, rev } => export::export(endpoints, &to, rev).await,
            FilesVerb::Import(args) => import::import(endpoints, &args, output).await,
            FilesVerb::Accept(of) => accept(endpoints, of, output).await,
        }
    };
    // Dropping the command removes its temporary files.
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c() => Err(CliError::Incomplete("interrupted: run the command again".to_owned())),
        done = command => done,
    }
}

async fn accept(endpoints: &Endpoints, of: ElectionArg, output: &mut Output) -> Result<(), CliError> {
    let outside = "this command belongs to no RaftCluster that waits for it: run it with `kubectl exec POD -c outrigger-sidecar`";
    let mut store = Store::new(Members::new(endpoints), &of.election);
    store.owner = Some(of.files_owner.ok_or_else(|| CliError::Usage(outside.to_owned()))?);
    let Head { count, bytes, .. } = store.accept().await.map_err(failed)?;
    Ok(output.line(&format!("accepted {count} entries, {bytes} bytes"))?)
}

fn ignore(patterns: &[String]) -> Result<Ignore, CliError> {
    Ignore::new(patterns).map_err(|problem| CliError::Usage(format!("--ignore {problem}")))
}

/// A failed request is reported as any other command's.
fn failed(error: impl Into<FilesError>) -> CliError {
    let error = error.into();
    let FilesError::Cluster(failure) = error else { return CliError::Files(error) };
    failure
        .error
        .downcast()
        .map_or_else(|other| CliError::Incomplete(other.to_string()), |own| CliError::Connect(*own))
}

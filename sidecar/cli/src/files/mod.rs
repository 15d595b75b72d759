//! The commands for a singleton's files, and their way to the cluster. `outrigger-replicator` does the work.

mod archive;
mod export;
mod import;
mod pax;
mod source;
mod unpack;

use outrigger_files::Head;
use outrigger_replicator::{FilesError, Store};
use outrigger_settings::files::Ignore;
use outrigger_transfer::Members;

pub(crate) use self::export::Export;
use crate::args::files::{ElectionArg, FilesVerb};
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::output::Output;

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

pub(crate) fn ignore(patterns: &[String]) -> Result<Ignore, CliError> {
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

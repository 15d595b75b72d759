//! A singleton's files (docs/internals/adr/0029-singleton-files.md).
//!
//! For `outrigger elect`, `session` starts the two threads of a run: `replicate` stores the changes, and `gate` holds each response until
//! it has done so. `import` and `export` move files in and out. All reach the cluster through `store`.

mod archive;
mod download;
mod export;
mod gate;
mod import;
mod replicate;
mod session;
mod status;
mod store;

use std::time::{SystemTime, UNIX_EPOCH};

use outrigger_files::{LoadError, Superseded};
use outrigger_files_io::{CaptureError, DirectoryError};

pub(crate) use self::export::Export;
pub(crate) use self::session::{Files, Session, Stage};
pub(crate) use self::status::Status;
use crate::args::files::FilesVerb;
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::output::Output;

/// Why files cannot be stored or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FilesError {
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Capture(#[from] CaptureError),
    #[error(transparent)]
    Superseded(#[from] Superseded),
    #[error(
        "no files are stored for the election {0:?}: check --election, which is the name that was given to `outrigger elect`"
    )]
    NothingStored(String),
    #[error("the gate cannot listen on port {port} ({error}): choose another port for --gate")]
    Listen { port: u16, error: std::io::Error },
}

fn failed(error: impl Into<FilesError>) -> CliError {
    CliError::Files(error.into())
}

pub(crate) async fn run(endpoints: &Endpoints, verb: FilesVerb, output: &mut Output) -> Result<(), CliError> {
    let command = async {
        match verb {
            FilesVerb::Status(of) => export::status(endpoints, &of.election, output).await,
            FilesVerb::Export { to, rev } => export::export(endpoints, &to, rev).await,
            FilesVerb::Import(args) => import::import(endpoints, &args, output).await,
        }
    };
    // Dropping the command removes its temporary files.
    tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c() => Err(CliError::Incomplete("interrupted: run the command again".to_owned())),
        done = command => done,
    }
}

/// Seconds since 1970.
fn unix_time() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed()
}

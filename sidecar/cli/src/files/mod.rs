//! A singleton's files (docs/internals/adr/0029-singleton-files.md).
//!
//! For `outrigger elect`, `session` starts the two threads of a run: `replicate` stores the changes, and `gate` holds each response until
//! it has done so. `import` and `export` move files in and out. All reach the cluster through `store`.

mod archive;
mod download;
mod export;
mod gate;
mod import;
mod release;
mod replicate;
mod session;
mod status;
mod store;

use std::time::{SystemTime, UNIX_EPOCH};

use outrigger_files::Keys;
use outrigger_files_io::Directory;

pub(crate) use self::export::Export;
pub(crate) use self::session::{Session, Stage};
pub(crate) use self::status::Status;
use crate::args::files::{FilesVerb, StoredArgs};
use crate::connect::Endpoints;
use crate::error::{CliError, FilesError};
use crate::output::Output;

/// What all runs of a wrapper share.
#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) status: Status,
    args: StoredArgs,
    directory: Directory,
    endpoints: Endpoints,
    election: String,
    keys: Keys,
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

//! `outrigger adopt-hook`: what `kubectl outrigger adopt` runs in pods. Standard output is a connection, so results go to standard error.

use std::io::{self, Write as _};
use std::process::ExitCode;

use outrigger_settings::files::{PRINT_COMMAND_VARIABLE, Pass, STOP_POD};
use outrigger_transfer::{self as transfer, TransferError};

use crate::args::adopt::{AdoptArgs, AdoptVerb};
use crate::error::CliError;
use crate::files::ignore;
use crate::output::note;

/// Prints this process's command line as JSON, if it stands in for an image's entrypoint.
#[must_use]
pub fn print_command_if_asked() -> Option<ExitCode> {
    std::env::var_os(PRINT_COMMAND_VARIABLE)?;
    let words: Option<Vec<String>> = std::env::args_os().map(|word| word.into_string().ok()).collect();
    Some(
        writeln!(io::stdout(), "{}", serde_json::json!(words))
            .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS),
    )
}

pub(crate) fn hook(verb: AdoptVerb) -> Result<(), CliError> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().map_err(CliError::Runtime)?;
    let done = runtime.block_on(execute(verb));
    // A thread still waits for standard input.
    runtime.shutdown_background();
    done
}

async fn execute(verb: AdoptVerb) -> Result<(), CliError> {
    fn adoption(args: &AdoptArgs) -> Result<transfer::Adoption<'_>, CliError> {
        Ok(transfer::adoption(&args.root, ignore(&args.ignore)?, &args.scratch, &args.owner)?)
    }
    let pass: Pass = match verb {
        AdoptVerb::Connect => return Ok(transfer::connect().await.map_err(TransferError::Tunnel)?),
        AdoptVerb::Copy { of, last } => adoption(&of)?.copy(last).await,
        AdoptVerb::GiveBack(of) => {
            adoption(&of)?.give_back(|pod| drop(writeln!(io::stderr(), "{STOP_POD}{pod}")), note).await
        }
    }
    .map_err(TransferError::Files)?;
    writeln!(io::stderr(), "{}", serde_json::json!(pass)).map_err(CliError::Output)
}

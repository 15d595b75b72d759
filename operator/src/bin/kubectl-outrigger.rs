//! `kubectl outrigger`: kubectl runs a `kubectl-outrigger` that it finds on the PATH.

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _};
use outrigger_nss as _;
use outrigger_plugin::{Args, execute};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let matches = Args::command().version(outrigger_version::version!()).get_matches();
    execute(Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())).await
}

//! The `outrigger-operator` binary.

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _};
use outrigger_nss as _;
use outrigger_operator::args::Args;
use outrigger_operator::commands::execute;

/// Unoptimized, the reconcile of a recovery needs more than the default of 2 MiB. Unused pages cost no memory.
const STACK_BYTES: usize = 8 << 20;

fn main() -> std::io::Result<ExitCode> {
    let matches = Args::command().version(outrigger_version::version!()).get_matches();
    let args = Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().thread_stack_size(STACK_BYTES).build()?;
    Ok(runtime.block_on(execute(args)))
}

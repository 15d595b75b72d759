//! The `outrigger` binary.

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _};
use outrigger_cli::Cli;
use outrigger_nss as _;

/// Each put allocates and frees a row and a few tree nodes: with the C library's allocator this took a third of a member's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Transparent huge pages would triple the memory of an idle member. If a sandbox denies the call, only memory is lost.
    #[cfg(target_os = "linux")]
    rustix::thread::disable_transparent_huge_pages(true).ok();
    let matches = Cli::command().version(outrigger_version::version!()).get_matches();
    outrigger_cli::main(Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()))
}

//! The `outrigger` binary.

use std::process::ExitCode;
use std::time::Duration;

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
    if let Some(code) = outrigger_cli::print_command_if_asked() {
        return code;
    }
    let matches = Cli::command().version(outrigger_version::version!()).get_matches();
    if matches.subcommand_name() == Some("run") {
        // Without the thread, only memory is lost.
        std::thread::Builder::new().name("allocator".to_owned()).spawn(return_freed_memory).ok();
    }
    outrigger_cli::main(Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()))
}

/// Makes an idle member return the memory that its start or its last load has freed.
///
/// mimalloc returns memory to the kernel once it has been free for a second, but looks for such memory only when more becomes free.
/// Its function for that is `unsafe`, so this frees a large block. The block is never written, and so takes no memory itself.
fn return_freed_memory() {
    const LARGE_BLOCK_BYTES: usize = 4 << 20;
    loop {
        std::thread::sleep(Duration::from_secs(2));
        drop(std::hint::black_box(Vec::<u8>::with_capacity(LARGE_BLOCK_BYTES)));
    }
}

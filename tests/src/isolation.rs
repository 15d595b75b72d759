//! Keeps a test tool that is started directly away from the caller's clusters and credentials. The rules are in `tests/isolate.sh`.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context, Result};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/isolate.sh");

/// Whether this process descends from `tests/isolate.sh`.
#[must_use]
pub fn is_active() -> bool {
    env::var_os("OUTRIGGER_TEST_ISOLATED").is_some()
}

/// Restarts this program through `tests/isolate.sh`, unless it is isolated already. Call it before any other work.
///
/// # Errors
/// When bash cannot be started.
pub fn enter() -> Result<()> {
    if is_active() {
        return Ok(());
    }
    let program = env::current_exe().context("asking where this executable is")?;
    let error = Command::new("bash").arg(SCRIPT).arg(program).args(env::args_os().skip(1)).exec();
    Err(error).with_context(|| format!("running {SCRIPT}"))
}

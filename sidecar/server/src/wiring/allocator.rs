//! Makes a member with a memory limit return freed memory to the kernel within milliseconds.
//!
//! By default, mimalloc keeps freed memory for a second. That memory counts toward the limit, and on a fast machine a WAL replay or a
//! burst of writes frees enough in one second to have the member OOM-killed.
//!
//! The function that sets this delay is `unsafe`. An environment variable sets it too, but mimalloc reads that before `main`. The member
//! therefore executes itself again with the variable, before it opens its data directory or a port.

use std::convert::Infallible;
use std::env;
use std::ffi::{CString, OsString};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use outrigger_settings::flags::CONFIG_VARIABLE;

use crate::config::RunArgs;

/// The name that `--log-level` directives use for this module.
const LOG_TARGET: &str = "outrigger_sidecar::cli::allocator";
/// How many milliseconds mimalloc keeps freed memory.
const DELAY_VARIABLE: &str = "MIMALLOC_PURGE_DELAY";
/// With no delay at all, each batch of requests would fault its buffers in again.
const DELAY: &str = "10";

/// Replaces this process, unless the delay is set already. If that fails, the member runs with the default delay.
pub fn return_memory_soon(args: &RunArgs) {
    if env::var_os(DELAY_VARIABLE).is_none() {
        let Err(error) = execute_with_delay(args);
        tracing::warn!(
            target: LOG_TARGET,
            error = format!("{error:#}"),
            "freed memory counts toward the memory limit for a second, so this member may be OOM-killed under load; set {DELAY_VARIABLE}={DELAY}"
        );
    }
}

fn execute_with_delay(args: &RunArgs) -> Result<Infallible> {
    if let Some(path) = args.file.clone().or_else(|| env::var(CONFIG_VARIABLE).ok()) {
        // A pipe would be empty the second time, and the member would start without its settings.
        ensure!(Path::new(&path).is_file(), "the configuration {path} is not a regular file");
    }
    let program = c_string(env::current_exe().context("cannot find the executable")?.into())?;
    let arguments = env::args_os().map(c_string).collect::<Result<Vec<_>>>()?;
    let environment = env::vars_os()
        .chain([(DELAY_VARIABLE.into(), DELAY.into())])
        .map(|(name, value)| c_string(OsString::from_iter([name, "=".into(), value])))
        .collect::<Result<Vec<_>>>()?;
    // `Command::exec` would pass an executable that the kernel cannot run, as under qemu-user, to a shell.
    nix::unistd::execve(&program, &arguments, &environment)
        .with_context(|| format!("cannot execute {program:?}"))
}

fn c_string(text: OsString) -> Result<CString> {
    Ok(CString::new(text.into_vec())?)
}

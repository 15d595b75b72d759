//! `outrigger elect-hook`: the short-lived helpers of `outrigger elect`.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal};

use super::state::Response;
use super::{check, control, processes};
use crate::args::elect::{HookVerb, Request};

pub(crate) fn hook(verb: HookVerb) -> Result<()> {
    match verb {
        HookVerb::Install { socket, to } => {
            // In a new pod, nothing listens yet.
            drop(control::ask(&socket, Request::Release, 0));
            install(&to).with_context(|| format!("cannot write {to:?}"))
        }
        HookVerb::Ask { socket, request, delay, command } => match control::ask(&socket, request, delay) {
            // The sidecar drains whatever the application's container does.
            _ if request == Request::Hold => exec(&command),
            Ok(Response::Run) => exec(&command),
            Ok(Response::Skip) => Ok(()),
            Ok(Response::Fail(reason)) => bail!(reason),
            Err(error) => Err(error.context("outrigger elect does not respond")),
        },
        HookVerb::Check(args) => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime
                .block_on(check::check(&args))
                .with_context(|| format!("the probe of port {} failed", args.port))
        }
        HookVerb::Exec { parent, command } => {
            rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
            ensure!(Pid::as_raw(rustix::process::getppid()) == parent, "outrigger elect has died");
            exec(&command)
        }
        HookVerb::Watchdog { group } => {
            // To `kill`, group 1 means every process.
            processes::watchdog(
                (group > 1).then(|| Pid::from_raw(group)).flatten().context("invalid process group")?,
            );
            Ok(())
        }
    }
}

/// Replaces this process, unless the command is empty.
fn exec(command: &[OsString]) -> Result<()> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    // `main` has disabled them, and the program would inherit that.
    rustix::thread::disable_transparent_huge_pages(false).unwrap_or_default();
    Err(Command::new(program).args(arguments).exec()).with_context(|| format!("cannot run {program:?}"))
}

/// A pod keeps its first copy, so that its probes match the running process.
fn install(to: &Path) -> io::Result<()> {
    if to.exists() {
        return Ok(());
    }
    let partial = to.with_extension("partial");
    fs::remove_file(&partial).unwrap_or_default();
    // The application can write to the volume, so a link there must not be followed.
    let mut copy = File::create_new(&partial)?;
    io::copy(&mut File::open("/proc/self/exe")?, &mut copy)?;
    copy.set_permissions(Permissions::from_mode(0o555))?;
    // An emptyDir outlives a crash of its node.
    copy.sync_all()?;
    fs::rename(partial, to)
}

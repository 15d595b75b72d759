//! `outrigger elect-hook`: the short-lived helpers of `outrigger elect`.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use outrigger_settings::files::PROBE_VARIABLE;
use rustix::process::{Pid, Signal};

use super::state::Response;
use super::{DRAIN_TICK, TICK, check, control, cpu, guest, log, seconds, watchdog};
use crate::error::{Result, WrapperError};
use crate::options::{Hook, Request, TIMEOUT_VARIABLE};

/// Runs a helper. Most replace this process or end it.
///
/// # Errors
/// If the helper fails, or the probe that it stands for.
pub fn hook(verb: Hook) -> Result<()> {
    match verb {
        Hook::Install { socket, to } => {
            // In a new pod, nothing listens yet.
            drop(control::ask(&socket, Request::Release, 0));
            install(&to).map_err(|source| WrapperError::Install { path: to, source })
        }
        Hook::Ask { socket, request: Request::Hold, command, .. } => {
            while matches!(control::ask(&socket, Request::Hold, 0), Ok(Response::Wait)) {
                std::thread::sleep(TICK);
            }
            // The sidecar drains whatever the application's container does.
            exec(&command, None)
        }
        Hook::Ask { socket, request, delay, command } => loop {
            match control::ask(&socket, request, delay)
                .map_err(|error| WrapperError::NoResponse(Box::new(error)))?
            {
                Response::Run => return run_for(request, command),
                Response::Skip => return Ok(()),
                Response::Wait => std::thread::sleep(DRAIN_TICK),
                Response::Fail(reason) => return Err(WrapperError::FailedByWrapper(reason)),
            }
        },
        Hook::Guest { socket, init_container: Some(name), command } => {
            guest::take_turns(&socket, &name, &command)
        }
        Hook::Guest { socket, init_container: None, command } => {
            std::process::exit(guest::visit(&socket, &command)?.into())
        }
        Hook::Check(args) => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime
                .block_on(check::check(&args))
                .map_err(|error| WrapperError::Probe { port: args.port, source: Box::new(error) })
        }
        Hook::Sleep { duration } => {
            std::thread::sleep(seconds(duration));
            Ok(())
        }
        Hook::Exec { parent, scheduling, command } => {
            rustix::process::set_parent_process_death_signal(Some(Signal::KILL)).map_err(io::Error::from)?;
            if Pid::as_raw(rustix::process::getppid()) != parent {
                return Err(WrapperError::WrapperDied(None));
            }
            if let Err(error) = cpu::give_way(&scheduling) {
                log(&format!(
                    "cannot schedule the program behind this wrapper, so a CPU limit may need a longer TTL: {error}"
                ));
                log::flush();
            }
            scheduling.filter.as_deref().map(outrigger_seccomp::enter_filter).transpose()?;
            exec(&command, None)
        }
        Hook::Watchdog(args) => watchdog::run(&args),
    }
}

/// Becomes the command of a probe or of the preStop hook.
fn run_for(request: Request, command: Vec<OsString>) -> Result<()> {
    let container = super::container()?.unwrap_or_default();
    match request {
        Request::Live => exec(&command, container.liveness.map(|probe| probe.timeout)),
        Request::Ready => exec(&command, container.readiness.map(|probe| probe.timeout)),
        // A template may leave the hook's command to the description.
        Request::Stop if command.is_empty() => {
            exec(&Vec::from_iter(container.pre_stop.into_iter().map(OsString::from)), None)
        }
        Request::Stop | Request::Candidate | Request::Hold | Request::Release => exec(&command, None),
    }
}

/// Replaces this process, unless the command is empty. Only a probe has a `timeout`, which applies if it is a network probe.
fn exec(command: &[OsString], timeout: Option<u32>) -> Result<()> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    // `main` has disabled them, and the program would inherit that.
    rustix::thread::disable_transparent_huge_pages(false).unwrap_or_default();
    let of_probe =
        |timeout: u32| [(TIMEOUT_VARIABLE, timeout.to_string()), (PROBE_VARIABLE, "true".to_owned())];
    let source = Command::new(program).args(arguments).envs(timeout.into_iter().flat_map(of_probe)).exec();
    Err(WrapperError::Exec { program: program.clone(), source })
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

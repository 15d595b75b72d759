//! The helper that runs a [guest's](super::guests) command when the wrapper allows it, and only for as long as the wrapper does.

use std::ffi::OsString;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use outrigger_seccomp::Tracer;
use rustix::io::Errno;
use rustix::process::{Pid, Signal};

use super::guests::{YES, socket_beside};
use super::{DRAIN_TICK, TICK, log, preflight, processes};
use crate::error::{Result, WrapperError};
use crate::options::Scheduling;

/// Runs an init container's command before each run of the program. Returns only if it cannot.
pub(super) fn take_turns(hooks: &Path, container: &str, command: &[OsString]) -> Result<()> {
    preflight::check(command.first().ok_or(WrapperError::EmptyCommand)?)?;
    processes::adopt_orphans()?;
    // PID 1 has no default action. The changes of an interrupted turn are dropped, so there is nothing to finish.
    let always = Arc::new(AtomicBool::new(true));
    signal_hook::flag::register_conditional_shutdown(Signal::TERM.as_raw(), 0, always)?;
    let mut tracer = Tracer::new(None)?;
    loop {
        let Some(mut wrapper) = await_admission(hooks, container) else {
            std::thread::sleep(TICK);
            continue;
        };
        match run(&mut wrapper, &mut tracer, command)? {
            // A wrapper that has died meanwhile begins anew.
            Some(code) => drop(wrapper.write_all(&[code])),
            None => log("this pod no longer leads: the command was killed"),
        }
    }
}

/// Runs a command beside the program. Returns its exit code once its changes are stored.
pub(super) fn visit(hooks: &Path, command: &[OsString]) -> Result<u8> {
    processes::adopt_orphans()?;
    // The terminal sends these to the command too.
    for signal in [Signal::INT, Signal::QUIT] {
        signal_hook::flag::register(signal.as_raw(), Arc::default())?;
    }
    let mut wrapper = await_admission(hooks, "").ok_or(WrapperError::NotRunningHere)?;
    // Nothing follows this line before the exit code is sent, so the buffer takes nothing else.
    let handover = BufReader::new(&wrapper).lines().next().ok_or(WrapperError::NotRunningHere)??;
    let code = run(&mut wrapper, &mut Tracer::new(Some(&handover))?, command)?;
    wrapper.set_nonblocking(false)?;
    code.filter(|code| wrapper.write_all(&[*code]).is_ok() && agrees(&mut wrapper))
        .ok_or(WrapperError::NotStored)
}

fn await_admission(hooks: &Path, container: &str) -> Option<UnixStream> {
    let mut wrapper = UnixStream::connect(socket_beside(hooks)).ok()?;
    wrapper.write_all(format!("{container}\n").as_bytes()).ok()?;
    agrees(&mut wrapper).then_some(wrapper)
}

fn agrees(wrapper: &mut UnixStream) -> bool {
    let mut byte = [0];
    wrapper.read_exact(&mut byte).is_ok() && byte == [YES]
}

/// Returns when no process of the command is left: with the main one's exit code, or with `None` if the wrapper has hung up.
fn run(wrapper: &mut UnixStream, tracer: &mut Tracer, command: &[OsString]) -> Result<Option<u8>> {
    wrapper.set_nonblocking(true)?;
    let group = Pid::as_raw(processes::terminal_group());
    let scheduling = Scheduling { filter: tracer.filter(), ..Scheduling::default() };
    let main = processes::child(command, &scheduling).process_group(group).spawn()?;
    let (main, mut code, mut is_dismissed) = (Pid::from_child(&main), None, false);
    loop {
        let is_ending = code.is_some() || is_dismissed;
        if is_ending {
            processes::kill_descendants(&[], None)?;
        }
        match tracer.wait(if is_ending { Duration::from_millis(1) } else { DRAIN_TICK }) {
            Ok(Some((pid, status))) if pid == main => code = code.or(Some(processes::exit_code(status))),
            Err(Errno::CHILD) => return Ok(code.filter(|_| !is_dismissed)),
            Ok(_) | Err(_) => {}
        }
        let is_silent = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
        is_dismissed |= code.is_none() && !wrapper.read(&mut [0]).is_err_and(is_silent);
    }
}

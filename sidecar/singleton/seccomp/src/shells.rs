//! Keeps a signal from failing the writes of a shell.
//!
//! Before Linux 7.4, a signal that arrives in the microseconds before the wrapper has received a call fails that call with `EINTR`, unless
//! its handler has `SA_RESTART`. Servers retry such a call, but a shell with a trap does not. So the watchdog traces the program while it
//! is a shell, with the shells that it starts, and has their calls restarted. Any other program stays free for a debugger.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::call::Call;
use crate::handover::try_filter;
use crate::tracee::{Stop, Tracee};

/// The shells, and the programs that commonly stand before one.
const SHELLS: [&str; 12] =
    ["sh", "ash", "bash", "busybox", "dash", "ksh", "mksh", "zsh", "env", "dumb-init", "su-exec", "tini"];

/// Traces a child that is about to execute the program, if that is needed and allowed. This thread must then pass every status of `wait`
/// to [`resume_shell`].
pub fn follow_shells(child: i32) {
    if Tracee::CAN_RESTART && try_filter().is_ok_and(|installed| !installed.restarts_calls) {
        drop(Tracee(child).seize());
    }
}

/// Lets a traced process go on. Returns false if the status is that of an exit.
pub fn resume_shell(process: i32, status: i32) -> bool {
    let Some(stop) = Stop::of(status) else { return false };
    let tracee = Tracee(process);
    if let Stop::Signal(_) = stop {
        tracee.restart_call(|call| !would_block(process, call));
    }
    if matches!(stop, Stop::Executed | Stop::Other) && !is_shell(process) {
        tracee.detach();
    } else {
        tracee.resume(stop);
    }
    true
}

/// The watchdog's own executable counts, because the child is seized while it is still that.
fn is_shell(process: i32) -> bool {
    let Ok(program) = fs::read_link(format!("/proc/{process}/exe")) else { return false };
    program.file_name().is_some_and(|name| SHELLS.iter().any(|shell| name == *shell))
        || fs::read_link("/proc/self/exe").is_ok_and(|own| own == program)
}

/// A write to a full pipe is interrupted without the filter too, and the shell must then run its trap.
fn would_block(process: i32, call: Call) -> bool {
    let Call::Write { fd, .. } = call else { return false };
    let path = format!("/proc/{process}/fd/{fd}");
    fs::metadata(&path).is_ok_and(|target| target.file_type().is_fifo())
        && OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open(&path).is_ok_and(|pipe| {
            poll(&mut [PollFd::new(&pipe, PollFlags::OUT)], Some(&Timespec::default())) == Ok(0)
        })
}

//! Tries what the node allows, before a program depends on it.

use std::io;
use std::process::Command;
use std::sync::mpsc;

use rustix::event::{PollFd, PollFlags, poll};

use crate::filter::{Observation, install};
use crate::handover::FilterError;
use crate::listener::{Listener, Response};
use crate::tracee::Tracee;

/// Lets one call pass the filter, on a thread of its own. Returns whether the program will run with `no_new_privs`.
///
/// # Errors
/// If there can be no filter here. Before Linux 5.5 it can be installed, but no call can be continued.
pub fn check_filter() -> Result<bool, FilterError> {
    let (sender, installed) = mpsc::sync_channel(1);
    let call = move || {
        drop(sender.send(install(Observation::default())));
        // SAFETY: The call takes an integer, which is no descriptor.
        unsafe { libc::fsync(-1) };
        io::Error::last_os_error()
    };
    let check = || {
        let caller = std::thread::Builder::new().spawn(call)?;
        let installed = installed.recv().map_err(io::Error::other)??;
        let listener = Listener::new(installed.listener);
        let received = loop {
            rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(&listener, PollFlags::IN)], None))?;
            if let Some(received) = listener.receive()? {
                break received;
            }
        };
        listener.respond(received.id, Response::Continue)?;
        match caller.join().map_err(|_| io::ErrorKind::Other)? {
            error if error.raw_os_error() == Some(libc::EBADF) => Ok(installed.has_no_new_privs),
            error => Err(error),
        }
    };
    check().map_err(FilterError)
}

/// Whether this process may trace its descendants. It starts a command that waits, and kills it.
///
/// # Errors
/// If the command cannot be started.
pub fn may_trace(waiting: &mut Command) -> io::Result<bool> {
    let mut child = waiting.spawn()?;
    let is_allowed = Tracee(child.id()).seize(false).is_ok();
    child.kill()?;
    child.wait()?;
    Ok(is_allowed)
}

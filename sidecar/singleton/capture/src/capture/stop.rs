//! Stops the program's processes for one attempt at a cut. That is the last resort, because it interrupts calls such as `epoll_wait`.

use rustix::process::{Pid, Signal, kill_process};

use crate::monitor::Program;
use crate::threads::Thread;

/// Dropping it lets the processes go on. The cut needs no proof that they have stopped, because it still waits for a round without events.
#[derive(Debug)]
pub(super) struct Stopped(Vec<Pid>);

impl Stopped {
    pub(super) fn new(program: Option<Program>) -> Self {
        let processes = program.map(|program| program()).unwrap_or_default();
        // One that somebody else has stopped must stay so.
        let running =
            processes.into_iter().filter(|process| !matches!(Thread(*process).state(), b'T' | b't'));
        let pids = running.filter_map(|process| Pid::from_raw(process.cast_signed()));
        Self(pids.filter(|pid| kill_process(*pid, Signal::STOP).is_ok()).collect())
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        // Children go first, so that no parent finds one stopped.
        for pid in self.0.iter().rev() {
            kill_process(*pid, Signal::CONT).unwrap_or_default();
        }
    }
}

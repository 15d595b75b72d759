//! The processes of one run: those of the program, and those of the commands beside it.
//!
//! A store to a mapping is no call, so it cannot be held. What was read from a mapped file is of one moment only if no thread has run
//! meanwhile. A [`Pause`] merely makes that likely. The proof is always that two [readings](Program::rest) are equal.

use std::io;
use std::sync::Arc;

use outrigger_seccomp::{Rest, Source, Thread};
use rustix::process::{Pid, Signal, kill_process};

/// Lists all descendants of a process, parents first, or fails.
pub type Descendants = fn(u32) -> io::Result<Vec<u32>>;

#[derive(Clone, Debug)]
pub(crate) struct Program {
    /// The helpers that have not ended. The first is the program's own.
    pub(crate) sources: Vec<Arc<Source>>,
    pub(crate) descendants: Descendants,
    pub(crate) may_trace: bool,
}

/// Dropping it lets the processes go on.
#[derive(Debug)]
pub(crate) struct Pause {
    program: Program,
    /// These could not be traced, and have got SIGSTOP. Their parents can see that.
    stopped: Vec<Pid>,
}

impl Program {
    /// It has no processes.
    pub(crate) fn absent() -> Self {
        Self { sources: Vec::new(), descendants: |_| Ok(Vec::new()), may_trace: false }
    }

    pub(crate) fn processes(&self) -> io::Result<Vec<u32>> {
        let lists = self.sources.iter().map(|source| (self.descendants)(source.helper));
        Ok(lists.collect::<io::Result<Vec<_>>>()?.concat())
    }

    /// Returns `None` while a thread runs.
    pub(crate) fn rest(&self) -> io::Result<Option<Vec<(Thread, Rest)>>> {
        let mut all = Vec::new();
        for process in self.processes()? {
            for thread in Thread(process).siblings()? {
                let rest = match thread.rest() {
                    Err(_) if thread.is_gone() => None,
                    rest => rest?,
                };
                let Some(rest) = rest else { return Ok(None) };
                all.push((thread, rest));
            }
        }
        Ok(Some(all))
    }
}

impl Pause {
    pub(crate) fn of(program: Program) -> Self {
        let mut pause = Self { program, stopped: Vec::new() };
        pause.renew();
        pause
    }

    /// Pauses the processes again, because one may have been started meanwhile.
    pub(crate) fn renew(&mut self) {
        for source in &self.program.sources {
            for process in (self.program.descendants)(source.helper).into_iter().flatten() {
                // Without the filter, a process is not seized before it becomes non-dumpable, and afterwards it cannot be.
                let thread = Thread(process);
                let is_beyond_reach = || matches!(thread.is_traced(), Ok(false)) && thread.is_denied();
                if self.program.may_trace && !is_beyond_reach() {
                    source.pause(process);
                } else if !matches!(thread.state(), Ok(b'T' | b't')) {
                    // One that somebody else has stopped must stay so.
                    let pid = Pid::from_raw(process.cast_signed());
                    self.stopped.extend(pid.filter(|pid| kill_process(*pid, Signal::STOP).is_ok()));
                }
            }
        }
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.program.sources.iter().for_each(|source| source.resume());
        // Children go first, so that a parent is less likely to find one stopped.
        for pid in self.stopped.iter().rev() {
            kill_process(*pid, Signal::CONT).unwrap_or_default();
        }
    }
}

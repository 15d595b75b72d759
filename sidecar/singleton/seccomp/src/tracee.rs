//! Traces a process in order to restart the reported calls that a signal has interrupted, as Linux 7.4 does by itself (ptrace(2)).
//!
//! All requests for a process must come from the thread that has seized it.

use std::io;

use libc::{c_long, c_uint};

use crate::call::Call;

/// A process that this thread traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tracee(pub i32);

/// Why a tracee has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// It is about to get this signal.
    Signal(i32),
    /// It has executed a program.
    Executed,
    /// A signal has stopped it, as one would without a tracer.
    Group,
    /// It has forked, has just been forked, or has been continued.
    Other,
}

impl Stop {
    /// Reads a status of `wait`. Returns `None` for an exit.
    #[must_use]
    pub const fn of(status: i32) -> Option<Self> {
        if !libc::WIFSTOPPED(status) {
            return None;
        }
        Some(match (status >> 16, libc::WSTOPSIG(status)) {
            (0, signal) => Self::Signal(signal),
            (libc::PTRACE_EVENT_EXEC, _) => Self::Executed,
            (libc::PTRACE_EVENT_STOP, libc::SIGSTOP | libc::SIGTSTP | libc::SIGTTIN | libc::SIGTTOU) => {
                Self::Group
            }
            _ => Self::Other,
        })
    }
}

impl Tracee {
    /// Whether calls can be restarted. On arm64, the kernel has decided before the tracer runs.
    pub const CAN_RESTART: bool = cfg!(target_arch = "x86_64");

    /// Traces the process and those that it forks, without stopping it.
    ///
    /// # Errors
    /// If the system forbids tracing, or the process has a tracer already.
    pub fn seize(self) -> io::Result<()> {
        let options = libc::PTRACE_O_TRACEFORK | libc::PTRACE_O_TRACEVFORK | libc::PTRACE_O_TRACEEXEC;
        self.request(libc::PTRACE_SEIZE, 0, options.into())
    }

    /// Lets it go on from a stop, as if it had no tracer. That fails only if it has been killed.
    pub fn resume(self, stop: Stop) {
        drop(match stop {
            Stop::Signal(signal) => self.request(libc::PTRACE_CONT, 0, signal.into()),
            Stop::Group => self.request(libc::PTRACE_LISTEN, 0, 0),
            Stop::Executed | Stop::Other => self.request(libc::PTRACE_CONT, 0, 0),
        });
    }

    /// Stops tracing it, and lets it go on.
    pub fn detach(self) {
        drop(self.request(libc::PTRACE_DETACH, 0, 0));
    }

    /// At a [`Stop::Signal`]: if the signal has interrupted a reported call that `is_wanted`, that call is made again after the handler.
    #[cfg(target_arch = "x86_64")]
    pub fn restart_call(self, is_wanted: impl FnOnce(Call) -> bool) {
        /// The kernel's results for a call that is restarted only under `SA_RESTART`, and for one that always is.
        const ERESTARTSYS: c_long = -512;
        const ERESTARTNOINTR: c_long = -513;
        // SAFETY: The structure has only integers.
        let mut registers: libc::user_regs_struct = unsafe { std::mem::zeroed() };
        // SAFETY: This request writes one `user_regs_struct`.
        if unsafe { libc::ptrace(libc::PTRACE_GETREGS, self.0, 0_usize, &raw mut registers) } != 0 {
            return;
        }
        let libc::user_regs_struct { rax, orig_rax, rdi, rsi, rdx, r10, r8, r9, .. } = registers;
        let number = orig_rax.cast_signed();
        if rax.cast_signed() == ERESTARTSYS
            && (crate::call::REPORTED.contains(&number) || number == libc::SYS_mmap)
            && is_wanted(Call::decode(number, [rdi, rsi, rdx, r10, r8, r9]))
        {
            drop(self.request(
                libc::PTRACE_POKEUSER,
                std::mem::offset_of!(libc::user_regs_struct, rax),
                ERESTARTNOINTR,
            ));
        }
    }

    /// See [`Self::CAN_RESTART`].
    #[cfg(not(target_arch = "x86_64"))]
    pub fn restart_call(self, _: impl FnOnce(Call) -> bool) {}

    fn request(self, request: c_uint, address: usize, data: c_long) -> io::Result<()> {
        // SAFETY: None of this module's requests that come here takes a pointer into this process.
        if unsafe { libc::ptrace(request, self.0, address, data) } == 0 {
            Ok(())
        } else {
            Err(io::Error::last_os_error())
        }
    }
}

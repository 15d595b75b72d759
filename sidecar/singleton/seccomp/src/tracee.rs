//! The requests of ptrace(2) that the [tracer](crate::Tracer) makes.
//!
//! All requests for a thread must come from the one that has seized it. A request at a stop fails only if the thread has been killed.

use std::io;
use std::ptr::null_mut;

use libc::{c_long, c_uint, c_void};
use rustix::process::{Gid, Uid, getgid, getuid};
use rustix::thread::{set_thread_res_gid, set_thread_res_uid};

use crate::registers::Registers;
use crate::thread::Thread;

const PTRACE_GETSIGMASK: c_uint = 0x420a;
/// Marks the stops at calls, and traces new threads and processes from their start.
const OPTIONS: i32 = libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACEEXEC;

/// A thread that this one traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Tracee(pub(crate) u32);

/// Why a tracee has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// It is about to get this signal.
    Signal(i32),
    /// It begins the call with this number.
    Entry(c_long),
    /// Its call has this result.
    Exit(i64),
    /// It has executed a program.
    Executed,
    /// A signal has stopped it, as one would without a tracer.
    Group,
    /// It was [interrupted](Tracee::interrupt), is new, or has been continued.
    Interrupted,
    /// It has forked.
    Other,
}

impl Tracee {
    /// Why it has stopped, given its status of `wait`. Returns `None` for an exit.
    pub(crate) fn stop(self, status: i32) -> Option<Stop> {
        if !libc::WIFSTOPPED(status) {
            return None;
        }
        Some(match (status >> 16, libc::WSTOPSIG(status)) {
            (0, signal) if signal == libc::SIGTRAP | 0x80 => self.call().unwrap_or(Stop::Other),
            (0, signal) => Stop::Signal(signal),
            (libc::PTRACE_EVENT_EXEC, _) => Stop::Executed,
            (libc::PTRACE_EVENT_STOP, libc::SIGTRAP) => Stop::Interrupted,
            (libc::PTRACE_EVENT_STOP, _) => Stop::Group,
            _ => Stop::Other,
        })
    }

    /// Begins to trace it, without stopping it. With `follows`, that goes for all that it starts too.
    pub(crate) fn seize(self, follows: bool) -> io::Result<()> {
        let seize = || self.request(libc::PTRACE_SEIZE, if follows { OPTIONS } else { 0 });
        let Err(denied) = seize() else { return Ok(()) };
        // Without `CAP_SYS_PTRACE`, root may trace another user only while that is its real user.
        let (own_user, own_group, [user, group]) = (getuid(), getgid(), Thread(self.0).owner()?);
        if !own_user.is_root() || [user, group] == [own_user.as_raw(), own_group.as_raw()] {
            return Err(denied);
        }
        let set_real = |user: Uid, group: Gid| {
            set_thread_res_gid(group, None, None)
                .and(set_thread_res_uid(user, None, None))
                .unwrap_or_default();
        };
        set_real(Uid::from_raw(user), Gid::from_raw(group));
        let seized = seize();
        set_real(own_user, own_group);
        seized
    }

    /// At a stop: traces all that it starts from now on.
    pub(crate) fn follow(self) {
        drop(self.request(libc::PTRACE_SETOPTIONS, OPTIONS));
    }

    /// Makes it stop soon. A call in which it sleeps returns as after a signal. Returns false if this thread does not trace it.
    pub(crate) fn interrupt(self) -> bool {
        self.request(libc::PTRACE_INTERRUPT, 0).is_ok()
    }

    /// Lets it go on from a stop, as if it had no tracer.
    pub(crate) fn resume(self, stop: Stop) {
        self.leave_stop(libc::PTRACE_CONT, stop);
    }

    /// The same, but it stops again when it next begins or ends a call.
    pub(crate) fn resume_until_call(self, stop: Stop) {
        self.leave_stop(libc::PTRACE_SYSCALL, stop);
    }

    /// Stops tracing it, and lets it go on.
    pub(crate) fn detach(self, stop: Stop) {
        drop(self.request(libc::PTRACE_DETACH, signal_of(stop)));
    }

    /// The signals that it blocks.
    pub(crate) fn mask(self) -> io::Result<u64> {
        let mut mask = 0_u64;
        // SAFETY: This request writes as many bytes as its second argument says.
        unsafe { self.request_at(PTRACE_GETSIGMASK, size_of::<u64>(), (&raw mut mask).cast()) }.map(|()| mask)
    }

    pub(crate) fn set_mask(self, mut mask: u64) {
        // SAFETY: This request reads as many bytes as its second argument says.
        drop(unsafe { self.request_at(libc::PTRACE_SETSIGMASK, size_of::<u64>(), (&raw mut mask).cast()) });
    }

    pub(crate) fn registers(self) -> io::Result<Registers> {
        let mut registers = Registers::zeroed();
        self.transfer(libc::PTRACE_GETREGSET, &mut registers).map(|()| registers)
    }

    pub(crate) fn set_registers(self, mut registers: Registers) {
        drop(self.transfer(libc::PTRACE_SETREGSET, &mut registers));
    }

    fn call(self) -> io::Result<Stop> {
        // A `ptrace_syscall_info`. Its first byte is the kind of stop, and its fourth word the call's number or its result.
        let mut words = [0_i64; 4];
        // SAFETY: This request writes at most as many bytes as its second argument says.
        unsafe {
            self.request_at(libc::PTRACE_GET_SYSCALL_INFO, size_of_val(&words), words.as_mut_ptr().cast())
        }?;
        let [kind, _, _, value] = words;
        Ok(if kind as u8 == libc::PTRACE_SYSCALL_INFO_EXIT { Stop::Exit(value) } else { Stop::Entry(value) })
    }

    fn leave_stop(self, request: c_uint, stop: Stop) {
        drop(self.request(if stop == Stop::Group { libc::PTRACE_LISTEN } else { request }, signal_of(stop)));
    }

    fn transfer(self, request: c_uint, Registers(registers): &mut Registers) -> io::Result<()> {
        let mut vector =
            libc::iovec { iov_len: size_of_val(registers), iov_base: (&raw mut *registers).cast() };
        // SAFETY: Both requests access only the vector, and as many bytes as it says.
        unsafe { self.request_at(request, libc::NT_PRSTATUS as usize, (&raw mut vector).cast()) }
    }

    fn request(self, request: c_uint, data: i32) -> io::Result<()> {
        // SAFETY: The requests that come here take an integer, and no pointer.
        unsafe { self.request_at(request, 0, null_mut::<c_void>().with_addr(data as usize)) }
    }

    /// # Safety
    /// `data` must be what the request expects.
    unsafe fn request_at(self, request: c_uint, address: usize, data: *mut c_void) -> io::Result<()> {
        // SAFETY: The caller has made sure.
        if unsafe { libc::ptrace(request, self.0, address, data) } < 0 {
            Err(io::Error::last_os_error())
        } else {
            Ok(())
        }
    }
}

const fn signal_of(stop: Stop) -> i32 {
    if let Stop::Signal(signal) = stop { signal } else { 0 }
}

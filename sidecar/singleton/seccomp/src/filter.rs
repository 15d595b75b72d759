//! The filter's program, in classic BPF, and its installation.
//!
//! A call whose effect the wrapper could not account for is refused, with the error that programs already handle on other kernels.

use std::io;
use std::mem::offset_of;
use std::os::fd::{FromRawFd as _, OwnedFd};

use libc::{c_long, c_ulong, seccomp_data, sock_filter, sock_fprog};

use crate::call::{Call, LAST_KNOWN, Reported};
use crate::mutant::is_planted;

/// `AUDIT_ARCH_AARCH64` or `AUDIT_ARCH_X86_64`.
const ARCHITECTURE: u32 = if cfg!(target_arch = "aarch64") { 0xc000_00b7 } else { 0xc000_003e };
/// Since Linux 7.4: a signal never fails a call that the listener has not received yet.
const RESTART_BEFORE_RECV: c_ulong = 1 << 6;
/// The flags of `pwritev2` that leave its range as the wrapper computes it.
const KNOWN_WRITE_FLAGS: i32 =
    libc::RWF_HIPRI | libc::RWF_DSYNC | libc::RWF_SYNC | libc::RWF_NOWAIT | libc::RWF_APPEND;
/// A thread raises these by what it does itself, so they never arrive while it waits in the filter.
pub(crate) const SYNCHRONOUS_SIGNALS: [i32; 8] = [
    libc::SIGILL,
    libc::SIGTRAP,
    libc::SIGBUS,
    libc::SIGFPE,
    libc::SIGSEGV,
    libc::SIGSYS,
    libc::SIGPIPE,
    libc::SIGXFSZ,
];

const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
const REPORT: u32 = libc::SECCOMP_RET_USER_NOTIF;

/// How a program is observed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Observation {
    /// It runs under the filter.
    pub is_filtered: bool,
    /// The filter also reports changes of names, because they could be made on another disk than the directory's.
    pub reports_names: bool,
    /// The node lets a process trace its descendants.
    pub may_trace: bool,
    /// A process that becomes non-dumpable is made dumpable again.
    pub keeps_dumpable: bool,
}

/// A filter that is in effect.
#[derive(Debug)]
pub(crate) struct Installed {
    /// It is closed by `exec`.
    pub(crate) listener: OwnedFd,
    /// The thread lacks `CAP_SYS_ADMIN`, so `no_new_privs` had to be set. It disables setuid programs and file capabilities.
    pub(crate) has_no_new_privs: bool,
}

/// Filters the calling thread, and all that it starts or executes from now on. Its writes block until a listener responds.
pub(crate) fn install(observation: Observation) -> io::Result<Installed> {
    match load_with_best_flags(observation) {
        Err(error) if error.raw_os_error() == Some(libc::EACCES) => {}
        loaded => return loaded.map(|listener| Installed { listener, has_no_new_privs: false }),
    }
    rustix::thread::set_no_new_privs(true)?;
    load_with_best_flags(observation).map(|listener| Installed { listener, has_no_new_privs: true })
}

/// A kernel rejects flags that it does not know. `WAIT_KILLABLE_RECV` is of Linux 5.19, and keeps signals from failing a held call.
fn load_with_best_flags(observation: Observation) -> io::Result<OwnedFd> {
    let killable = libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    let with = |flags: c_ulong| load(program(observation, flags & RESTART_BEFORE_RECV != 0), flags);
    for flags in [killable | RESTART_BEFORE_RECV, killable] {
        match with(flags) {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
            loaded => return loaded,
        }
    }
    with(0)
}

fn load(mut instructions: Vec<sock_filter>, flags: c_ulong) -> io::Result<OwnedFd> {
    let program = sock_fprog { len: instructions.len() as u16, filter: instructions.as_mut_ptr() };
    // Without `SPEC_ALLOW`, kernels before 5.16 would slow the program down with mitigations for sandboxes.
    let flags = flags | libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    // SAFETY: `program` and its instructions outlive the call, which only reads them.
    let fd =
        unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: The call has returned a new descriptor, which nothing else owns.
    Ok(unsafe { OwnedFd::from_raw_fd(fd as i32) })
}

fn program(observation: Observation, restarts_calls: bool) -> Vec<sock_filter> {
    let is_wanted = |reported: Reported| match reported {
        Reported::Call(Call::Name(..)) => observation.reports_names,
        Reported::Call(_) => true,
        Reported::Handler(_) => observation.may_trace && !restarts_calls,
        Reported::Credentials | Reported::Debugger(_) => observation.may_trace,
    };
    let mut program = vec![load_word(offset_of!(seccomp_data, arch))];
    program.extend(end_unless(libc::BPF_JEQ, ARCHITECTURE, libc::SECCOMP_RET_KILL_PROCESS));
    program.push(load_word(offset_of!(seccomp_data, nr)));
    // That includes the calls of the x32 ABI.
    program.extend(end_if(libc::BPF_JGT, LAST_KNOWN as u32, refusal(libc::ENOSYS)));
    for number in 0..=LAST_KNOWN {
        let rule = match number {
            // No filter sees the writes that these queue.
            libc::SYS_io_uring_setup | libc::SYS_io_setup => vec![end(refusal(libc::ENOSYS))],
            // It moves bytes that reach its pipe after it has been let through. Go falls back to `write` only on this error.
            libc::SYS_splice if !is_planted("splice-allowed") => vec![end(refusal(libc::EINVAL))],
            _ if Reported::decode(number, [0; 6]).is_some_and(is_wanted) => report(number),
            _ => continue,
        };
        program.push(instruction(libc::BPF_JMP | libc::BPF_JEQ, number as u32, 0, rule.len() as u8));
        program.extend(rule);
    }
    program.push(end(ALLOW));
    program
}

/// Reports a call, unless its arguments make it harmless.
fn report(number: c_long) -> Vec<sock_filter> {
    // Both architectures are little-endian, so this is an argument's lower half.
    let argument = |index: usize| offset_of!(seccomp_data, args) + index * size_of::<u64>();
    let needs = |index: usize, test: u32, value: i32| {
        [&[load_word(argument(index))][..], &end_unless(test, value as u32, ALLOW)].concat()
    };
    let creates = libc::O_CREAT | libc::O_TRUNC;
    let mut rule = Vec::new();
    match number {
        libc::SYS_mmap => {
            rule.extend(needs(3, libc::BPF_JSET, libc::MAP_SHARED));
            rule.extend(end_if(libc::BPF_JSET, libc::MAP_ANONYMOUS as u32, ALLOW));
        }
        libc::SYS_mprotect | libc::SYS_pkey_mprotect => {
            rule.extend(needs(2, libc::BPF_JSET, libc::PROT_WRITE))
        }
        libc::SYS_openat => rule.extend(needs(2, libc::BPF_JSET, creates)),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_open => rule.extend(needs(1, libc::BPF_JSET, creates)),
        libc::SYS_pwritev2 => {
            rule.push(load_word(argument(5)));
            rule.extend(end_if(libc::BPF_JSET, !KNOWN_WRITE_FLAGS as u32, refusal(libc::EOPNOTSUPP)));
        }
        libc::SYS_prctl => {
            rule.extend(needs(0, libc::BPF_JEQ, libc::PR_SET_DUMPABLE));
            rule.extend(needs(1, libc::BPF_JEQ, 0));
        }
        libc::SYS_ptrace => {
            rule.push(load_word(argument(0)));
            let attaching = [libc::PTRACE_TRACEME, libc::PTRACE_ATTACH];
            rule.extend(attaching.into_iter().flat_map(|request| end_if(libc::BPF_JEQ, request, REPORT)));
            rule.extend(end_unless(libc::BPF_JEQ, libc::PTRACE_SEIZE, ALLOW));
        }
        libc::SYS_rt_sigaction => {
            rule.push(load_word(argument(0)));
            rule.extend(
                SYNCHRONOUS_SIGNALS.into_iter().flat_map(|it| end_if(libc::BPF_JEQ, it as u32, ALLOW)),
            );
            // With a null pointer, it only asks for the present handler.
            rule.push(load_word(argument(1)));
            rule.extend(end_unless(libc::BPF_JEQ, 0, REPORT));
            rule.push(load_word(argument(1) + size_of::<u32>()));
            rule.extend(end_if(libc::BPF_JEQ, 0, ALLOW));
        }
        _ => {}
    }
    rule.push(end(REPORT));
    rule
}

const fn refusal(error: i32) -> u32 {
    libc::SECCOMP_RET_ERRNO | error as u32
}

const fn instruction(code: u32, k: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { code: code as u16, jt, jf, k }
}

const fn load_word(offset: usize) -> sock_filter {
    instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32, 0, 0)
}

const fn end(action: u32) -> sock_filter {
    instruction(libc::BPF_RET | libc::BPF_K, action, 0, 0)
}

const fn end_if(test: u32, k: u32, action: u32) -> [sock_filter; 2] {
    [instruction(libc::BPF_JMP | test, k, 0, 1), end(action)]
}

const fn end_unless(test: u32, k: u32, action: u32) -> [sock_filter; 2] {
    [instruction(libc::BPF_JMP | test, k, 1, 0), end(action)]
}

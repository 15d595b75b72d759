//! The filter's program, in classic BPF, and its installation.

use std::io;
use std::mem::offset_of;
use std::os::fd::{FromRawFd as _, OwnedFd};

use libc::{c_ulong, seccomp_data, sock_filter, sock_fprog};

use crate::call::REPORTED;

/// `AUDIT_ARCH_AARCH64` or `AUDIT_ARCH_X86_64`.
const ARCHITECTURE: u32 = if cfg!(target_arch = "aarch64") { 0xc000_00b7 } else { 0xc000_003e };
/// The calls of the x32 ABI have this bit.
const X32: u32 = 0x4000_0000;
/// Since Linux 7.4: a signal never fails a call that the listener has not received yet.
const RESTART_BEFORE_RECV: c_ulong = 1 << 6;
/// Writes through these would not be reported. Programs fall back to ordinary calls, as they must on a kernel without them.
const REFUSED: [libc::c_long; 2] = [libc::SYS_io_uring_setup, libc::SYS_io_setup];

/// A filter that is in effect.
#[derive(Debug)]
pub struct Installed {
    /// For [`Listener::new`](crate::Listener::new). It is closed by `exec`.
    pub listener: OwnedFd,
    /// The thread lacks `CAP_SYS_ADMIN`, so `no_new_privs` had to be set. It disables setuid programs and file capabilities.
    pub has_no_new_privs: bool,
    /// No signal can fail a reported call.
    pub restarts_calls: bool,
}

/// Filters the calling thread, and all that it starts or executes from now on. Its writes block until a listener responds.
///
/// # Errors
/// If the kernel has no listeners, or the thread is under one already.
pub fn install() -> io::Result<Installed> {
    match load_with_best_flags(false) {
        Err(error) if error.raw_os_error() == Some(libc::EACCES) => {}
        loaded => return loaded,
    }
    // SAFETY: This option takes only integers.
    if unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1 as c_ulong, 0 as c_ulong, 0 as c_ulong, 0 as c_ulong)
    } != 0
    {
        return Err(io::Error::last_os_error());
    }
    load_with_best_flags(true)
}

/// A kernel rejects flags that it does not know. `WAIT_KILLABLE_RECV` is of Linux 5.19, and keeps signals from failing a held call.
fn load_with_best_flags(has_no_new_privs: bool) -> io::Result<Installed> {
    let killable = libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    let with = |flags: c_ulong| {
        let restarts_calls = flags & RESTART_BEFORE_RECV != 0;
        load(flags).map(|listener| Installed { listener, has_no_new_privs, restarts_calls })
    };
    for flags in [killable | RESTART_BEFORE_RECV, killable] {
        match with(flags) {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
            loaded => return loaded,
        }
    }
    with(0)
}

fn load(flags: c_ulong) -> io::Result<OwnedFd> {
    let mut instructions = program();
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

fn program() -> Vec<sock_filter> {
    let instruction = |code: u32, k: u32, jt: u8, jf: u8| sock_filter { code: code as u16, jt, jf, k };
    let load = |offset: usize| instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32, 0, 0);
    // Both architectures are little-endian, so this loads an argument's lower half.
    let load_argument = |index: usize| load(offset_of!(seccomp_data, args) + index * size_of::<u64>());
    let end = |action: u32| instruction(libc::BPF_RET | libc::BPF_K, action, 0, 0);
    let end_if = |test: u32, k: u32, action: u32| [instruction(libc::BPF_JMP | test, k, 0, 1), end(action)];
    let end_unless =
        |test: u32, k: u32, action: u32| [instruction(libc::BPF_JMP | test, k, 1, 0), end(action)];
    let (allow, report) = (libc::SECCOMP_RET_ALLOW, libc::SECCOMP_RET_USER_NOTIF);
    let refuse = libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32;

    let mut program = vec![load(offset_of!(seccomp_data, arch))];
    program.extend(end_unless(libc::BPF_JEQ, ARCHITECTURE, libc::SECCOMP_RET_KILL_PROCESS));
    program.push(load(offset_of!(seccomp_data, nr)));
    program.extend(end_if(libc::BPF_JGE, X32, refuse));
    program.extend(REPORTED.into_iter().flat_map(|call| end_if(libc::BPF_JEQ, call as u32, report)));
    program.extend(REFUSED.into_iter().flat_map(|call| end_if(libc::BPF_JEQ, call as u32, refuse)));
    program.extend(end_unless(libc::BPF_JEQ, libc::SYS_mmap as u32, allow));
    program.push(load_argument(2));
    program.extend(end_unless(libc::BPF_JSET, libc::PROT_WRITE as u32, allow));
    program.push(load_argument(3));
    program.extend(end_unless(libc::BPF_JSET, libc::MAP_SHARED as u32, allow));
    program.extend(end_if(libc::BPF_JSET, libc::MAP_ANONYMOUS as u32, allow));
    program.push(end(report));
    program
}

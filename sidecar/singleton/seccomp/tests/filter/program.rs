//! What the cases' programs share. They make their calls directly, because the standard library repeats a call that fails with `EINTR`.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::{Duration, Instant};

use outrigger_seccomp::Thread;

use crate::run::PATIENCE;

/// Makes a system call, and returns its result or its error number. The caller passes only pointers that suit the call.
macro_rules! call {
    ($number:expr $(, $argument:expr)*) => {{
        let given: &[usize] = &[$($argument as usize),*];
        $crate::program::system_call($number, given)
    }};
}
pub(crate) use call;

/// A multiple of every page size.
pub(crate) const MAPPED_BYTES: usize = 1 << 16;
pub(crate) const NOBODY: u32 = 65534;

static HANDLED: AtomicU32 = AtomicU32::new(0);

pub(crate) fn system_call(number: libc::c_long, given: &[usize]) -> Result<usize, i32> {
    let [a, b, c, d, e, f] = std::array::from_fn(|index| given.get(index).copied().unwrap_or(0));
    // SAFETY: The cases pass pointers to live values of the right size, and unmap only what they have mapped.
    let result = unsafe { libc::syscall(number, a, b, c, d, e, f) };
    usize::try_from(result).map_err(|_| io::Error::last_os_error().raw_os_error().unwrap())
}

pub(crate) fn write(fd: i32) -> Result<usize, i32> {
    call!(libc::SYS_write, fd, b"x".as_ptr(), 1)
}

/// Returns the mapping's address.
pub(crate) fn map(file: &File, protection: i32, flags: i32) -> Result<usize, i32> {
    call!(libc::SYS_mmap, 0, MAPPED_BYTES, protection, flags, file.as_raw_fd(), 0)
}

pub(crate) fn create(path: impl AsRef<std::path::Path>) -> File {
    File::options().read(true).write(true).create(true).truncate(true).open(path).unwrap()
}

pub(crate) fn this_thread() -> Thread {
    Thread(call!(libc::SYS_gettid).unwrap() as u32)
}

pub(crate) fn is_traced() -> bool {
    this_thread().is_traced().unwrap()
}

/// The signals that this thread blocks.
pub(crate) fn mask() -> u64 {
    let mut mask = 0_u64;
    call!(libc::SYS_rt_sigprocmask, libc::SIG_BLOCK, 0, &raw mut mask, size_of::<u64>()).unwrap();
    mask
}

pub(crate) fn block(signal: i32) {
    let mask = 1_u64 << (signal - 1);
    call!(libc::SYS_rt_sigprocmask, libc::SIG_BLOCK, &raw const mask, 0, size_of::<u64>()).unwrap();
}

/// How often the handler has run in this process.
pub(crate) fn handled() -> u32 {
    HANDLED.load(SeqCst)
}

#[cfg(target_arch = "aarch64")]
pub(crate) fn handled_address() -> *const u32 {
    HANDLED.as_ptr()
}

pub(crate) fn install_handler(signal: i32, flags: i32) {
    extern "C" fn count(_: i32) {
        assert_eq!(mask() & (1 << (libc::SIGTERM - 1)), 0, "the handler runs with the tracer's mask");
        HANDLED.fetch_add(1, SeqCst);
    }
    // SAFETY: Zeros are a valid `sigaction`, and the handler makes only a system call and an atomic addition.
    let result = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        (action.sa_sigaction, action.sa_flags) = (count as *const () as usize, flags);
        libc::sigaction(signal, &raw const action, std::ptr::null_mut())
    };
    assert_eq!(result, 0, "{}", io::Error::last_os_error());
}

/// Runs `work` while another thread keeps sending SIGUSR1 to this one.
pub(crate) fn under_signals<T>(work: impl FnOnce() -> T) -> T {
    let (is_done, Thread(receiver)) = (AtomicBool::new(false), this_thread());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for share in (0..16).cycle().take_while(|_| !is_done.load(SeqCst)) {
                let (before, sent_at) = (handled(), Instant::now());
                call!(libc::SYS_tkill, receiver, libc::SIGUSR1).unwrap();
                while handled() == before && !is_done.load(SeqCst) {
                    std::thread::sleep(Duration::from_micros(10));
                }
                // The intervals vary, so that the signals meet every stage of a call. They follow the machine's speed, because a thread
                // that always has a signal pending does nothing else.
                std::thread::sleep((sent_at.elapsed() * share / 8).min(Duration::from_millis(5)));
            }
        });
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        is_done.store(true, SeqCst);
        result.unwrap()
    })
}

/// Runs `work` in a child process, and returns its ID. The caller must have no other thread.
pub(crate) fn fork(work: impl FnOnce()) -> u32 {
    // SAFETY: With one thread, the child inherits no lock that is held.
    let child = u32::try_from(unsafe { libc::fork() }).unwrap();
    if child == 0 {
        work();
        std::process::exit(0);
    }
    child
}

/// The child's next status, which is 0 once it has succeeded. Stops and continuations are reported too.
pub(crate) fn wait(child: u32) -> i32 {
    let mut status = 0;
    while let Err(error) = call!(libc::SYS_wait4, child, &raw mut status, libc::WUNTRACED | libc::WCONTINUED)
    {
        assert_eq!(error, libc::EINTR);
    }
    status
}

/// Waits until the wrapper [releases](crate::run::Run::release) the program.
pub(crate) fn await_wrapper() {
    assert_eq!(io::stdin().read_line(&mut String::new()).unwrap(), 1);
}

pub(crate) fn until(what: &str, mut is_met: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_met() {
        assert!(began.elapsed() < PATIENCE / 2, "waited in vain for {what}");
        std::thread::sleep(Duration::from_micros(200));
    }
}

//! A signal fails a call only if it could do so without the filter, and it always reaches its handler.

use std::io::{self, Read as _};
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use libc::{AT_FDCWD, SIGUSR1, SIGUSR2};
use outrigger_seccomp::{Notification, Thread};
use rustix::io::ioctl_fionbio;

use crate::Case;
use crate::program::{
    MAPPED_BYTES, NOBODY, block, call, create, fork, handled, install_handler, map, mask, this_thread,
    under_signals, until, wait, write,
};
use crate::run::{Run, TRACING, proceed};

pub(crate) const CASES: &[Case] = &[
    Case::new("signals_fail_no_call", || {
        install_handler(SIGUSR1, 0);
        work_until(3000);
    }),
    Case::new("signals_fail_no_call_of_threads_that_are_older_or_newer_than_the_handler", || {
        in_threads(2000)
    }),
    Case::new("signals_fail_no_call_of_forked_children", || {
        install_handler(SIGUSR1, 0);
        let children = [(); 2].map(|()| fork(|| work_until(1000)));
        assert_eq!(children.map(wait), [0; 2]);
    }),
    Case::new("signals_fail_no_call_that_the_wrapper_holds", || in_threads(100)).with_wrapper(hold_calls),
    Case::new("signals_fail_no_call_between_pauses", || {
        println!("{}", std::process::id());
        in_threads(2000);
    })
    .with_wrapper(keep_pausing),
    Case::new("signals_fail_no_call_of_another_user", || {
        // SAFETY: Both take an integer.
        assert_eq!(unsafe { [libc::setgid(NOBODY), libc::setuid(NOBODY)] }, [0; 2]);
        in_threads(2000);
    })
    .for_root(),
    Case::new("signals_fail_no_call_of_a_non_dumpable_process", || {
        install_handler(SIGUSR1, 0);
        call!(libc::SYS_prctl, libc::PR_SET_DUMPABLE, 0).unwrap();
        work_until(1000);
    }),
    Case::new("a_signal_fails_a_write_to_a_full_pipe", || interrupt_write(io::pipe().unwrap())),
    Case::new("a_signal_fails_a_write_to_a_full_socket", || interrupt_write(UnixStream::pair().unwrap())),
    Case::new("a_write_to_a_full_pipe_goes_on_after_a_handler_with_sa_restart", restart_write),
    Case::new("a_loop_without_calls_gets_its_signals", || {
        install_handler(SIGUSR1, 0);
        under_signals(|| (0..20).for_each(|_| spin_until(handled() + 3)));
    }),
    Case::new("a_loop_without_calls_gets_its_signals_although_its_memory_is_hidden", || {
        install_handler(SIGUSR1, 0);
        call!(libc::SYS_prctl, libc::PR_SET_DUMPABLE, 0).unwrap();
        under_signals(|| spin_until(3));
    }),
];

/// Makes each kind of call again and again, until the process has handled this many signals.
fn work_until(signals: u32) {
    // An emulated guest on a busy host handles only tens of signals a second.
    let signals = if std::env::var_os("EMULATED").is_some() { signals / 10 } else { signals };
    let name = this_thread().0.to_string();
    let (file, (mut reader, writer)) = (create(&name), io::pipe().unwrap());
    let mut names = [format!("{name}\0"), format!("{name}-moved\0")];
    block(SIGUSR2);
    let own_mask = mask();
    let check = |what: &str, result: Result<usize, i32>| {
        assert_eq!(mask(), own_mask, "the mask after {what}");
        result.unwrap_or_else(|error| panic!("{what}: {}", io::Error::from_raw_os_error(error)))
    };
    let mut rounds = 0;
    under_signals(|| {
        while handled() < signals || rounds < 3 {
            check("a write to a file", write(file.as_raw_fd()));
            check("a write to a pipe", write(writer.as_raw_fd()));
            assert_eq!(reader.read(&mut [0; 2]).unwrap(), 1, "a write was made twice");
            check("fsync", call!(libc::SYS_fsync, file.as_raw_fd()));
            let address = check("mmap", map(&file, libc::PROT_WRITE, libc::MAP_SHARED));
            call!(libc::SYS_munmap, address, MAPPED_BYTES).unwrap();
            let [from, to] = names.each_ref().map(|name| name.as_ptr());
            check("rename", call!(libc::SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to));
            names.reverse();
            rounds += 1;
        }
    });
    assert_eq!(file.metadata().unwrap().len(), rounds);
}

fn in_threads(signals: u32) {
    let has_handler = std::sync::Barrier::new(2);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            has_handler.wait();
            work_until(signals);
        });
        install_handler(SIGUSR1, 0);
        has_handler.wait();
        scope.spawn(|| work_until(signals));
    });
}

/// Each call is held for longer than the tracer takes to look for sleeping calls. Meanwhile the other thread's call is not received.
fn hold_calls(name: &str) {
    let decide = |notification: Notification| {
        std::thread::sleep(Duration::from_millis(3));
        proceed(notification);
    };
    Run::start(name, TRACING, decide).finish();
}

/// A pause interrupts calls too, among them those that the tracer is repeating. It lasts until the tracer has looked for sleeping calls.
fn keep_pausing(name: &str) {
    let mut run = Run::plain(name);
    let process = run.read_id();
    while run.is_running() {
        run.source.pause(process);
        std::thread::sleep(Duration::from_millis(3));
        run.source.resume();
        std::thread::sleep(Duration::from_millis(2));
    }
    run.finish();
}

fn fill(writer: &impl AsFd) {
    ioctl_fionbio(writer, true).unwrap();
    while rustix::io::write(writer, &[0; 4096]).is_ok() {}
    assert_eq!(write(writer.as_fd().as_raw_fd()), Err(libc::EAGAIN));
    ioctl_fionbio(writer, false).unwrap();
}

fn interrupt_write((_reader, writer): (impl AsFd, impl AsFd)) {
    fill(&writer);
    install_handler(SIGUSR1, 0);
    block(SIGUSR2);
    let own_mask = mask();
    under_signals(|| {
        for _ in 0..20 {
            let before = handled();
            assert_eq!(write(writer.as_fd().as_raw_fd()), Err(libc::EINTR));
            assert!(handled() > before, "the handler has not run");
            assert_eq!(mask(), own_mask);
        }
    });
}

fn restart_write() {
    let ((mut reader, writer), Thread(receiver)) = (io::pipe().unwrap(), this_thread());
    fill(&writer);
    // This handler gets the process traced.
    install_handler(SIGUSR2, 0);
    install_handler(SIGUSR1, libc::SA_RESTART);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for count in 1..=20 {
                call!(libc::SYS_tkill, receiver, SIGUSR1).unwrap();
                until("the handler", || handled() == count);
            }
            reader.read_exact(&mut vec![0; MAPPED_BYTES]).unwrap();
        });
        assert_eq!(write(writer.as_raw_fd()), Ok(1));
    });
}

#[cfg(not(target_arch = "aarch64"))]
fn spin_until(signals: u32) {
    while handled() < signals {
        std::hint::spin_loop();
    }
}

/// The loop has the number of a reported call in the register for calls, as any code may have after a `write`.
#[cfg(target_arch = "aarch64")]
fn spin_until(signals: u32) {
    // SAFETY: It only reads the counter, atomically.
    unsafe {
        std::arch::asm!(
            "2: ldar {count:w}, [{address}]",
            "cmp {count:w}, {signals:w}",
            "b.lo 2b",
            count = out(reg) _,
            address = in(reg) crate::program::handled_address(),
            signals = in(reg) signals,
            in("x8") libc::SYS_write,
        );
    }
}

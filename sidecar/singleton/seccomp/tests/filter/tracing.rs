//! A process is traced only while it needs to be, and never stands in the way of the program's own debugger.

use std::io::{self, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;

use libc::{SIGSTOP, SIGUSR1, SYS_ptrace};

use crate::Case;
use crate::program::{call, fork, install_handler, is_traced, this_thread, wait};
use crate::run::myself;

pub(crate) const CASES: &[Case] = &[
    Case::new("a_process_whose_handlers_restart_calls_is_not_traced", || {
        install_handler(SIGUSR1, libc::SA_RESTART);
        // No call waits in the filter when this signal is raised.
        install_handler(libc::SIGPIPE, 0);
        assert!(!is_traced());
    }),
    Case::new("a_process_is_detached_when_it_executes_a_program", || {
        become_traced();
        assert!(myself(&["--as=untraced"]).status().unwrap().success());
        assert!(is_traced());
        panic!("{}", myself(&["--as=untraced"]).exec());
    }),
    Case::new("a_child_can_ask_its_parent_to_trace_it", || untraced_and_traced(trace_me)),
    Case::new("a_parent_can_seize_its_child", || untraced_and_traced(seize_child)),
    Case::new("a_traced_child_stops_and_continues_as_usual", || untraced_and_traced(stop_child)),
];

/// From Linux 7.4 on, a handler is no reason to trace a process. A call that could change its user is one on every kernel.
pub(crate) fn become_traced() {
    call!(libc::SYS_setuid, call!(libc::SYS_getuid).unwrap()).unwrap();
    assert!(is_traced());
}

fn untraced_and_traced(test: fn()) {
    test();
    become_traced();
    (0..20).for_each(|_| test());
}

fn stop_signal(status: i32) -> Option<i32> {
    libc::WIFSTOPPED(status).then_some(libc::WSTOPSIG(status))
}

fn trace_me() {
    let child = fork(|| {
        call!(SYS_ptrace, libc::PTRACE_TRACEME).unwrap();
        // The tracer cannot have this process now, which must not fail the call.
        install_handler(SIGUSR1, 0);
        call!(libc::SYS_tkill, this_thread().0, SIGUSR1).unwrap();
    });
    assert_eq!(stop_signal(wait(child)), Some(SIGUSR1));
    call!(SYS_ptrace, libc::PTRACE_CONT, child).unwrap();
    assert_eq!(wait(child), 0);
}

/// Runs `test` with the ID of a child, which waits until then and must succeed.
fn with_child(test: impl FnOnce(u32)) {
    let (mut reader, mut writer) = io::pipe().unwrap();
    let child = fork(|| reader.read_exact(&mut [0]).unwrap());
    test(child);
    writer.write_all(&[0]).unwrap();
    assert_eq!(wait(child), 0);
}

fn seize_child() {
    with_child(|child| {
        call!(SYS_ptrace, libc::PTRACE_SEIZE, child).unwrap();
        call!(SYS_ptrace, libc::PTRACE_INTERRUPT, child).unwrap();
        assert_eq!(wait(child) >> 16, libc::PTRACE_EVENT_STOP);
        call!(SYS_ptrace, libc::PTRACE_DETACH, child).unwrap();
    });
}

fn stop_child() {
    with_child(|child| {
        call!(libc::SYS_kill, child, SIGSTOP).unwrap();
        assert_eq!(stop_signal(wait(child)), Some(SIGSTOP));
        call!(libc::SYS_kill, child, libc::SIGCONT).unwrap();
        assert!(libc::WIFCONTINUED(wait(child)));
    });
}

//! A process that becomes non-dumpable stays so, unless the wrapper is told to keep it dumpable.

use std::sync::Barrier;

use libc::{PR_GET_DUMPABLE, PR_SET_DUMPABLE, SIGUSR1, SIGUSR2, SYS_prctl};
use outrigger_seccomp::{Observation, Thread};

use crate::Case;
use crate::program::{NOBODY, await_wrapper, block, call, handled, install_handler, mask, under_signals};
use crate::run::{Run, TRACING, proceed};

pub(crate) const CASES: &[Case] = &[
    Case::new("a_process_can_become_non_dumpable_by_default", || check(false, forbid_dumps))
        .with_wrapper(|name| examine(name, false)),
    Case::new("keeps_dumpable_undoes_prctl", || check(true, forbid_dumps)).with_wrapper(keep),
    Case::new("keeps_dumpable_undoes_prctl_of_several_threads_under_signals", || {
        install_handler(SIGUSR1, 0);
        let work = || {
            under_signals(|| (0..).take_while(|it| *it < 20 || handled() < 200).for_each(|_| forbid_dumps()))
        };
        check(true, || std::thread::scope(|scope| (0..2).for_each(|_| drop(scope.spawn(work)))));
    })
    .with_wrapper(keep),
    Case::new("keeps_dumpable_preserves_a_calls_error", || {
        check(true, || assert_eq!(call!(libc::SYS_setuid, u32::MAX), Err(libc::EINVAL)));
    })
    .with_wrapper(keep),
    Case::new("a_change_of_user_makes_a_process_non_dumpable_by_default", || check(false, drop_root))
        .with_wrapper(|name| examine(name, false))
        .for_root(),
    Case::new("keeps_dumpable_outlasts_a_change_of_user", || check(true, drop_root))
        .with_wrapper(keep)
        .for_root(),
    Case::new("keeps_dumpable_outlasts_a_change_of_user_in_several_threads", || {
        check(true, drop_root_in_threads)
    })
    .with_wrapper(keep)
    .for_root(),
    Case::new("keeps_dumpable_preserves_a_calls_result", || {
        check(true, || {
            // This call returns the previous user.
            assert_eq!(call!(libc::SYS_setfsuid, NOBODY), Ok(0));
            assert_eq!(call!(libc::SYS_setfsuid, 0), Ok(NOBODY as usize));
        });
    })
    .with_wrapper(keep)
    .for_root(),
];

fn keep(name: &str) {
    examine(name, true);
}

fn examine(name: &str, keeps_dumpable: bool) {
    let mut run = Run::start(name, Observation { keeps_dumpable, ..TRACING }, proceed);
    assert_eq!(Thread(run.read_id()).is_examinable(), keeps_dumpable);
    run.release();
    run.finish();
}

fn check(stays_dumpable: bool, change: impl FnOnce()) {
    block(SIGUSR2);
    let own_mask = mask();
    change();
    assert_eq!(call!(SYS_prctl, PR_GET_DUMPABLE) == Ok(1), stays_dumpable);
    assert_eq!(mask(), own_mask);
    println!("{}", std::process::id());
    await_wrapper();
}

fn forbid_dumps() {
    assert_eq!(call!(SYS_prctl, PR_SET_DUMPABLE, 0), Ok(0));
}

fn drop_root() {
    // SAFETY: Both take an integer.
    assert_eq!(unsafe { [libc::setgid(NOBODY), libc::setuid(NOBODY)] }, [0; 2]);
    assert_eq!(call!(libc::SYS_getuid), Ok(NOBODY as usize));
    assert_eq!(call!(libc::SYS_setuid, 0), Err(libc::EPERM));
}

/// The C library signals the other threads, and each makes the same call in its handler.
fn drop_root_in_threads() {
    const OTHERS: usize = 3;
    let barrier = Barrier::new(OTHERS + 1);
    std::thread::scope(|scope| {
        for _ in 0..OTHERS {
            scope.spawn(|| {
                barrier.wait();
                barrier.wait();
                assert_eq!(call!(libc::SYS_getuid), Ok(NOBODY as usize));
            });
        }
        barrier.wait();
        drop_root();
        barrier.wait();
    });
}

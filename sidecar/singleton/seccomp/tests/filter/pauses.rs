//! A pause stops every thread of a process, and no other process learns of it.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use outrigger_seccomp::{Rest, Thread};

use crate::Case;
use crate::program::{NOBODY, await_wrapper, call, fork, handled, install_handler, until, wait};
use crate::run::Run;
use crate::tracing::become_traced;

pub(crate) const CASES: &[Case] = &[
    Case::new("a_pause_stops_all_threads_unseen_by_the_parent", watch_child)
        .with_wrapper(|name| pause_child(name, false)),
    Case::new("a_pause_of_a_traced_process_stops_all_threads_unseen_by_the_parent", || {
        become_traced();
        watch_child();
    })
    .with_wrapper(|name| pause_child(name, true)),
    Case::new("a_pause_stops_a_process_of_another_user", || {
        call!(libc::SYS_setgid, NOBODY).unwrap();
        call!(libc::SYS_setuid, NOBODY).unwrap();
        watch_child();
    })
    .with_wrapper(|name| pause_child(name, true))
    .for_root(),
];

const BUSY_THREADS: usize = 2;

fn watch_child() {
    install_handler(libc::SIGCHLD, libc::SA_RESTART);
    let child = fork(|| {
        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for _ in 0..BUSY_THREADS {
                scope.spawn(|| {
                    while !is_done.load(SeqCst) {
                        std::thread::yield_now();
                    }
                });
            }
            println!("{}", std::process::id());
            await_wrapper();
            is_done.store(true, SeqCst);
        });
    });
    assert_eq!(wait(child), 0, "the parent has seen something else than the exit");
    assert_eq!(handled(), 1, "only the exit may raise SIGCHLD");
}

fn pause_child(name: &str, stays_traced: bool) {
    let mut run = Run::plain(name);
    let child = run.read_id();
    let threads = Thread(child).siblings().unwrap();
    assert_eq!(threads.len(), BUSY_THREADS + 1);
    let stopped = || threads.iter().filter(|thread| thread.state().unwrap() == b't').count();
    let rests = || threads.iter().map(|thread| thread.rest().unwrap()).collect::<Option<Vec<Rest>>>();
    for _ in 0..10 {
        run.source.pause(child);
        until("all threads to stop", || stopped() == threads.len());
        // A thread shows as stopped just before it leaves the CPU.
        until("all threads to rest", || rests().is_some_and(|before| Some(before) == rests()));
        assert_eq!(stopped(), threads.len());
        run.source.resume();
        until("all threads to go on", || stopped() == 0);
        assert!(threads.iter().all(|thread| thread.is_traced().unwrap() == stays_traced));
    }
    run.release();
    run.finish();
}

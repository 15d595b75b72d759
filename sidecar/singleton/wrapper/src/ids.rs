//! Keeps the process IDs of the program apart from those of the wrapper's threads.
//!
//! A lock file such as PostgreSQL's names the program's ID in its previous run, and the program refuses to start while that ID exists. A
//! container hands out its IDs in order, so the same ones recur in every container. Of each block of IDs, the first are therefore for the
//! wrapper and its watchdog, and the program starts with one of the others.

use std::ops::Range;

const BLOCK: i32 = 256;
/// The wrapper starts several threads after it has reached `OWN`, so `PROGRAM` begins well above it.
const OWN: Range<i32> = 0..32;
const PROGRAM: Range<i32> = 64..96;

/// The next threads and processes are the wrapper's.
pub(super) fn skip_to_own() {
    if rustix::process::getpid().is_init() {
        skip_to(&OWN);
    }
}

/// The watchdog's next process is the program.
pub(super) fn skip_to_program() {
    if rustix::process::getppid().is_some_and(|wrapper| wrapper.is_init()) {
        skip_to(&PROGRAM);
    }
}

/// Uses up IDs with threads that end at once.
fn skip_to(range: &Range<i32>) {
    let next_id = || std::thread::Builder::new().spawn(rustix::thread::gettid).ok()?.join().ok();
    while next_id().is_some_and(|id| !range.contains(&(id.as_raw_pid() % BLOCK))) {}
}

//! Keeps the program from writing to its files while a cut reads them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_files::WatchId;
use outrigger_seccomp::is_planted;
use parking_lot::MutexGuard;

use super::{Monitor, State};

/// How long a cut waits for proof that a write has ended. After that, the write counts as one from outside the filter.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often it looks for that proof at first, and at least.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_micros(20), Duration::from_millis(2)];

/// Which calls go on.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Open,
    /// A cut is being read, so writes to files are held.
    Held,
    /// Files with these names are being rewritten. Calls go on until one of them is closed.
    UntilClosed(Vec<(WatchId, Vec<u8>)>),
    /// One of them was closed. All sends are held too, so that the program cannot begin the next rewrite before the cut.
    Closed,
}

/// While it exists, no write that the filter reports is under way. Dropping it lets the held calls go on.
#[derive(Debug)]
pub(crate) struct Held(Arc<Monitor>);

impl Held {
    /// Holds the program's writes, and waits for those that are under way.
    pub(crate) fn new(monitor: &Arc<Monitor>) -> Self {
        let held = Self(Arc::clone(monitor));
        held.await_writes();
        held
    }

    /// Lets the program go on until it closes one of the files with these names, or until the deadline. Then it holds it again.
    pub(crate) fn await_close(&self, names: Vec<(WatchId, Vec<u8>)>, deadline: Instant) {
        self.0.switch(Mode::UntilClosed(names));
        let [mut pause, longest_pause] = POLL_INTERVALS;
        while !self.0.lock().notice_close() && Instant::now() < deadline {
            std::thread::sleep(pause);
            pause = (longest_pause / 8).min(pause * 2);
        }
        self.await_writes();
    }

    fn await_writes(&self) {
        let began = Instant::now();
        let [mut pause, longest_pause] = POLL_INTERVALS;
        let mut state = self.0.lock();
        if state.mode != Mode::Closed {
            state.mode = Mode::Held;
        }
        loop {
            let State { writes, watcher, .. } = &mut *state;
            if began.elapsed() >= WRITE_TIMEOUT {
                writes.abandon(&mut watcher.changes);
            }
            if writes.collect_ended(&mut watcher.changes) || is_planted("no-hold") {
                return;
            }
            MutexGuard::unlocked(&mut state, || std::thread::sleep(pause));
            pause = longest_pause.min(pause * 2);
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.switch(Mode::Open);
    }
}

impl Monitor {
    pub(super) fn switch(&self, mode: Mode) {
        let held = {
            let mut state = self.lock();
            state.mode = mode;
            std::mem::take(&mut state.held)
        };
        for notification in held {
            self.handle(notification, false);
        }
    }
}

impl State {
    /// Returns whether a file that the cut waits for has been closed, or has lost its name.
    pub(super) fn notice_close(&mut self) -> bool {
        let Mode::UntilClosed(names) = &self.mode else { return self.mode == Mode::Closed };
        self.watcher.drain();
        let mut changes = names.iter().filter_map(|name| self.watcher.changes.names.get(name));
        if changes.any(|changes| changes.is_open == Some(false) || changes.is_relinked) {
            self.mode = Mode::Closed;
        }
        self.mode == Mode::Closed
    }
}

//! What the services share with the scrub's thread: requests for a pass, and its report.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use outrigger_shell::scrub::Report;

/// The shared state.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScrubState {
    /// The number of the last request.
    pub request: u64,
    /// The thread's last report.
    pub report: Report,
    /// Whether the member has stopped.
    pub is_stopped: bool,
}

/// See the module.
#[derive(Debug)]
pub struct ScrubHandle {
    started: Instant,
    state: Mutex<ScrubState>,
    changed: Condvar,
}

impl Default for ScrubHandle {
    fn default() -> Self {
        Self { started: Instant::now(), state: Mutex::default(), changed: Condvar::new() }
    }
}

impl ScrubHandle {
    /// The clock of the report's times.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// The current state.
    #[must_use]
    pub fn state(&self) -> ScrubState {
        *self.lock()
    }

    /// Asks for a pass, and returns the request's number.
    pub fn request(&self) -> u64 {
        let mut state = self.lock();
        state.request += 1;
        self.changed.notify_one();
        state.request
    }

    /// Ends the thread after its current step.
    pub fn stop(&self) {
        self.lock().is_stopped = true;
        self.changed.notify_one();
    }

    /// Publishes a report, then waits for a request after `seen`, the stop or the timeout. Returns the last request's number.
    pub fn publish_and_wait(&self, report: Report, seen: u64, timeout: Duration) -> u64 {
        let mut state = self.lock();
        state.report = report;
        if timeout.is_zero() {
            return state.request;
        }
        let waited = self
            .changed
            .wait_timeout_while(state, timeout, |state| state.request == seen && !state.is_stopped);
        waited.unwrap_or_else(PoisonError::into_inner).0.request
    }

    fn lock(&self) -> MutexGuard<'_, ScrubState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

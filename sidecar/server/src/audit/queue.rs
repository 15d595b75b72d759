//! The lines that wait for the output. Each class has its own share, and drops new lines when that is full.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use outrigger_text::LogThrottle;

use crate::metrics::{AuditClass as Class, AuditMetrics};

/// The memory of the waiting lines of [`Class::Write`]: about 4,000 lines.
const WRITE_BYTES: usize = 1 << 20;
/// The same for each other class.
const CLASS_BYTES: usize = 256 << 10;
/// Denials in one [`LogThrottle::INTERVAL`]. Anyone can cause them, and could otherwise fill the disk or rotate other lines away.
const DENIED_LINES: u32 = 100;

/// A line with its newline.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) class: Class,
    pub(super) line: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct Queue {
    /// Never held during I/O.
    state: Mutex<State>,
    has_lines: Condvar,
    metrics: AuditMetrics,
}

#[derive(Debug)]
struct State {
    lines: Vec<Queued>,
    bytes: BTreeMap<Class, usize>,
    denials: LogThrottle,
    /// Whether the writer waits for lines, and so has written all that it took.
    is_waiting: bool,
}

impl Queue {
    pub(super) fn new(metrics: AuditMetrics) -> Self {
        let state = State {
            lines: Vec::new(),
            bytes: BTreeMap::new(),
            denials: LogThrottle::new(DENIED_LINES),
            is_waiting: false,
        };
        Self { state: Mutex::new(state), has_lines: Condvar::new(), metrics }
    }

    /// Adds a line, which is only formatted if there is room.
    pub(super) fn push(&self, class: Class, line: impl FnOnce() -> Vec<u8>) {
        let State { lines, bytes, denials, is_waiting } = &mut *self.state();
        let bytes = bytes.entry(class).or_default();
        let is_full = *bytes >= if class == Class::Write { WRITE_BYTES } else { CLASS_BYTES };
        if is_full || class == Class::Denied && denials.admit(Instant::now()).is_none() {
            self.metrics.dropped(class).inc();
            return;
        }
        let line = line();
        *bytes += line.capacity();
        lines.push(Queued { class, line });
        if std::mem::take(is_waiting) {
            self.has_lines.notify_one();
        }
    }

    /// Takes all lines in their order. It waits for the first one, but no longer than `timeout`.
    pub(super) fn take(&self, timeout: Duration) -> Vec<Queued> {
        let mut state = self.state();
        state.is_waiting = state.lines.is_empty();
        let waited = self.has_lines.wait_timeout_while(state, timeout, |state| state.is_waiting);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.is_waiting = false;
        state.bytes.clear();
        std::mem::take(&mut state.lines)
    }

    pub(super) fn is_written(&self) -> bool {
        self.state().is_waiting
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_one_class_drops_only_its_own_lines() {
        for (flood, kept) in [(Class::Write, 1024), (Class::Delete, 256), (Class::Denied, 100)] {
            let queue = Queue::new(AuditMetrics::default());
            (0..2000).for_each(|_| queue.push(flood, || vec![0; 1024]));
            let others: Vec<Class> = Class::ALL.into_iter().filter(|class| *class != flood).collect();
            others.iter().for_each(|class| queue.push(*class, Vec::new));
            let taken: Vec<Class> = queue.take(Duration::ZERO).iter().map(|queued| queued.class).collect();
            assert_eq!(taken, [vec![flood; kept], others].concat());
            assert_eq!(queue.metrics.dropped(flood).get(), 2000 - kept as u64);
        }
    }
}

//! Repeats rounds until one proves that all that was read is of one moment.
//!
//! That round must find no event and no difference. If a file can change without an event, no thread of the program may have run during
//! it either: bytes could otherwise change and change back between two readings.

use std::time::{Duration, Instant};

use outrigger_files::Evidence;
use outrigger_seccomp::{Rest, Thread, is_planted};

use super::Capture;
use crate::error::CaptureError;
use crate::program::{Pause, Program};

/// After this many rounds and this time, the program is paused for the rest of the attempt.
const PAUSE_AFTER: (u32, Duration) = (4, Duration::from_millis(10));
/// After this many further rounds and this time, the attempt fails, so that the program can go on.
const GIVE_UP_AFTER: (u32, Duration) = (4, Duration::from_millis(100));
/// How long a round waits for the program to come to rest by itself, and when it is paused.
const REST_TIMEOUTS: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(100)];
const REST_POLL: Duration = Duration::from_micros(100);

/// The rounds of one attempt.
struct Attempt {
    program: Option<Program>,
    pause: Option<Pause>,
    /// The rounds since `since`, which is the beginning of the attempt or of the pause.
    rounds: u32,
    since: Instant,
}

impl Capture {
    pub(super) fn settle(&mut self, quota: u64, audits: bool) -> Result<(), CaptureError> {
        let mut has_changed = self.round()?;
        // Folding and auditing read files too, so another round must follow.
        has_changed |= self.fold(quota)?;
        let mut audited = if audits { self.audit()? } else { Vec::new() };
        has_changed |= !audited.is_empty();
        let program = self.monitor.lock().program.clone();
        let mut attempt = Attempt { program, pause: None, rounds: 0, since: Instant::now() };
        // It is `None` until a round has tried to prove that.
        let mut was_at_rest = None;
        while has_changed || (self.needs_rest() && was_at_rest != Some(true)) {
            let (most_rounds, longest) = if attempt.pause.is_some() { GIVE_UP_AFTER } else { PAUSE_AFTER };
            let is_overdue = attempt.rounds >= most_rounds && attempt.since.elapsed() >= longest;
            if is_overdue && attempt.pause.is_some() {
                return Err(self.why_unsettled(has_changed));
            }
            // A pause that others can see is only the last resort.
            let is_hidden = attempt.program.as_ref().is_some_and(|program| program.may_trace);
            if is_overdue || (was_at_rest == Some(false) && (is_hidden || attempt.pause.is_some())) {
                self.pause(&mut attempt);
            }
            attempt.rounds += 1;
            let before = self.needs_rest().then(|| attempt.await_rest());
            if before.as_ref().is_some_and(Option::is_none) {
                was_at_rest = Some(false);
                continue;
            }
            has_changed = self.round()?;
            was_at_rest = before.map(|before| before == attempt.rest());
            // The difference may have had an event after all.
            audited.retain(|_| !has_changed);
        }
        self.unreported.append(&mut audited);
        Ok(())
    }

    /// If nothing differs, the stored state stays. That is of one moment, and each of its bytes was found again after the output.
    fn needs_rest(&self) -> bool {
        self.suspects.outlook() != Evidence::Unchanged && self.tree.has_changes() && !is_planted("no-rest")
    }

    fn pause(&self, attempt: &mut Attempt) {
        if let Some(pause) = &mut attempt.pause {
            return pause.renew();
        }
        self.monitor.meter.note_pause();
        let program = attempt.program.clone().unwrap_or_else(Program::absent);
        (attempt.pause, attempt.rounds, attempt.since) = (Some(Pause::of(program)), 0, Instant::now());
    }

    fn why_unsettled(&mut self, has_changed: bool) -> CaptureError {
        let suspect = self.suspects.all().find_map(|file| self.namespace.names.path(file));
        match (self.namespace.last_change.take().filter(|_| has_changed), suspect) {
            (None, Some(suspect)) => CaptureError::Restless(suspect),
            (changed, _) => CaptureError::Changing(changed.unwrap_or_default()),
        }
    }
}

impl Attempt {
    /// Returns `None` unless it is proved that no thread runs.
    fn rest(&self) -> Option<Vec<(Thread, Rest)>> {
        self.program.as_ref().map_or(Some(Vec::new()), |program| program.rest().ok().flatten())
    }

    fn await_rest(&self) -> Option<Vec<(Thread, Rest)>> {
        let [running, paused] = REST_TIMEOUTS;
        let deadline = Instant::now() + if self.pause.is_some() { paused } else { running };
        loop {
            let rest = self.rest();
            if rest.is_some() || Instant::now() >= deadline {
                return rest;
            }
            std::thread::sleep(REST_POLL);
        }
    }
}

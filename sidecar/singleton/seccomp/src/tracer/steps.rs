//! What the tracer does at each stop of a thread.
//!
//! Before Linux 7.4, a signal that arrives while a call waits in the filter fails that call with `EINTR`, even one that never fails so on
//! a disk. But a call that sleeps on a full pipe must fail, or the program's handler would not get its turn. The registers look the same.
//!
//! So the call is *repeated* with the signals blocked. If it ends, they are unblocked, and it is as if they had come a moment later. If it
//! sleeps although no call waits in the filter, it is interrupted, and fails as it would have without the filter.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use crate::call::Reported;
use crate::filter::SYNCHRONOUS_SIGNALS;
use crate::mutant::is_planted;
use crate::registers::{ERESTARTSYS, Registers};
use crate::thread::Thread;
use crate::tracee::{Stop, Tracee};

/// How often it is checked whether a repeated call sleeps.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// A thread that is found at one place this often, at doubling intervals, is in a loop. That takes a second.
const MAX_LOOKS: u8 = 10;

/// The traced threads that are not simply running.
#[derive(Debug, Default)]
pub(super) struct Steps(HashMap<Tracee, Step>);

#[derive(Debug)]
enum Step {
    /// It is about to stop, and then repeats a call that changes its credentials.
    BeforeCredentials,
    Repeating(Repetition),
    /// It calls `prctl` to become dumpable, and then gets this mask and these registers back.
    BecomingDumpable(u64, Box<Registers>),
    /// Its repeated call has ended, so its next signal is delivered as it is.
    Repeated,
    /// It is detached at its next stop. A debugger's calls wait for that. If it was repeating a call, it gets its mask back.
    Leaving {
        waiting: Vec<u64>,
        mask: Option<u64>,
    },
}

#[derive(Clone, Copy, Debug)]
struct Repetition {
    /// The signals that the thread itself blocks.
    mask: u64,
    location: u64,
    checked_at: Instant,
    stage: Stage,
    makes_dumpable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// It may not be in a call at all, so it is interrupted to see whether it has moved. It has not, this many times.
    Unsure(u8),
    /// Its next instruction is the call. An interrupt would only keep it from getting there.
    Before,
    Within,
    /// It was found asleep beyond the filter, and has been interrupted.
    Asleep,
}

impl Steps {
    /// Traces all threads of a process from now on, as far as that is allowed.
    pub(super) fn trace(&mut self, thread: Thread) {
        let is_passing =
            |step: &Step| matches!(step, Step::Leaving { waiting, mask: None } if waiting.is_empty());
        if !self.0.values().any(is_passing) && thread.is_traced().is_ok_and(|is_traced| is_traced) {
            return;
        }
        each_thread(thread, |tracee| {
            if self.0.get(&tracee).is_some_and(is_passing) {
                self.0.remove(&tracee);
            } else {
                drop(tracee.seize(true));
            }
        });
    }

    /// Makes all threads of a process stop.
    pub(super) fn pause(&mut self, process: Thread) {
        each_thread(process, |tracee| {
            if !tracee.interrupt() && tracee.seize(false).is_ok() && tracee.interrupt() {
                self.0.insert(tracee, Step::Leaving { waiting: Vec::new(), mask: None });
            }
        });
    }

    /// For a thread that waits in a call which changes its credentials. Returns whether that call must be made again, from a stop.
    pub(super) fn keep_dumpable(&mut self, tracee: Tracee) -> bool {
        if let Some(Step::Repeating(repetition)) = self.0.get_mut(&tracee) {
            repetition.makes_dumpable = true;
            return false;
        }
        let is_traced = tracee.interrupt();
        if is_traced && matches!(self.0.get(&tracee), None | Some(Step::Repeated)) {
            self.0.insert(tracee, Step::BeforeCredentials);
        }
        is_traced
    }

    /// Leaves a thread to a debugger, whose call is `waiting`. Returns false if it is not traced.
    pub(super) fn release(&mut self, tracee: Tracee, waiting: Option<u64>) -> bool {
        if matches!(self.0.get(&tracee), Some(Step::BecomingDumpable(..))) || !tracee.interrupt() {
            return false;
        }
        let mask = match self.0.get(&tracee) {
            Some(Step::Repeating(repetition)) => Some(repetition.mask),
            Some(Step::Leaving { mask, .. }) => *mask,
            _ => None,
        };
        let mut all = self.forget(tracee);
        all.extend(waiting);
        self.0.insert(tracee, Step::Leaving { waiting: all, mask });
        true
    }

    /// The thread has exited. Returns the calls that have waited for it.
    pub(super) fn forget(&mut self, tracee: Tracee) -> Vec<u64> {
        if let Some(Step::Leaving { waiting, .. }) = self.0.remove(&tracee) { waiting } else { Vec::new() }
    }

    /// Lets a stopped thread go on. Returns the calls that have waited for that.
    pub(super) fn handle(&mut self, tracee: Tracee, stop: Stop) -> Vec<u64> {
        let step = self.0.remove(&tracee);
        if matches!(stop, Stop::Signal(_) | Stop::Interrupted)
            && let Some(registers) =
                tracee.registers().ok().and_then(|it| it.with_wait_resumed(|| has_handlers(tracee)))
        {
            tracee.set_registers(registers);
        }
        let next = match (step, stop) {
            (Some(Step::Leaving { waiting, mask }), _) => {
                mask.into_iter().for_each(|mask| tracee.set_mask(mask));
                tracee.detach(stop);
                return waiting;
            }
            // Its handlers are gone. It stays if it could not be seized again.
            (_, Stop::Executed) if Thread(tracee.0).is_examinable() => {
                tracee.detach(stop);
                return Vec::new();
            }
            (_, Stop::Executed) => None,
            (Some(Step::BeforeCredentials), _) => repeat(tracee),
            (Some(Step::Repeating(repetition)), _) => repetition.after(tracee, stop),
            (Some(Step::BecomingDumpable(mask, registers)), Stop::Exit(_)) => {
                tracee.set_registers(*registers);
                tracee.set_mask(mask);
                Some(Step::Repeated)
            }
            (Some(step @ Step::BecomingDumpable(..)), _)
            | (Some(step @ Step::Repeated), Stop::Interrupted) => Some(step),
            (None, Stop::Signal(signal)) if has_failed_reported_call(tracee, signal) => repeat(tracee),
            (Some(Step::Repeated) | None, _) => None,
        };
        // It may have been seized for a pause, and then been kept.
        if stop == Stop::Interrupted {
            tracee.follow();
        }
        match next {
            Some(step) => {
                self.0.insert(tracee, step);
                // A signal that is blocked now is queued again.
                tracee.resume_until_call(stop);
            }
            None => tracee.resume(stop),
        }
        Vec::new()
    }

    /// Interrupts the repeated calls that sleep. Returns when to check again.
    pub(super) fn check(&mut self, is_filter_idle: impl Fn() -> bool) -> Option<Duration> {
        let mut next = None;
        for (tracee, step) in &mut self.0 {
            let Step::Repeating(repetition) = step else { continue };
            next = Some(CHECK_INTERVAL);
            let looks = if let Stage::Unsure(looks) = repetition.stage { looks } else { 0 };
            if repetition.checked_at.elapsed() < CHECK_INTERVAL * (1 << looks) {
                continue;
            }
            repetition.checked_at = Instant::now();
            if repetition.stage == Stage::Within && sleeps_beyond_filter(Thread(tracee.0), &is_filter_idle) {
                repetition.stage = Stage::Asleep;
            }
            if matches!(repetition.stage, Stage::Unsure(_) | Stage::Asleep) {
                tracee.interrupt();
            }
        }
        next
    }
}

impl Repetition {
    fn after(self, tracee: Tracee, stop: Stop) -> Option<Step> {
        let at = |stage: Stage| Some(Step::Repeating(Self { stage, checked_at: Instant::now(), ..self }));
        let has_moved = || tracee.registers().is_ok_and(|registers| registers.location() != self.location);
        let next = match stop {
            Stop::Entry(number) if is_reported(number) => return at(Stage::Within),
            // A pause or SIGSTOP has interrupted it, so the kernel makes it again.
            Stop::Exit(result) if result == -i64::from(ERESTARTSYS) && self.stage != Stage::Asleep => {
                return at(Stage::Before);
            }
            Stop::Exit(_) if self.makes_dumpable => {
                let registers = tracee.registers().ok()?;
                tracee.set_registers(registers.with_call(libc::SYS_prctl, [libc::PR_SET_DUMPABLE as u64, 1]));
                return Some(Step::BecomingDumpable(self.mask, Box::new(registers)));
            }
            Stop::Interrupted => match self.stage {
                Stage::Unsure(looks) if looks + 1 == MAX_LOOKS || has_moved() => Some(Step::Repeated),
                Stage::Unsure(looks) => return at(Stage::Unsure(looks + 1)),
                Stage::Before | Stage::Within | Stage::Asleep => return at(self.stage),
            },
            Stop::Group | Stop::Signal(libc::SIGSTOP) => return at(self.stage),
            Stop::Exit(_) => Some(Step::Repeated),
            Stop::Entry(_) | Stop::Signal(_) | Stop::Executed | Stop::Other => None,
        };
        tracee.set_mask(self.mask);
        next
    }
}

/// Blocks the thread's signals, so that no handler runs and the kernel makes its call again.
fn repeat(tracee: Tracee) -> Option<Step> {
    let (mask, registers) = (tracee.mask().ok()?, tracee.registers().ok()?);
    let stage = match registers.is_before_call(Thread(tracee.0)) {
        Some(true) => Stage::Before,
        Some(false) => return None,
        None => Stage::Unsure(0),
    };
    // The kernel kills a thread that raises one of these while it is blocked.
    let deferred = SYNCHRONOUS_SIGNALS.into_iter().fold(u64::MAX, |all, signal| all & !(1 << (signal - 1)));
    tracee.set_mask(mask | deferred);
    let (checked_at, location) = (Instant::now(), registers.location());
    Some(Step::Repeating(Repetition { mask, location, checked_at, stage, makes_dumpable: false }))
}

fn has_failed_reported_call(tracee: Tracee, signal: i32) -> bool {
    !SYNCHRONOUS_SIGNALS.contains(&signal)
        && tracee.registers().ok().and_then(|registers| registers.interrupted_call()).is_some_and(is_reported)
        && !is_planted("no-restart")
}

/// Whether a signal from outside could run a handler. The C library has two signals for its own threads.
fn has_handlers(tracee: Tracee) -> bool {
    let harmless =
        SYNCHRONOUS_SIGNALS.into_iter().chain([32, 33]).fold(0, |all, signal| all | 1 << (signal - 1));
    !Thread(tracee.0).caught_signals().is_ok_and(|caught| caught & !harmless == 0)
}

fn is_reported(number: libc::c_long) -> bool {
    Reported::decode(number, [0; 6]).is_some()
}

/// The thread has slept from before until after a moment at which no call waited in the filter. If `/proc` hides it, an idle filter must
/// do, because its signals could otherwise stay blocked for ever.
fn sleeps_beyond_filter(thread: Thread, is_filter_idle: impl Fn() -> bool) -> bool {
    match thread.rest() {
        Ok(Some(rest)) => {
            // A thread also rests at a stop that has not been handled yet, and on a lock before its call is queued in the filter.
            thread.state().is_ok_and(|state| state == b'S')
                && is_filter_idle()
                && thread.rest().is_ok_and(|after| after == Some(rest))
        }
        Ok(None) => false,
        Err(_) => is_filter_idle(),
    }
}

/// Visits each thread of a process once, also those that it starts meanwhile. If `/proc` hides them, only this one is visited.
fn each_thread(thread: Thread, mut visit: impl FnMut(Tracee)) {
    /// A thread that is traced or stopped starts no other one unnoticed, so this many listings are needed only if tracing is denied.
    const LISTINGS: usize = 4;
    let mut seen = HashSet::new();
    for _ in 0..LISTINGS {
        let before = seen.len();
        let listed = thread.siblings().unwrap_or_else(|_| vec![thread]);
        listed.into_iter().filter(|it| seen.insert(*it)).for_each(|it| visit(Tracee(it.0)));
        if seen.len() == before {
            return;
        }
    }
}

//! Schedules the probes that the wrapper runs itself after each start of the program. Pure: the supervisor runs their commands.
//!
//! The kubelet cannot tell when a program has started: to it, the standby has been ready all along. So the wrapper runs the startup,
//! readiness and liveness probes in turn, each until it passes. It retries sooner than the kubelet would, because clients are waiting.
//! For the same reason, only the liveness probe waits for its initial delay.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ffi::OsString;
use std::time::Duration;

use outrigger_settings::singleton::{self, Container};

use super::seconds;
use crate::options::Startup;

const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// The probes, in the order in which they must pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Startup,
    Readiness,
    Liveness,
}

impl Kind {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Startup => "startup",
            Self::Readiness => "readiness",
            Self::Liveness => "liveness",
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    Wait,
    /// Run this command, and report its end to [`Probes::finished`].
    Start(Vec<OsString>),
    /// Kill the command, whose time is over.
    Abort,
}

#[derive(Debug)]
struct Probe {
    kind: Kind,
    command: Vec<OsString>,
    first_at: Duration,
    period: Duration,
    timeout: Duration,
    successes: u32,
    /// If an attempt from this time on fails, the program is stopped.
    last_at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Probes {
    pending: VecDeque<Probe>,
    /// When the running attempt began.
    attempt: Option<Duration>,
    next_at: Duration,
    successes: u32,
    has_failed: bool,
}

impl Probes {
    /// `start` is when the program started.
    pub(super) fn new(startup: &Startup, container: Option<&Container>, start: Duration) -> Self {
        let period = seconds(startup.startup_period);
        let counts_from = start + seconds(startup.startup_delay);
        let startup = (!startup.startup_probe.is_empty()).then(|| Probe {
            kind: Kind::Startup,
            command: startup.startup_probe.clone(),
            first_at: start,
            period,
            timeout: container.and_then(|container| container.startup_timeout).map_or(period, seconds),
            successes: 1,
            last_at: counts_from.saturating_add(period.saturating_mul(startup.startup_attempts)),
        });
        let later = |kind: Kind, probe: &singleton::Probe| Probe {
            kind,
            command: probe.command.iter().map(OsString::from).collect(),
            first_at: if kind == Kind::Liveness { start + seconds(probe.delay) } else { start },
            period: seconds(probe.period),
            timeout: seconds(probe.timeout),
            successes: probe.successes,
            last_at: Duration::MAX,
        };
        let readiness = container.and_then(|it| Some(later(Kind::Readiness, it.readiness.as_ref()?)));
        let liveness = container.and_then(|it| Some(later(Kind::Liveness, it.liveness.as_ref()?)));
        Self { pending: [startup, readiness, liveness].into_iter().flatten().collect(), ..Self::default() }
    }

    /// The first probe that has not passed yet.
    pub(super) fn awaited(&self) -> Option<Kind> {
        self.pending.front().map(|probe| probe.kind)
    }

    /// Whether the startup probe has used up its attempts.
    pub(super) const fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(super) fn step(&mut self, now: Duration) -> Action {
        let Some(probe) = self.pending.front().filter(|_| !self.has_failed) else { return Action::Wait };
        match self.attempt {
            Some(began) if now >= began + probe.timeout => Action::Abort,
            None if now >= self.next_at.max(probe.first_at) => {
                self.attempt = Some(now);
                Action::Start(probe.command.clone())
            }
            Some(_) | None => Action::Wait,
        }
    }

    pub(super) fn finished(&mut self, has_passed: bool, now: Duration) {
        let Some(began) = self.attempt.take() else { return };
        let Some(probe) = self.pending.front() else { return };
        self.successes = if has_passed { self.successes + 1 } else { 0 };
        self.has_failed = !has_passed && began >= probe.last_at;
        if has_passed && self.successes >= probe.successes {
            self.pending.pop_front();
            self.successes = 0;
            self.next_at = now;
        } else if has_passed || probe.kind == Kind::Liveness {
            self.next_at = began + probe.period;
        } else {
            // The pause grows with the wait. A slow probe takes at most half of the time, and so of a CPU limit.
            let pause = ((now - probe.first_at) / 4).clamp(SHORTEST_PAUSE, LONGEST_PAUSE).max(now - began);
            self.next_at = (now + pause).min(began + probe.period);
        }
    }
}

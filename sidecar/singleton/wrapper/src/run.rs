//! Decides how one run of the program ends. Pure: the supervisor passes in what it has observed, and carries out the action.
//!
//! A program must have exited before its lease can expire. Within that limit it is stopped as a container would be: the preStop hook,
//! a signal to the main process, the grace period, and then SIGKILL. Before a planned stop, the gate's connections get a bounded time.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::state::Deadlines;

/// How long the other processes get to end by themselves after the main one, so that a `tee` can write the last output.
const LINGER: Duration = Duration::from_millis(300);

/// How long the gate's busy connections delay a planned stop.
pub(super) const DRAIN: Duration = Duration::from_secs(5);

/// What the wrapper does once no program runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// It exits with this code.
    Exit(u8),
    /// It goes to the back of the queue.
    Requeue,
    /// It is a standby that was told to stop.
    Withdraw,
}

/// Why a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The leadership is lost, or cannot be confirmed.
    Deposed,
    /// The operator has asked for a handover.
    HandOver,
    /// The main process has exited with this code.
    Exited(u8),
    /// The startup probe has failed, or the program has a process that the wrapper could not stop.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Wait,
    RunPreStop,
    TerminateMain,
    TerminateAll,
    KillAll,
    Finish(End),
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Observed {
    pub(super) now: Duration,
    pub(super) deadlines: Deadlines,
    /// The wrapper itself was told to stop.
    pub(super) is_stopping: bool,
    pub(super) is_handover_requested: bool,
    /// See [`Cause::Failed`].
    pub(super) has_failed: bool,
    /// A connection through the gate is busy.
    pub(super) has_busy_clients: bool,
    pub(super) is_pre_stop_running: bool,
    /// That of the main process.
    pub(super) exit_code: Option<u8>,
    /// No process of the program is left.
    pub(super) is_gone: bool,
}

impl Observed {
    /// Whether the run has a reason to end.
    pub(super) fn is_ending(&self) -> bool {
        self.is_stopping || first_cause(self, self.now >= self.deadlines.terminate).is_some()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Running,
    PreStop,
    MainTerminated,
    Lingering { until: Duration },
    AllTerminated,
}

#[derive(Debug)]
pub(super) struct Run {
    grace: Duration,
    stage: Stage,
    cause: Option<Cause>,
    /// The end of the grace period, once that has begun.
    kill_at: Duration,
    /// When a planned stop was asked for.
    draining_since: Option<Duration>,
    /// When it could reach the program.
    drained_at: Option<Duration>,
}

impl Run {
    pub(super) const fn new(grace: Duration) -> Self {
        Self {
            grace,
            stage: Stage::Running,
            cause: None,
            kill_at: Duration::MAX,
            draining_since: None,
            drained_at: None,
        }
    }

    pub(super) const fn cause(&self) -> Option<Cause> {
        self.cause
    }

    /// Whether a planned stop was asked for, and may now reach the program.
    pub(super) const fn is_drained(&self) -> bool {
        self.drained_at.is_some()
    }

    /// Whether the gate's connections have had their time. A program that waits for a WebSocket to close would keep new clients waiting.
    pub(super) fn gives_up_clients(&self, now: Duration) -> bool {
        self.drained_at.is_some_and(|at| now >= at + self.grace / 2)
    }

    pub(super) fn step(&mut self, seen: &Observed) -> Action {
        if seen.is_stopping || seen.is_handover_requested {
            let since = *self.draining_since.get_or_insert(seen.now);
            if !seen.has_busy_clients || seen.now >= since + DRAIN {
                self.drained_at.get_or_insert(seen.now);
            }
        }
        let is_deposed = seen.now >= seen.deadlines.terminate;
        self.cause = self.cause.or_else(|| first_cause(seen, is_deposed));
        let Some(cause) = self.cause else { return Action::Wait };
        if seen.is_gone {
            return Action::Finish(end(cause, seen));
        }
        if seen.now >= self.kill_at.min(seen.deadlines.kill) {
            return Action::KillAll;
        }
        match self.stage {
            Stage::AllTerminated => Action::Wait,
            _ if is_deposed || cause == Cause::Failed => self.terminate_all(seen.now + self.grace),
            Stage::Lingering { until } if seen.now < until => Action::Wait,
            // A shell dies of SIGTERM without passing it on, so its children get their own, and the grace period.
            Stage::Lingering { .. } if seen.is_stopping || cause == Cause::HandOver => {
                self.terminate_all(seen.now + self.grace)
            }
            // After a crash, clients wait for the standby.
            Stage::Lingering { .. } => self.terminate_all(seen.now + LINGER),
            _ if seen.exit_code.is_some() => {
                self.stage = Stage::Lingering { until: seen.now + LINGER };
                Action::Wait
            }
            Stage::Running if !self.is_drained() => Action::Wait,
            Stage::Running => {
                self.kill_at = seen.now + self.grace;
                self.stage = Stage::PreStop;
                Action::RunPreStop
            }
            Stage::PreStop if !seen.is_pre_stop_running => {
                self.stage = Stage::MainTerminated;
                Action::TerminateMain
            }
            Stage::PreStop | Stage::MainTerminated => Action::Wait,
        }
    }

    fn terminate_all(&mut self, kill_at: Duration) -> Action {
        self.stage = Stage::AllTerminated;
        self.kill_at = self.kill_at.min(kill_at);
        Action::TerminateAll
    }
}

fn first_cause(seen: &Observed, is_deposed: bool) -> Option<Cause> {
    // The watchdog kills the program of a frozen wrapper, so an exit after the deadline is not a crash.
    if is_deposed {
        Some(Cause::Deposed)
    } else if let Some(code) = seen.exit_code {
        Some(Cause::Exited(code))
    } else if seen.is_stopping {
        None
    } else if seen.has_failed {
        Some(Cause::Failed)
    } else {
        seen.is_handover_requested.then_some(Cause::HandOver)
    }
}

fn end(cause: Cause, seen: &Observed) -> End {
    match cause {
        Cause::Exited(code) => End::Exit(code),
        _ if seen.is_stopping => End::Exit(seen.exit_code.unwrap_or(0)),
        Cause::Failed => End::Exit(1),
        Cause::Deposed | Cause::HandOver => End::Requeue,
    }
}

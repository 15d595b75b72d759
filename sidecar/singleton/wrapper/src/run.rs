//! Decides how one run of the program ends. Pure: the supervisor passes in what it has observed, and carries out the action.
//!
//! A program must have exited before its lease can expire. Within that limit it is stopped as a container would be: the preStop hook,
//! a signal to the main process, the grace period, and then SIGKILL.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::state::Deadlines;

/// How long the other processes get to end by themselves after the main one, so that a `tee` can write the last output.
const LINGER: Duration = Duration::from_millis(300);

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
    pub(super) is_pre_stop_running: bool,
    /// That of the main process.
    pub(super) exit_code: Option<u8>,
    /// No process of the program is left.
    pub(super) is_gone: bool,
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
}

impl Run {
    pub(super) const fn new(grace: Duration) -> Self {
        Self { grace, stage: Stage::Running, cause: None, kill_at: Duration::MAX }
    }

    pub(super) const fn cause(&self) -> Option<Cause> {
        self.cause
    }

    pub(super) fn step(&mut self, seen: &Observed) -> Action {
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

//! What the application's port has seen of the replica, and the state that follows from it.

use std::ops::Range;
use std::time::{Duration, Instant};

use outrigger_core::app_log::AppLog;
use outrigger_proto::v1::ReportFailureRequest;
use outrigger_proto::v1::application_status::State;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_shell::app::version::{Supported, Unsupported};

use super::problems::{self, Problems};

/// Commands that an application may lack, in bytes, and still count as up to date.
const BEHIND_BYTES: u64 = 4 << 20;
/// An application that answers nothing for this long hangs.
pub(super) const HANGS_AFTER: Duration = Duration::from_secs(30);
/// An application whose connection ends so often before it answers the same command crashes over it.
pub(super) const CRASHES: u32 = 3;
/// The remedy for a second state machine.
pub(super) const ONE_MACHINE: &str =
    "run one state machine per member, and use the client that only proposes in other processes";

/// What the application's port has seen.
#[derive(Clone, Debug)]
pub(super) struct Seen {
    /// What the application calls itself; `None` while none is connected.
    pub(super) instance: Option<String>,
    /// Since when that is so.
    pub(super) since: Instant,
    /// The last command that it has answered.
    pub(super) answered: u64,
    /// The last command that it was given.
    pub(super) sent: u64,
    /// Since when it has answered nothing although it should.
    pub(super) waits_since: Option<Instant>,
    /// The command that was to be answered when the connection ended last, and how often in a row.
    pub(super) ended_at: (u64, u32),
    /// The last command that it had been given then.
    pub(super) suspects: Range<u64>,
    /// `AppHello.machine` of the last replica that connected.
    pub(super) machine: String,
    pub(super) problems: Problems,
    /// The versions of the last replica that connected.
    pub(super) supported: Supported,
    /// Why the last replica was refused, until another one connects.
    pub(super) unsupported: Option<Unsupported>,
    /// When the ping that has no response yet was sent, or the replica last answered since.
    pub(super) pinged_at: Option<Instant>,
}

impl Seen {
    /// For how long the replica has owed a response without sending any.
    pub(super) fn silent_for(&self, now: Instant) -> Duration {
        self.waits_since
            .or(self.pinged_at)
            .map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// The failure of load or apply that has stopped the replica.
    fn crash(&self) -> Option<&ReportFailureRequest> {
        self.problems
            .worst()
            .filter(|failure| matches!(failure.operation(), Operation::Load | Operation::Apply))
    }

    /// The command that it has to apply next, or has failed on; 0 for the saved state.
    pub(super) fn next(&self, log: &AppLog) -> u64 {
        match self.crash() {
            Some(failure) if failure.operation() == Operation::Apply => failure.number,
            Some(_) => 0,
            None if gets_state(self.answered, log) => 0,
            None => self.answered + 1,
        }
    }

    /// A skipped command crashes nothing any more, even if the replica has not restarted yet.
    pub(super) fn forget_skipped(&mut self, log: &AppLog) {
        let is_skipped = |number| log.command(number).is_some_and(|command| command.skipped);
        if self.problems.failure(Operation::Apply).is_some_and(|failure| is_skipped(failure.number)) {
            self.problems.succeeded(Operation::Apply);
        }
        if is_skipped(self.ended_at.0) {
            self.ended_at = (0, 0);
        }
    }
}

/// Whether the application gets the saved state next.
fn gets_state(answered: u64, log: &AppLog) -> bool {
    answered < log.before().number || (answered == 0 && log.snapshot().is_some())
}

/// Adds the reported failure, a refused second state machine and a held command to a status message.
pub(super) fn with_problems(message: String, seen: &Seen, now: Instant, log: &AppLog) -> String {
    let refused = seen.instance.as_ref().and_then(|connected| seen.problems.refused(connected, now));
    let refused =
        refused.map(|refused| format!("a second state machine ({refused}) is refused: {ONE_MACHINE}"));
    let held = log
        .hold()
        .map(|hold| format!("command {} is held while a skip waits for confirmations", hold.number));
    let parts = [seen.problems.worst().map(problems::describe), Some(message), refused, held];
    parts.into_iter().flatten().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("; ")
}

/// What the application's state is, and what to say of it.
pub(super) fn judge(seen: &Seen, now: Instant, log: &AppLog) -> (State, String) {
    let for_seconds = |since: Instant| now.saturating_duration_since(since).as_secs();
    let is_loading = gets_state(seen.answered, log);
    let next =
        if is_loading { "the saved state".to_owned() } else { format!("command {}", seen.answered + 1) };
    let remedy = || match seen.next(log) {
        0 => "deploy a version that can load the saved state".to_owned(),
        number => format!(
            "deploy a version that can apply the command, or run `outrigger app show {number}` and `outrigger app skip {number}`"
        ),
    };
    if let Some(refusal) = seen.unsupported {
        return (State::UnsupportedVersion, refusal.to_string());
    }
    if seen.crash().is_some() {
        return (State::Crashing, remedy());
    }
    if let (command, times @ CRASHES..) = seen.ended_at
        && command == seen.answered + 1
    {
        let said =
            format!("it has ended {times} times before it answered {next}: see its log, and {}", remedy());
        return (State::Crashing, said);
    }
    if seen.instance.is_none() {
        return (State::Absent, format!("no application is connected for {} s", for_seconds(seen.since)));
    }
    if let Some(since) = seen.waits_since.filter(|since| now.saturating_duration_since(*since) >= HANGS_AFTER)
    {
        return (State::Hung, format!("{next} has no answer for {} s", for_seconds(since)));
    }
    if seen.silent_for(now) >= HANGS_AFTER {
        return (State::Hung, format!("a ping has no response for {} s", seen.silent_for(now).as_secs()));
    }
    if is_loading {
        return (State::Loading, "it loads the saved state".to_owned());
    }
    if log.bytes_after(seen.answered) > BEHIND_BYTES {
        return (State::CatchingUp, format!("{} commands behind", log.last().number - seen.answered));
    }
    if seen.problems.failure(Operation::Save).is_some() {
        return (State::NotSaved, String::new());
    }
    if log.limit_bytes() > 0 && log.size_bytes() > log.limit_bytes() / 4 * 3 {
        let said = "no application saves its state, and there will be no space for commands: see the logs of all of them";
        return (State::NotSaved, said.to_owned());
    }
    (State::Live, String::new())
}

//! Errors that the state machine has reported, and second state machines that were refused.
//!
//! Their text comes from the application, so it is bounded and escaped before it is kept.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outrigger_proto::v1::ReportFailureRequest as Failure;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_text::{LogThrottle, printable};

/// How much of an error is kept (docs/reference/limits.md).
const MAX_ERROR_BYTES: usize = 1024;
/// How much of an instance name is kept.
const MAX_INSTANCE_BYTES: usize = 100;
/// A refused state machine retries every few seconds. After this time without an attempt it is gone.
const REFUSED_FOR: Duration = Duration::from_secs(10);

/// The problems that have not cleared yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Problems {
    /// The last failure of each operation, and the throttle for its repetitions.
    failures: BTreeMap<Operation, (Failure, LogThrottle)>,
    refused: Option<Refused>,
}

#[derive(Clone, Debug)]
struct Refused {
    instance: String,
    at: Instant,
    throttle: LogThrottle,
}

impl Problems {
    /// Keeps a failure. Returns its description if it is to be logged.
    pub(super) fn failed(&mut self, mut failure: Failure, now: Instant) -> Option<String> {
        failure.error = error_text(&failure.error);
        let repeated =
            self.failures.get(&failure.operation()).filter(|(last, _)| last.error == failure.error);
        let mut throttle = repeated.map_or(LogThrottle::new(1), |(_, throttle)| *throttle);
        let description = throttle.admit(now).map(|_| describe(&failure));
        self.failures.insert(failure.operation(), (failure, throttle));
        description
    }

    /// Clears the failure of an operation that has worked.
    pub(super) fn succeeded(&mut self, operation: Operation) {
        self.failures.remove(&operation);
    }

    /// Clears the failures of apply and load that a replica at `position` has got past.
    pub(super) fn reached(&mut self, position: u64) {
        self.failures.retain(|operation, (failure, _)| {
            !matches!(operation, Operation::Apply | Operation::Load) || position < failure.number.max(1)
        });
    }

    /// The failure of this operation.
    pub(super) fn failure(&self, operation: Operation) -> Option<&Failure> {
        self.failures.get(&operation).map(|(failure, _)| failure)
    }

    /// The failure that matters most. A load comes before an apply, because the replica no longer gets that far.
    pub(super) fn worst(&self) -> Option<&Failure> {
        [Operation::Load, Operation::Apply, Operation::Save, Operation::Digest]
            .into_iter()
            .find_map(|operation| self.failure(operation))
    }

    /// Notes a refused state machine. Returns its name if the refusal is to be logged.
    pub(super) fn refuse(&mut self, instance: &str, now: Instant) -> Option<String> {
        let instance = instance_name(instance);
        let mut throttle = self.refused.as_ref().map_or(LogThrottle::new(1), |last| last.throttle);
        let to_log = throttle.admit(now).map(|_| instance.clone());
        self.refused = Some(Refused { instance, at: now, throttle });
        to_log
    }

    /// The second state machine that is being refused while `connected` is the replica.
    pub(super) fn refused(&self, connected: &str, now: Instant) -> Option<&str> {
        let refused = self.refused.as_ref()?;
        (refused.instance != connected && now < refused.at + REFUSED_FOR).then_some(refused.instance.as_str())
    }
}

/// One line that names the operation and its error.
pub(super) fn describe(failure: &Failure) -> String {
    let Failure { number, error, .. } = failure;
    match failure.operation() {
        Operation::Apply => format!("apply failed on command {number}: {error}"),
        Operation::Load => format!("load failed on the state saved at command {number}: {error}"),
        Operation::Save => format!("save failed: {error}"),
        Operation::Digest => format!("digest failed: {error}"),
        Operation::Unspecified => format!("an unknown operation failed: {error}"),
    }
}

/// An error of the application, bounded and safe to print.
#[must_use]
pub fn error_text(error: &str) -> String {
    bounded(error.trim(), MAX_ERROR_BYTES)
}

/// `AppHello.instance`, safe to print.
pub(super) fn instance_name(instance: &str) -> String {
    bounded(instance, MAX_INSTANCE_BYTES)
}

/// The start of `text` with control characters escaped, in at most `bytes` bytes.
fn bounded(text: &str, bytes: usize) -> String {
    prefix(&printable(prefix(text, bytes)), bytes).to_owned()
}

/// The longest start of `text` with at most `bytes` bytes.
pub(super) fn prefix(text: &str, bytes: usize) -> &str {
    (0..=bytes.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(operation: Operation, number: u64, error: &str) -> Failure {
        Failure { operation: operation.into(), number, error: error.to_owned() }
    }

    #[test]
    fn an_error_is_bounded_and_has_no_control_characters() {
        let mut problems = Problems::default();
        let error = format!("a\x1b[2J\nb{}", "é".repeat(2000));
        problems.failed(failure(Operation::Save, 1, &error), Instant::now());
        let kept = &problems.worst().unwrap().error;
        assert!(kept.starts_with("a\\u{1b}[2J\\nbé"), "{kept}");
        assert!((MAX_ERROR_BYTES - 1..=MAX_ERROR_BYTES).contains(&kept.len()));
    }

    #[test]
    fn a_failure_clears_only_when_its_operation_works() {
        let (mut problems, now) = (Problems::default(), Instant::now());
        for (operation, number) in [(Operation::Save, 1), (Operation::Apply, 7), (Operation::Load, 5)] {
            problems.failed(failure(operation, number, "no"), now);
        }
        let mut worst_at = |position| {
            problems.reached(position);
            problems.worst().map(Failure::operation)
        };
        let expected = [Operation::Load, Operation::Apply, Operation::Save].map(Some);
        assert_eq!([worst_at(0), worst_at(6), worst_at(7)], expected);
        problems.succeeded(Operation::Save);
        assert_eq!(problems.worst(), None);
    }

    #[test]
    fn a_repeated_problem_is_logged_once_an_interval() {
        let (mut problems, start) = (Problems::default(), Instant::now());
        let logged = [0, 9, 10, 19].map(|seconds| {
            let now = start + Duration::from_secs(seconds);
            let save = problems.failed(failure(Operation::Save, seconds, "no"), now);
            (save.is_some(), problems.refuse("worker/2", now).is_some())
        });
        assert_eq!(logged, [(true, true), (false, false), (true, true), (false, false)]);
        let last = start + Duration::from_secs(19);
        assert_eq!(problems.refused("worker/1", last), Some("worker/2"));
        assert_eq!(problems.refused("worker/2", last), None, "it has taken over");
        assert_eq!(problems.refused("worker/1", last + REFUSED_FOR), None, "it is gone");
    }
}

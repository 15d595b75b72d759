//! How the application beside this member does: for its probe, metrics, and the member's status.

mod problems;
mod seen;

use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use outrigger_core::app_log::AppLog;
use outrigger_core::status::ReplicaReport;
use outrigger_proto::v1::application_status::State;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_proto::v1::{AppHello, ApplicationStatus, NextVersion, ReportFailureRequest, VersionRange};
use outrigger_shell::app::health::HealthMeter;
use outrigger_shell::app::lag::LagMeter;
use outrigger_shell::app::version::{Supported, Unsupported};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use self::problems::Problems;
pub use self::problems::error_text;
use self::seen::{ONE_MACHINE, Seen, judge, with_problems};
use super::divergence::DivergenceMonitor;
use super::{One, clamp};

/// How much of `AppHello.machine` is kept.
const MAX_MACHINE_BYTES: usize = 256;
/// What is known of the application; of nothing while the member feeds none.
#[derive(Debug, Default)]
pub struct ApplicationMetrics {
    seen: Mutex<Option<Seen>>,
    divergence: DivergenceMonitor,
    next_version: ArcSwapOption<NextVersion>,
    version: Gauge,
    connections: Counter,
    saved: Counter,
    not_saved: Counter,
    lost: Counter,
    batched: Counter,
    overloaded: Counter,
    lag: Gauge<f64, AtomicU64>,
    state: Family<One, Gauge>,
    position: Gauge,
    last: Gauge,
    commands_bytes: Gauge,
    limit_bytes: Gauge,
    snapshot_command: Gauge,
    snapshot_bytes: Gauge,
}

impl ApplicationMetrics {
    fn seen(&self) -> MutexGuard<'_, Option<Seen>> {
        // A panic leaves no change half done, so a poisoned lock can be used.
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Compares the application with those of the other members.
    #[must_use]
    pub const fn divergence(&self) -> &DivergenceMonitor {
        &self.divergence
    }

    /// The port is open: from now on an application is expected.
    pub fn expected(&self) {
        *self.seen() = Some(Seen {
            instance: None,
            since: Instant::now(),
            answered: 0,
            sent: 0,
            waits_since: None,
            ended_at: (0, 0),
            suspects: 0..0,
            machine: String::new(),
            problems: Problems::default(),
            supported: Supported::default(),
            unsupported: None,
            pinged_at: None,
        });
    }

    /// An application has connected with this position. Returns the commands over one of which it may have ended before.
    pub fn connected(&self, hello: &AppHello) -> Range<u64> {
        let AppHello { instance, position, machine, .. } = hello;
        self.connections.inc();
        let mut seen = self.seen();
        if let Some(seen) = seen.as_mut() {
            (seen.instance, seen.since) = (Some(problems::instance_name(instance)), Instant::now());
            (seen.answered, seen.sent, seen.waits_since) = (*position, *position, None);
            seen.supported = Supported { min: hello.min_version, max: hello.version };
            (seen.unsupported, seen.pinged_at) = (None, None);
            problems::prefix(machine, MAX_MACHINE_BYTES).clone_into(&mut seen.machine);
            if !hello.offers_digest {
                // This version is never asked for a digest, so nothing else would clear the failure.
                seen.problems.succeeded(Operation::Digest);
            }
        }
        seen.as_ref().map_or(0..0, |seen| seen.suspects.clone())
    }

    /// It has answered up to this command, and was given those up to `sent`.
    pub fn answered(&self, answered: u64, sent: u64) {
        if let Some(seen) = self.seen().as_mut() {
            if sent <= answered {
                seen.waits_since = None;
            } else if seen.waits_since.is_none() || seen.answered != answered {
                seen.waits_since = Some(Instant::now());
            }
            if seen.answered != answered {
                seen.pinged_at = seen.pinged_at.map(|_| Instant::now());
            }
            (seen.answered, seen.sent) = (answered, sent);
            seen.problems.reached(answered);
        }
    }

    /// Whether to send a ping now, because the replica owes no other response.
    #[must_use]
    pub fn begin_ping(&self) -> bool {
        let mut seen = self.seen();
        let idle = seen.as_mut().filter(|seen| seen.waits_since.or(seen.pinged_at).is_none());
        idle.map(|seen| seen.pinged_at = Some(Instant::now())).is_some()
    }

    /// The replica has responded to the ping.
    pub fn end_ping(&self) {
        if let Some(seen) = self.seen().as_mut() {
            seen.pinged_at = None;
        }
    }

    /// Notes and logs that a replica is refused for its versions, unless another one is connected.
    pub fn unsupported(&self, refusal: Unsupported) {
        let before = self.seen().as_mut().filter(|seen| seen.instance.is_none()).map(|seen| {
            // They were the previous build's.
            seen.problems = Problems::default();
            seen.unsupported.replace(refusal)
        });
        if before.is_some_and(|before| before != Some(refusal)) {
            tracing::error!("the application is refused: {refusal}");
        }
    }

    /// What the leader needs to know of the replica. `now` is the meter's clock.
    pub fn report(&self, log: &AppLog, meter: &mut HealthMeter, now: Duration) -> ReplicaReport {
        let seen = self.seen().clone().filter(|seen| seen.instance.is_some());
        let version = seen.as_ref().map(|seen| seen.supported.max);
        let is_up = |seen: &Seen| {
            matches!(judge(seen, Instant::now(), log).0, State::Live | State::NotSaved | State::Hung)
        };
        ReplicaReport {
            health: meter.observe(now, seen.filter(is_up).map(|seen| seen.silent_for(Instant::now()))),
            version,
        }
    }

    /// Updates the replica's lag. `now` is the meter's clock.
    pub fn measure_lag(&self, log: &AppLog, meter: &mut LagMeter, now: Duration) {
        let position = self.seen().as_ref().map_or(log.last().number, |seen| seen.answered);
        self.lag.set(meter.observe(now, position, log.last().number).as_secs_f64());
    }

    /// A proposal was refused because of the replica's backlog.
    pub fn overloaded(&self) {
        self.overloaded.inc();
    }

    /// Publishes the next rise of the version, which only a leader knows.
    pub fn set_next_version(&self, next: Option<NextVersion>) {
        self.next_version.store(next.map(Arc::new));
    }

    /// Notes and logs that a second state machine is refused. Returns the instance and the machine of the connected one.
    #[must_use]
    pub fn refuse(&self, hello: &AppHello) -> (String, String) {
        let mut guard = self.seen();
        let Some(seen) = guard.as_mut() else { return Default::default() };
        let (connected, machine) = (seen.instance.clone().unwrap_or_default(), seen.machine.clone());
        let to_log = seen.problems.refuse(&hello.instance, Instant::now());
        drop(guard);
        if let Some(refused) = to_log {
            tracing::warn!(connected, refused, "a second state machine is refused: {ONE_MACHINE}");
        }
        (connected, machine)
    }

    /// Keeps and logs an error of the state machine.
    pub fn failed(&self, failure: ReportFailureRequest) {
        let to_log = self.seen().as_mut().and_then(|seen| seen.problems.failed(failure, Instant::now()));
        if let Some(description) = to_log {
            tracing::error!("the application's {description}");
        }
    }

    /// Clears the reported failure of a save or a digest, because one has worked.
    pub fn succeeded(&self, operation: Operation) {
        if let Some(seen) = self.seen().as_mut() {
            seen.problems.succeeded(operation);
        }
    }

    /// Its connection has ended.
    pub fn ended(&self) {
        if let Some(seen) = self.seen().as_mut() {
            (seen.instance, seen.since) = (None, Instant::now());
            if seen.waits_since.take().is_some() {
                let (at, times) = seen.ended_at;
                let next = seen.answered + 1;
                seen.ended_at = (next, if at == next { times.saturating_add(1) } else { 1 });
                seen.suspects = next..seen.sent + 1;
            }
        }
    }

    /// Its state was saved.
    pub fn saved(&self) {
        self.saved.inc();
        self.succeeded(Operation::Save);
    }

    /// It was asked to save its state, and that failed.
    pub fn not_saved(&self) {
        self.not_saved.inc();
    }

    /// This many proposals have arrived in a batch.
    pub fn batched(&self, proposals: u64) {
        self.batched.inc_by(proposals);
    }

    /// A caller lost its result, because the application connected anew.
    pub fn result_lost(&self) {
        self.lost.inc();
    }

    /// How it does, with this log of commands; `None` while the member feeds none.
    #[must_use]
    pub fn status(&self, log: &AppLog) -> Option<ApplicationStatus> {
        let mut seen = self.seen().clone()?;
        seen.forget_skipped(log);
        let (state, message) = judge(&seen, Instant::now(), log);
        let message = with_problems(message, &seen, Instant::now(), log);
        let refused = seen.unsupported.map(|refusal| refusal.supported);
        let supported = seen.instance.as_ref().map(|_| seen.supported).or(refused);
        let version = log.versions().current();
        Some(ApplicationStatus {
            state: state.into(),
            divergence: self.divergence.status(),
            message,
            failure: seen.problems.worst().map(problems::describe).unwrap_or_default(),
            next: seen.next(log),
            version,
            supported: supported.map(|Supported { min, max }| VersionRange { min, max }),
            next_version: self.version_after(version),
            // It is in the cluster's metadata, from where the admin service adds it.
            changed_result: String::new(),
            instance: seen.instance.unwrap_or_default(),
            position: seen.answered,
            last_command: log.last().number,
            lag_ms: if seen.answered < log.last().number { (self.lag.get() * 1000.0) as u64 } else { 0 },
            commands_bytes: log.size_bytes(),
            limit_bytes: log.limit_bytes(),
            snapshot_command: log.snapshot().map_or(0, |saved| saved.at.number),
            snapshot_bytes: log.snapshot().map_or(0, |saved| saved.size_bytes()),
        })
    }

    /// The pending version, which only the leader knows.
    pub fn version_after(&self, version: u32) -> Option<NextVersion> {
        self.next_version.load().as_deref().filter(|next| next.version > version).cloned()
    }

    pub(super) fn refresh(&self, log: &AppLog) {
        self.divergence.refresh();
        self.state.clear();
        let Some(status) = self.status(log) else { return };
        let word = status.state().as_str_name().to_lowercase();
        self.state.get_or_create(&[("state", word)]).set(1);
        for (gauge, value) in [
            (&self.position, status.position),
            (&self.version, status.version.into()),
            (&self.last, status.last_command),
            (&self.commands_bytes, status.commands_bytes),
            (&self.limit_bytes, status.limit_bytes),
            (&self.snapshot_command, status.snapshot_command),
            (&self.snapshot_bytes, status.snapshot_bytes),
        ] {
            gauge.set(clamp(value));
        }
    }

    pub(super) fn register(&self, to: &mut Registry) {
        self.divergence.register(to);
        to.register(
            "app_state",
            "1 for the application's current state (docs/guides/state-machine.md)",
            self.state.clone(),
        );
        to.register(
            "app_position",
            "The last command that the application has applied",
            self.position.clone(),
        );
        to.register("app_version", "The cluster's application version", self.version.clone());
        to.register("app_last_command", "The last command of the application", self.last.clone());
        to.register("app_commands_bytes", "Size of the retained commands", self.commands_bytes.clone());
        to.register(
            "app_limit_bytes",
            "Size limit of the retained commands, and of a saved state",
            self.limit_bytes.clone(),
        );
        to.register(
            "app_snapshot_command",
            "The last command in the saved state",
            self.snapshot_command.clone(),
        );
        to.register("app_snapshot_size_bytes", "Size of the saved state", self.snapshot_bytes.clone());
        to.register(
            "app_connections",
            "Connections of applications to this member",
            self.connections.clone(),
        );
        to.register(
            "app_snapshots_saved",
            "States that this member's application has saved",
            self.saved.clone(),
        );
        to.register("app_snapshots_failed", "States that could not be saved", self.not_saved.clone());
        to.register(
            "app_lag_seconds",
            "How long the replica's next command has been waiting",
            self.lag.clone(),
        );
        to.register(
            "app_overload_refusals",
            "Proposals refused because the replica would not have applied them in time",
            self.overloaded.clone(),
        );
        to.register("app_results_lost", "Applied commands whose callers got no result", self.lost.clone());
        to.register("app_batched_proposals", "Proposals that arrived in batches", self.batched.clone());
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::seen::{CRASHES, HANGS_AFTER};
    use super::*;

    fn log(commands: usize, length: usize) -> AppLog {
        AppLog::restored(None, std::iter::repeat_n(Bytes::from(vec![7; length]), commands))
    }

    fn hello(instance: &str) -> AppHello {
        AppHello { instance: instance.to_owned(), ..AppHello::default() }
    }

    fn state(of: &ApplicationMetrics, later: Duration, log: &AppLog) -> State {
        judge(of.seen().as_ref().unwrap(), Instant::now() + later, log).0
    }

    #[test]
    fn an_application_is_absent_live_behind_or_hangs() {
        let (metrics, log) = (ApplicationMetrics::default(), log(3, 3 << 20));
        assert_eq!(metrics.status(&log), None, "the member feeds none");
        metrics.expected();
        assert_eq!(state(&metrics, Duration::ZERO, &log), State::Absent);
        metrics.connected(&hello("counter"));
        metrics.answered(0, 3);
        assert_eq!(state(&metrics, Duration::ZERO, &log), State::CatchingUp);
        metrics.answered(2, 3);
        assert_eq!(state(&metrics, Duration::ZERO, &log), State::Live);
        assert_eq!(state(&metrics, HANGS_AFTER, &log), State::Hung);
        metrics.answered(3, 3);
        assert_eq!(state(&metrics, HANGS_AFTER, &log), State::Live);
        let status = metrics.status(&log).unwrap();
        assert_eq!((status.instance.as_str(), status.position, status.last_command), ("counter", 3, 3));
        metrics.ended();
        assert_eq!(state(&metrics, Duration::ZERO, &log), State::Absent);
    }

    #[test]
    fn an_idle_replica_that_ignores_a_ping_hangs() {
        let (metrics, log) = (ApplicationMetrics::default(), log(0, 0));
        metrics.expected();
        metrics.connected(&hello("counter"));
        assert_eq!([metrics.begin_ping(), metrics.begin_ping()], [true, false]);
        assert_eq!(state(&metrics, HANGS_AFTER, &log), State::Hung);
        metrics.end_ping();
        assert_eq!(state(&metrics, HANGS_AFTER, &log), State::Live);
    }

    #[test]
    fn a_digest_failure_clears_when_a_version_without_digests_connects() {
        let (metrics, log) = (ApplicationMetrics::default(), log(1, 1));
        metrics.expected();
        metrics.failed(ReportFailureRequest {
            operation: Operation::Digest.into(),
            number: 1,
            error: "no".to_owned(),
        });
        for (offers_digest, failure) in [(true, "digest failed: no"), (false, "")] {
            metrics.connected(&AppHello { offers_digest, ..hello("counter") });
            assert_eq!(metrics.status(&log).unwrap().failure, failure);
        }
    }

    #[test]
    fn one_command_that_ends_the_application_again_and_again_is_named() {
        let (metrics, log) = (ApplicationMetrics::default(), log(3, 1));
        metrics.expected();
        for times in 1..=CRASHES {
            assert_ne!(state(&metrics, Duration::ZERO, &log), State::Crashing, "{times}");
            let suspect = metrics.connected(&hello("counter"));
            assert_eq!(suspect, if times == 1 { 0..0 } else { 2..4 });
            metrics.answered(1, 3);
            metrics.ended();
        }
        assert_eq!(state(&metrics, Duration::ZERO, &log), State::Crashing);
        assert!(metrics.status(&log).unwrap().message.contains("before it answered command 2"));
        metrics.connected(&hello("fixed"));
        metrics.answered(2, 3);
        assert_eq!(state(&metrics, Duration::ZERO, &log), State::Live);
    }
}

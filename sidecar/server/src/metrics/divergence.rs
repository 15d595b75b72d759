//! Shares the member's divergence detector between the application's stream and the peers, and reports what it finds.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use outrigger_proto::v1;
use outrigger_shell::app::divergence::{Detector, Report, Side, Subject};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use super::{One, clamp};

/// How long a save waits for the other replicas' results, and how often it asks for them.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug)]
struct Detection {
    detector: Detector,
    logged: Option<Report>,
}

/// The detector with its log lines, status and metrics. It does nothing until it is enabled.
#[derive(Debug, Default)]
pub struct DivergenceMonitor {
    detection: Mutex<Option<Detection>>,
    /// Makes the tasks that poll the voters do so at once.
    wake: watch::Sender<()>,
    diverged_command: Family<One, Gauge>,
    compared_command: Family<One, Gauge>,
    outvoted: Gauge,
    replay_mismatches: Counter,
}

impl DivergenceMonitor {
    fn detection(&self) -> MutexGuard<'_, Option<Detection>> {
        self.detection.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Turns detection on. `seed` is random.
    pub fn enable(&self, seed: u64) {
        *self.detection() = Some(Detection { detector: Detector::new(seed), logged: None });
    }

    /// Runs `work` on the detector; `None` if detection is off.
    pub fn with<T>(&self, work: impl FnOnce(&mut Detector) -> T) -> Option<T> {
        self.detection().as_mut().map(|detection| work(&mut detection.detector))
    }

    /// Changes whenever the voters should be polled at once.
    #[must_use]
    pub fn wakes(&self) -> watch::Receiver<()> {
        self.wake.subscribe()
    }

    /// Polls the voters at once.
    pub fn poll_now(&self) {
        self.wake.send_replace(());
    }

    /// Logs the detector's report if it has changed, and then polls all voters for their digests at the new point.
    pub fn publish(&self) {
        let mut detection = self.detection();
        let Some(Detection { detector, logged }) = detection.as_mut() else { return };
        let report = detector.report();
        if report == *logged {
            return;
        }
        logged.clone_from(&report);
        drop(detection);
        match report {
            Some(report) => {
                tracing::error!(command = report.first.number, "the state machine has diverged: {report}")
            }
            None => tracing::info!("the earlier report of divergence is cleared"),
        }
        self.poll_now();
    }

    /// Logs that a replay gave another result than the replica's earlier run.
    pub fn replay_differs(&self, command: u64) {
        self.replay_mismatches.inc();
        tracing::warn!(
            command,
            "the replayed result differs from this member's earlier one: `apply` has changed or is not deterministic, or `save` and `load` lose state"
        );
    }

    /// Checks that this member's replica may save its state.
    ///
    /// # Errors
    /// The reason, if the replica disagrees with a majority.
    pub fn check_save(&self) -> Result<(), String> {
        let report = self.with(|detector| detector.report().filter(|_| !detector.may_save())).flatten();
        report.map_or(Ok(()), |report| Err(report.to_string()))
    }

    /// Like [`Self::check_save`], after the results up to command `number` have been compared.
    ///
    /// The wait is short: peers that are slow or down must not keep the log from being trimmed.
    ///
    /// # Errors
    /// The reason, if the replica disagrees with a majority.
    pub async fn confirm_save(&self, number: u64) -> Result<(), String> {
        let checked = async {
            while self.with(|detector| detector.is_checked(number)) == Some(false) {
                self.poll_now();
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::time::timeout(CHECK_TIMEOUT, checked).await.ok();
        self.check_save()
    }

    fn report(&self) -> Option<Report> {
        self.with(|detector| detector.report()).flatten()
    }

    pub(super) fn status(&self) -> Option<v1::Divergence> {
        let report = self.report()?;
        let side = match report.side {
            Side::Majority => v1::divergence::Side::Majority,
            Side::Minority => v1::divergence::Side::Minority,
            Side::Undecided => v1::divergence::Side::Undecided,
        };
        Some(v1::Divergence {
            command: report.first.number,
            in_state: report.first.subject == Subject::State,
            side: side.into(),
            message: report.to_string(),
            peers: report.peers.into_keys().collect(),
        })
    }

    pub(super) fn refresh(&self) {
        for (kind, subject) in [("result", Subject::Result), ("state", Subject::State)] {
            if let Some(number) = self.with(|detector| detector.compared(subject)) {
                self.compared_command.get_or_create(&[("kind", kind.to_owned())]).set(clamp(number));
            }
        }
        let report = self.report();
        self.outvoted.set(i64::from(report.as_ref().is_some_and(|report| report.side == Side::Minority)));
        self.diverged_command.clear();
        for (peer, number) in report.into_iter().flat_map(|report| report.peers) {
            self.diverged_command.get_or_create(&[("peer", peer)]).set(clamp(number));
        }
    }

    pub(super) fn register(&self, to: &mut Registry) {
        to.register(
            "app_diverged_command",
            "The first command at which this member's replica differs from that of the voter `peer`",
            self.diverged_command.clone(),
        );
        to.register(
            "app_compared_command",
            "The last command at which a voter's replica was found equal, by `kind`: result or state",
            self.compared_command.clone(),
        );
        to.register(
            "app_outvoted",
            "1 if this member's replica disagrees with a majority",
            self.outvoted.clone(),
        );
        to.register(
            "app_replay_mismatches",
            "Replays that gave another result than this member's replica had given before",
            self.replay_mismatches.clone(),
        );
    }
}

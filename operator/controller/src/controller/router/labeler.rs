//! Labels one cluster's pods after each change of the leader or of a pod, and decides when to try again.
//!
//! A move takes three round trips: the list, the stamps, and the leader's label. At rest there is no request.

use std::sync::atomic::Ordering;
use std::time::Duration;

use outrigger_resources::cluster::leader_service::labels::{self, Action, Answer};
use outrigger_resources::cluster::leader_service::reports::Leader;
use outrigger_text::error_chain;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Shared;
use super::listener::Reported;
use super::pods::{ClusterPods, LabelError};
use super::target::Target;

/// How long a replica without the Lease lets the holder write first. It only avoids conflicts; safety does not depend on it.
pub(super) const HEAD_START: Duration = Duration::from_millis(500);
/// A replica that had to write gives no head start for this long. The holder is probably dead, and a failover is often two changes in a row.
const HOLDER_ABSENT_FOR: Duration = Duration::from_secs(30);
/// How long a terminating leader keeps its label while no successor is known.
///
/// kube-proxy applies endpoint changes at most once a second. Moving the label in one step gets it into the next update, and not the one after.
pub(super) const SUCCESSOR_WAIT: Duration = Duration::from_millis(500);
/// The timeout of a request. It doubles from the fourth failure in a row, so that a slow API server or webhook does not stop all routing.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The holder's wait after a conflict.
const RETRY_AT_ONCE: Duration = Duration::from_millis(20);
/// Another replica's wait after a conflict, which is longer so that two replicas do not collide again. Also the wait after a first failure.
const RETRY_SOON: Duration = Duration::from_millis(100);
/// The wait after repeated errors.
const RETRY_LATER: Duration = Duration::from_secs(1);

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Unchanged,
    Written,
    /// The former leader is still selected too.
    Overlapping,
    /// The stamps or the RaftCluster show that this replica lags.
    Outdated,
}

pub(super) struct Labeler<'a> {
    pub(super) shared: &'a Shared,
    pub(super) target: &'a Target,
    pub(super) reported: watch::Receiver<Reported>,
    pub(super) pod_changes: watch::Receiver<Vec<String>>,
    pub(super) errors: watch::Sender<Option<String>>,
}

impl Labeler<'_> {
    pub(super) async fn run(mut self) {
        let (mut failures, mut written_at) = (0_u32, None::<Instant>);
        let mut is_retry = false;
        loop {
            let is_holder_absent = written_at.is_some_and(|at| at.elapsed() < HOLDER_ABSENT_FOR);
            if !self.holds_lease() && !is_holder_absent && !is_retry {
                sleep(HEAD_START).await;
            }
            self.pod_changes.mark_unchanged();
            let mut used = self.reported.borrow().clone();
            let outcome = self.attempt(&mut used, failures).await;
            let is_outdated = matches!(outcome, Ok(Outcome::Outdated));
            if matches!(outcome, Ok(Outcome::Written | Outcome::Overlapping)) {
                written_at = Some(Instant::now());
            }
            let retry = self.record(outcome, &mut failures);
            is_retry = retry.is_some();
            let is_news =
                |now: &Reported| now.leader != used.leader || (is_outdated && now.version != used.version);
            let changed = tokio::select! {
                changed = self.reported.wait_for(is_news) => changed.map(drop),
                // The attempt's own patches change pods, and must not cut the wait before a retry short.
                changed = self.pod_changes.changed(), if !is_retry => changed,
                () = sleep(retry.unwrap_or_default()), if is_retry => Ok(()),
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Lists the pods and labels them. `used` is set to the report that it acted on.
    async fn attempt(&self, used: &mut Reported, failures: u32) -> Result<Outcome, LabelError> {
        if self.answer(used).is_none() {
            return Ok(Outcome::Unchanged);
        }
        let cluster = &self.target.cluster;
        let patience = REQUEST_TIMEOUT * 2_u32.pow(failures.saturating_sub(2).min(5));
        let pods = ClusterPods { client: self.shared.label_client.current(), cluster, timeout: patience };
        let listed = pods.list().await?;
        let states = Vec::from_iter(listed.iter().map(|pod| labels::read(&cluster.name, pod)));
        if listed
            .iter()
            .zip(&states)
            .any(|(pod, state)| state.is_selected && pod.deletion_timestamp.is_some())
        {
            let mut reported = self.reported.clone();
            let named = reported.wait_for(|now| matches!(now.leader, Leader::Pod(_)));
            drop(timeout(SUCCESSOR_WAIT, named).await);
        }
        // If the leader has changed again during the list, one move is saved.
        *used = self.reported.borrow().clone();
        let Some(answer) = self.answer(used) else { return Ok(Outcome::Unchanged) };
        let whole = labels::decide(&states, answer);
        let action =
            if self.target.is_gated { labels::overlap(&states, whole.clone()) } else { whole.clone() };
        let outcome = if action == whole { Outcome::Written } else { Outcome::Overlapping };
        let (first, leader) = match action {
            Action::None => return Ok(Outcome::Unchanged),
            Action::Wait => return Ok(Outcome::Outdated),
            Action::Write { first, leader } => (first, leader),
        };
        if !labels::is_source_confirmed(&states, answer.source) {
            let live = pods.read_cluster().await?.and_then(|live| live.target(&self.shared.owners));
            if live.as_ref() != Some(self.target) {
                return Ok(Outcome::Outdated);
            }
        }
        pods.write(&listed, first, leader).await.map(|()| outcome)
    }

    fn answer(&self, reported: &Reported) -> Option<Answer> {
        let leader = match &reported.leader {
            Leader::Pod(pod) => self.target.cluster.name.pod_id(pod),
            // The winner's program is not ready yet. Clients wait in the former leader's gate.
            Leader::Unknown if self.target.is_gated => return None,
            Leader::Nobody | Leader::Unknown | Leader::Arbiter => None,
            // Without a quorum no other leader can be elected, so the label stays where it is.
            Leader::Pending | Leader::Unconfirmed => return None,
        };
        Some(Answer { source: self.target.source(), version: reported.version, leader })
    }

    /// Publishes an attempt's error, and returns the wait before it is retried.
    fn record(&self, outcome: Result<Outcome, LabelError>, failures: &mut u32) -> Option<Duration> {
        let (error, retry) = match outcome {
            Ok(Outcome::Overlapping) => return Some(RETRY_AT_ONCE),
            Ok(_) => {
                *failures = 0;
                self.errors.send_replace(None);
                return None;
            }
            Err(LabelError::Conflict) => {
                return Some(if self.holds_lease() { RETRY_AT_ONCE } else { RETRY_SOON });
            }
            Err(error @ LabelError::TimedOut { .. }) => (error.to_string(), Duration::ZERO),
            Err(LabelError::Failed(error)) => (
                error.refusal().unwrap_or_else(|error| error_chain(&error)),
                if *failures == 0 { RETRY_SOON } else { RETRY_LATER },
            ),
        };
        *failures = failures.saturating_add(1);
        self.shared.label_client.reconnect();
        if self.errors.send_replace(Some(error.clone())).is_none() {
            let cluster = &self.target.cluster;
            tracing::warn!(namespace = cluster.namespace, name = %cluster.name, error, "cannot update the role labels");
        }
        Some(retry)
    }

    fn holds_lease(&self) -> bool {
        self.shared.holds_lease.load(Ordering::Relaxed)
    }
}

//! Records the RaftCluster's phase, and compares it with the writer's commits.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::rows::{Commit, now};
use crate::kubectl::Kubectl;

const INTERVAL: Duration = Duration::from_secs(2);
/// How long the phase may be `Healthy` in one outage. The operator allows 30 s without an endpoint. The rest is for the
/// readiness probe, the next reconcile, and Patroni's choice of a synchronous standby.
const HEALTHY_WHILE_DOWN: Duration = Duration::from_secs(60);

/// One reading of the status.
#[derive(Clone, Debug)]
struct Sample {
    at: Duration,
    /// The phase and the reason of `Ready`; empty if the RaftCluster or its status is absent.
    status: String,
}

/// Reads the status until it is dropped.
#[derive(Debug)]
pub(super) struct Phases {
    samples: watch::Receiver<Vec<Sample>>,
    task: JoinHandle<()>,
}

impl Phases {
    pub(super) fn record(kubectl: Kubectl) -> Self {
        let (sender, samples) = watch::channel(Vec::new());
        let task = tokio::spawn(async move {
            let fields = r#"jsonpath={.status.phase} {.status.conditions[?(@.type=="Ready")].reason}"#;
            loop {
                let status = kubectl.run(&["get", "raftcluster/pg", "-o", fields]).await.unwrap_or_default();
                sender.send_modify(|samples| samples.push(Sample { at: now(), status }));
                tokio::time::sleep(INTERVAL).await;
            }
        });
        Self { samples, task }
    }

    /// Checks that the phase was never `Healthy` for long while the writer could not commit.
    pub(super) fn ensure_truthful(&self, commits: &[Commit]) -> Result<()> {
        let samples = self.samples.borrow();
        ensure!(samples.iter().any(Sample::is_healthy), "the phase was never read as Healthy");
        let healthy = longest_healthy_outage(&samples, commits);
        ensure!(healthy <= HEALTHY_WHILE_DOWN, "the phase was Healthy for {healthy:.0?} without a commit");
        Ok(())
    }

    /// One line for each change of the status.
    pub(super) fn history(&self) -> String {
        let mut changes = self.samples.borrow().clone();
        changes.dedup_by(|next, one| next.status == one.status);
        let line = |sample: &Sample| {
            format!("{:>5} s ago: {}\n", now().saturating_sub(sample.at).as_secs(), sample.status)
        };
        changes.iter().map(line).collect()
    }
}

impl Drop for Phases {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Sample {
    fn is_healthy(&self) -> bool {
        self.status.starts_with("Healthy ")
    }
}

/// The most time that the phase was `Healthy` between two commits. Other phases in between do not reset it.
fn longest_healthy_outage(samples: &[Sample], commits: &[Commit]) -> Duration {
    let outages =
        commits.iter().zip(commits.iter().skip(1)).filter(|(one, next)| next.at > one.at + INTERVAL);
    let healthy_time = |(one, next): (&Commit, &Commit)| {
        let spans = samples.iter().zip(samples.iter().skip(1)).filter(|(from, _)| from.is_healthy());
        spans.map(|(from, to)| to.at.min(next.at).saturating_sub(from.at.max(one.at))).sum()
    };
    outages.map(healthy_time).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::super::rows::tests::commits_at;
    use super::*;

    #[test]
    fn healthy_time_adds_up_within_one_outage_only() {
        let samples = [(0, "Healthy "), (40, "Degraded "), (70, "Healthy "), (200, "Healthy ")]
            .map(|(at, status)| Sample { at: Duration::from_secs(at), status: status.to_owned() });
        let healthy = |commits: &[u64]| longest_healthy_outage(&samples, &commits_at(commits)).as_secs();
        assert_eq!(healthy(&[10, 110]), 70);
        assert_eq!(healthy(&[10, 50, 110]), 40);
        assert_eq!(healthy(&[40, 70]), 0);
    }
}

//! A pod that inserts rows through the primary's Service, and the commits that it logged.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::subject::CHANGE;

/// An acknowledged commit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    pub(super) row: u64,
    /// The time since the writer started.
    at: Duration,
    /// Counts the writer's connections from 1.
    pub(super) connection: u32,
}

/// Starts the writer on a node.
pub(super) async fn start_writer(kubectl: &Kubectl, node: &str) -> Result<()> {
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "writer"}, "spec": {
        "nodeName": node,
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 0,
        "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{
            "name": "writer", "image": "patroni:17", "imagePullPolicy": "Never",
            "command": ["python3", "-c", include_str!("writer.py")],
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
            "envFrom": [{"secretRef": {"name": "pg-passwords"}}],
        }],
    }});
    kubectl.apply(&pod.to_string()).await?;
    kubectl.run(&["wait", "--for=condition=Ready", "pod/writer", "--timeout=120s"]).await.map(drop)
}

/// Waits for 20 more commits, and returns all so far.
pub(super) async fn more_commits(kubectl: &Kubectl) -> Result<Vec<Commit>> {
    let mut wanted = None;
    wait::until_ok("more commits", CHANGE, async || {
        tokio::time::sleep(super::POLL).await;
        let log = kubectl.run(&["logs", "writer"]).await?;
        let lines = log.lines().filter(|line| !line.starts_with("error:"));
        let commits = lines.map(|line| parse(line).context(line.to_owned())).collect::<Result<Vec<_>>>()?;
        let wanted = *wanted.get_or_insert(commits.len() + 20);
        ensure!(commits.len() >= wanted, "the writer's last line is {:?}", log.lines().last());
        Ok(commits)
    })
    .await
}

fn parse(line: &str) -> Option<Commit> {
    let mut words = line.split(' ');
    let row = words.next()?.parse().ok()?;
    let at = Duration::from_secs_f64(words.next()?.parse().ok()?);
    Some(Commit { row, at, connection: words.next()?.parse().ok()? })
}

/// The longest time between two commits, from the last of the first `earlier` ones on.
pub(super) fn longest_gap(commits: &[Commit], earlier: usize) -> Duration {
    let pairs = commits.iter().zip(commits.iter().skip(1)).skip(earlier.saturating_sub(1));
    pairs.map(|(one, next)| next.at.saturating_sub(one.at)).max().unwrap_or_default()
}

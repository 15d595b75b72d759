//! A pod that inserts rows through the primary's Service, and the commits that it logged.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::subject::CHANGE;

/// An acknowledged commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit {
    pub(crate) row: u64,
    /// On the clock of [`now`].
    pub(crate) at: Duration,
    /// Counts the writer's connections from 1.
    pub(crate) connection: u32,
}

/// The Unix time. The test cluster's pods share this machine's clock.
pub(crate) fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Starts the writer on a node. It ends by itself after `lifetime`, in case a failed scenario leaves it behind.
pub(super) async fn start_writer(
    kubectl: &Kubectl,
    database: &Kubectl,
    node: &str,
    lifetime: Duration,
) -> Result<()> {
    database.copy("secret/pg-passwords", kubectl, "writer").await?;
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "writer"}, "spec": {
        "nodeName": node,
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 0,
        "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{
            "name": "writer", "image": "patroni:17", "imagePullPolicy": "Never",
            "command": ["python3", "-c", include_str!("writer.py"), lifetime.as_secs().to_string(), database.namespace()],
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
            "envFrom": [{"secretRef": {"name": "writer"}}],
        }],
    }});
    kubectl.apply(&pod.to_string()).await?;
    kubectl.run(&["wait", "--for=condition=Ready", "pod/writer", "--timeout=120s"]).await.map(drop)
}

/// Waits for a commit after a point in time, which may be in the future.
pub(crate) async fn commit_after(kubectl: &Kubectl, time: Duration) -> Result<Commit> {
    wait::until_ok("a commit", CHANGE + time.saturating_sub(now()), async || {
        let line = kubectl.run(&["logs", "writer", "--tail=1"]).await?;
        let commit = parse(line.trim()).filter(|commit| commit.at > time);
        commit.with_context(|| format!("the writer's last line is {line:?}"))
    })
    .await
}

/// All commits so far.
pub(super) async fn commits(kubectl: &Kubectl) -> Result<Vec<Commit>> {
    let log = kubectl.run(&["logs", "writer"]).await?;
    let lines = log.lines().filter(|line| !line.starts_with("error:"));
    let commits = lines.map(|line| parse(line).context(line.to_owned())).collect::<Result<Vec<_>>>()?;
    ensure!(!commits.is_empty(), "the writer has committed nothing: {log}");
    Ok(commits)
}

fn parse(line: &str) -> Option<Commit> {
    let mut words = line.split(' ');
    let row = words.next()?.parse().ok()?;
    let at = Duration::from_secs_f64(words.next()?.parse().ok()?);
    Some(Commit { row, at, connection: words.next()?.parse().ok()? })
}

/// The longest time without a commit. Time before `since` does not count.
pub(crate) fn longest_pause(commits: &[Commit], since: Duration) -> Duration {
    let pairs = commits.iter().zip(commits.iter().skip(1));
    pairs.map(|(one, next)| next.at.saturating_sub(one.at.max(since))).max().unwrap_or_default()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn commits_at(seconds: &[u64]) -> Vec<Commit> {
        seconds.iter().map(|at| Commit { row: *at, at: Duration::from_secs(*at), connection: 1 }).collect()
    }

    #[test]
    fn a_pause_counts_only_from_the_given_time() {
        let commits = commits_at(&[1, 2, 50, 55]);
        let pauses =
            [0, 40, 50, 60].map(|since| longest_pause(&commits, Duration::from_secs(since)).as_secs());
        assert_eq!(pauses, [48, 10, 5, 0]);
    }
}

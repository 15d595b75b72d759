//! Compacts history without being asked, while this member leads; `outrigger_core::auto_compaction` decides what.

use std::time::Duration;

use outrigger_core::auto_compaction::{AutoCompaction, Retention, State};
use outrigger_core::error::Refusal;
use outrigger_core::mvcc::MAX_SUMMARY_BYTES;
use outrigger_core::status::Role;
use tokio::time::{Instant, MissedTickBehavior};

use crate::audit::{AuditLog, Class, Event, Outcome};
use crate::handle::inbox::NodeHandle;
use crate::handle::process_state::ProcessHandle;

/// How often the use of the quota and of memory is looked at: in this time a fast writer adds a megabyte or two.
const LOOK: Duration = Duration::from_millis(100);

/// Runs for as long as the process does.
pub async fn run(
    member: ProcessHandle,
    audit: AuditLog,
    retention: Retention,
    quota_bytes: u64,
    max_request_bytes: usize,
) {
    let summary_bytes = MAX_SUMMARY_BYTES.min(max_request_bytes);
    let mut looks = tokio::time::interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut compaction, mut next) = (AutoCompaction::new(retention), Instant::now());
    loop {
        looks.tick().await;
        let Some(node) = member.node() else { continue };
        let Some(state) = state(&node, quota_bytes) else { continue };
        let mut due = None;
        if Instant::now() >= next {
            // Counted from now: after a pause, samples that were missed say nothing of the past.
            next = Instant::now() + retention.interval();
            due = compaction.sample(state);
        }
        if node.status().role != Role::Leader {
            continue;
        }
        due = due.max(compaction.press(state));
        if let Some(revision) = due
            && let Err(refusal) = compact(&node, &audit, revision, summary_bytes).await
        {
            tracing::debug!(revision, %refusal, "history was not compacted");
            compaction.failed();
        }
    }
}

fn state(node: &NodeHandle, quota_bytes: u64) -> Option<State> {
    let summary = node.summary()?;
    Some(State {
        revision: summary.revision.0,
        compacted: summary.compacted_revision.0,
        size_bytes: summary.size_bytes,
        quota_bytes,
        memory: node.status().memory_pressure.map(|(_, pressure)| pressure).unwrap_or_default(),
    })
}

/// A refusal by the key space means that somebody else has compacted as much.
async fn compact(
    node: &NodeHandle,
    audit: &AuditLog,
    revision: i64,
    summary_bytes: usize,
) -> Result<(), Refusal> {
    let view = node.view().await.ok_or(Refusal::Stopped)?.kv.clone();
    let command = tokio::task::spawn_blocking(move || view.auto_compaction(revision, summary_bytes));
    let answer = node.propose(command.await.map_err(|_| Refusal::Stopped)?).await;
    // An attempt that had no effect is repeated, and is not audited.
    let outcome = match &answer {
        Ok(answer) => answer.result.is_ok().then_some(Outcome::Applied(answer.revision)),
        Err(refusal) => Outcome::is_unknown_after(refusal).then(|| Outcome::Unknown(refusal.to_string())),
    };
    if let Some(outcome) = outcome {
        audit.record(
            Class::Admin,
            Event::own("Compact", &outcome),
            &serde_json::json!({ "revision": revision }),
        );
    }
    answer?;
    tracing::debug!(revision, "history was compacted");
    Ok(())
}

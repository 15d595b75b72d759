//! Releases an abandoned hold on an application's command while this member leads, so that a skip whose coordinator died does not stall the replicas.

use std::time::Duration;

use outrigger_core::mvcc::SkipApp;
use outrigger_core::status::Role;
use tokio::time::{Instant, MissedTickBehavior};

use crate::handle::process_state::ProcessHandle;

/// How long a hold stands unless it is replaced.
const HOLD_TIMEOUT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as the process does.
pub async fn run(member: ProcessHandle) {
    let mut checks = tokio::time::interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Followers measure too, so that a change of leader does not restart the timeout.
    let (mut seen, mut since) = (None, Instant::now());
    loop {
        checks.tick().await;
        let Some(node) = member.node() else { continue };
        let hold = node.app_log().borrow().hold();
        if hold != seen {
            (seen, since) = (hold, Instant::now());
        }
        let Some(hold) = hold else { continue };
        if since.elapsed() < HOLD_TIMEOUT || node.status().role != Role::Leader {
            continue;
        }
        match node.propose(SkipApp::release(hold.id)).await {
            Ok(_) => tracing::warn!(command = hold.number, "released a hold whose skip did not finish"),
            Err(refusal) => tracing::debug!(%refusal, "the hold on a command was not released"),
        }
    }
}

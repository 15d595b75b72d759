//! Sets what the application's commands may cost, while this member leads; `--app-limit-bytes` is the same on every member.

use std::time::Duration;

use outrigger_core::mvcc::{Command, KvOp, SetAppLimit};
use outrigger_core::status::Role;
use tokio::time::MissedTickBehavior;

use crate::handle::process_state::ProcessHandle;

/// How often a leader compares the limit: an application waits for it once in a cluster's life.
const LOOK: Duration = Duration::from_millis(200);

/// Runs for as long as the process does.
pub async fn run(member: ProcessHandle, bytes: u64) {
    let mut looks = tokio::time::interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let Some(node) = member.node() else { continue };
        let status = node.status();
        if status.role != Role::Leader || !status.formed || node.app_log().borrow().limit_bytes() == bytes {
            continue;
        }
        let command = Command::new(KvOp::SetAppLimit(SetAppLimit { bytes }));
        match node.propose(command).await {
            Ok(_) => tracing::info!(bytes, "set the size limit of the application's commands"),
            Err(refusal) => tracing::debug!(%refusal, "the limit of the application's commands was not set"),
        }
    }
}

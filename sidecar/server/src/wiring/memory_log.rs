//! Logs the memory budget, and warns when the limit is too low.

use std::time::Duration;

use crate::api::etcd::Capacity;
use crate::handle::process_state::ProcessHandle;
use crate::memory::{Budget, MIN_LIMIT_BYTES, needed_for_keyspace};

/// How often the keyspace's size is checked. A fast writer adds a few MiB in this time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Logs the budget at startup.
pub(super) fn announce(budget: &Budget, capacity: &Capacity) {
    let limit_mib = budget.limit_bytes.map(|bytes| bytes >> 20);
    tracing::info!(
        limit_mib,
        buffers_mib = budget.buffers_bytes() >> 20,
        value_cache_mib = budget.value_cache_bytes >> 20,
        client_connections = capacity.connections,
        watch_streams = capacity.watch_streams,
        "memory budget"
    );
    if let Some(needed) = budget.shortfall() {
        tracing::warn!(
            limit_mib,
            needed_mib = needed >> 20,
            "the memory limit is too low for the smallest buffers, so this member may be OOM-killed under load; raise the \
             container's limit or --memory-limit"
        );
    }
}

/// Warns when the keyspace outgrows the limit, and again whenever it has grown by a quarter. Runs for as long as the process does.
///
/// This is only an estimate. Writes are refused by measurement (`runtime::memory_meter`).
pub(super) async fn watch_keyspace(member: ProcessHandle, limit_bytes: u64) {
    let mut warning = Warning::new(limit_bytes);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(summary) = member.node().and_then(|node| node.summary()) else { continue };
        if warning.is_due(summary.memory_bytes) {
            tracing::warn!(
                keyspace_mib = summary.memory_bytes >> 20,
                limit_mib = limit_bytes >> 20,
                needed_mib = needed_for_keyspace(summary.memory_bytes).div_ceil(1 << 20),
                "the keyspace has outgrown the memory limit, so writes may soon be refused; raise the limit, delete keys, or \
                 keep less history (--auto-compaction-retention)"
            );
        }
    }
}

/// Decides when to warn about the keyspace.
struct Warning {
    limit_bytes: u64,
    /// The keyspace's size at the last warning, or 0.
    warned_at_bytes: u64,
}

impl Warning {
    fn new(limit_bytes: u64) -> Self {
        // A limit below the minimum was reported at startup.
        Self { limit_bytes: limit_bytes.max(MIN_LIMIT_BYTES), warned_at_bytes: 0 }
    }

    fn is_due(&mut self, keyspace_bytes: u64) -> bool {
        if keyspace_bytes < self.warned_at_bytes / 2 {
            self.warned_at_bytes = 0;
        }
        let has_grown = keyspace_bytes >= self.warned_at_bytes / 4 * 5;
        let is_due = has_grown && needed_for_keyspace(keyspace_bytes) > self.limit_bytes;
        if is_due {
            self.warned_at_bytes = keyspace_bytes;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_growing_keyspace_is_reported_at_steps_and_again_after_it_has_shrunk() {
        let mut warning = Warning::new(320 << 20);
        let mebibytes = [0, 100, 104, 105, 99, 129, 130, 60, 101];
        let warned: Vec<u64> = mebibytes.into_iter().filter(|size| warning.is_due(size << 20)).collect();
        assert_eq!(warned, [104, 130, 101]);
    }
}

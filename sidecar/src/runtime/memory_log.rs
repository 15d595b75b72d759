//! Logs the memory budget, and warns when the limit is too low.

use crate::api::etcd::Capacity;
use crate::memory::Budget;

/// Logs the budget at startup.
pub fn announce(budget: &Budget, capacity: &Capacity) {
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

//! The memory budget, and how much of it the keyspace takes.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{Metrics, clamp};
use crate::memory::Budget;

/// The metrics of the memory budget.
#[derive(Debug, Default)]
pub(super) struct MemoryMetrics {
    /// Set at a scrape.
    pub(super) keyspace: Gauge,
    limit: Gauge,
    buffers: Gauge,
    value_cache: Gauge,
}

impl MemoryMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        to.register(
            "memory_keyspace_bytes",
            "Estimated memory of the keyspace, without the values on disk",
            self.keyspace.clone(),
        );
        to.register(
            "memory_limit_bytes",
            "Memory limit from --memory-limit or the cgroup; 0 without one",
            self.limit.clone(),
        );
        to.register(
            "memory_buffers_limit_bytes",
            "Memory budget of the process and all its buffers, with two peers",
            self.buffers.clone(),
        );
        to.register(
            "memory_value_cache_limit_bytes",
            "Memory budget of the value cache",
            self.value_cache.clone(),
        );
    }
}

impl Metrics {
    /// Records the budget, which is fixed at startup.
    pub fn set_memory_budget(&self, budget: &Budget) {
        self.memory.limit.set(clamp(budget.limit_bytes.unwrap_or(0)));
        self.memory.buffers.set(clamp(budget.buffers_bytes()));
        self.memory.value_cache.set(clamp(budget.value_cache_bytes as u64));
    }
}

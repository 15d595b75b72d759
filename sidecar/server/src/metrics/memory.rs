//! The memory budget, how much of it the keyspace takes, and the values on disk.

use outrigger_storage::snapshot_store::ValueStats;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{Metrics, clamp, store};
use crate::memory::Budget;

/// The metrics of the memory budget.
#[derive(Debug, Default)]
pub(super) struct MemoryMetrics {
    /// Set at a scrape.
    pub(super) keyspace: Gauge,
    limit: Gauge,
    buffers: Gauge,
    value_cache: Gauge,
    cached_values: Gauge,
    value_files: Gauge,
    value_files_size: Gauge,
    value_file_reads: Counter,
    value_files_damaged: Gauge,
    value_repairs: Counter,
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
            "Memory budget of the value cache and of the large values that are being sent",
            self.value_cache.clone(),
        );
        to.register("memory_value_cache_bytes", "Size of the value cache", self.cached_values.clone());
        to.register("value_files", "Number of value files", self.value_files.clone());
        to.register(
            "value_files_size_bytes",
            "Size of the value files, including compacted values that are not reclaimed yet",
            self.value_files_size.clone(),
        );
        to.register(
            "value_file_reads",
            "Reads from value files, including those served by the page cache",
            self.value_file_reads.clone(),
        );
        to.register(
            "value_files_damaged",
            "Damaged value files that the next snapshot replaces",
            self.value_files_damaged.clone(),
        );
        to.register(
            "value_repairs",
            "Unreadable values that were replaced by an intact copy",
            self.value_repairs.clone(),
        );
    }
}

impl Metrics {
    /// Records the state of the value files.
    pub fn set_value_stats(&self, stats: ValueStats) {
        self.memory.cached_values.set(clamp(stats.cache_bytes));
        self.memory.value_files.set(clamp(stats.files as u64));
        self.memory.value_files_size.set(clamp(stats.file_bytes));
        store(&self.memory.value_file_reads, stats.file_reads);
        self.memory.value_files_damaged.set(clamp(stats.damaged_files as u64));
        store(&self.memory.value_repairs, stats.repairs);
    }

    /// Records the budget, which is fixed at startup.
    pub fn set_memory_budget(&self, budget: &Budget) {
        self.memory.limit.set(clamp(budget.limit_bytes.unwrap_or(0)));
        self.memory.buffers.set(clamp(budget.buffers_bytes()));
        self.memory.value_cache.set(clamp(budget.value_cache_bytes as u64));
    }
}

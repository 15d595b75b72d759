//! What the watches' thread records.

use outrigger_core::watch::Counts;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::handle::watch::Recorder;

/// The metrics of watches; clones share their values.
#[derive(Clone, Debug, Default)]
pub struct WatchMetrics {
    streams: Gauge,
    watchers: Gauge,
    behind: Gauge,
    queued_bytes: Gauge,
    sent_events: Counter,
    compacted: Counter,
    progress_requests: Counter,
}

impl Recorder for WatchMetrics {
    fn record(&self, before: &Counts, now: &Counts) {
        let number = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        self.streams.set(number(now.streams));
        self.watchers.set(number(now.watchers));
        self.behind.set(number(now.behind));
        self.queued_bytes.set(number(now.queued_bytes));
        self.sent_events.inc_by(now.sent_events.saturating_sub(before.sent_events));
        self.compacted.inc_by(now.compacted.saturating_sub(before.compacted));
        self.progress_requests.inc_by(now.progress_requests.saturating_sub(before.progress_requests));
    }
}

impl WatchMetrics {
    /// Watchers of this member's clients.
    pub(crate) fn watchers(&self) -> u64 {
        u64::try_from(self.watchers.get()).unwrap_or(0)
    }

    pub(super) fn register_etcd_names(&self, to: &mut Registry) {
        to.register(
            "etcd_debugging_mvcc_watch_stream_total",
            "Same as `outrigger_watch_streams`",
            self.streams.clone(),
        );
        to.register(
            "etcd_debugging_mvcc_watcher_total",
            "Same as `outrigger_watchers`",
            self.watchers.clone(),
        );
        to.register(
            "etcd_debugging_mvcc_slow_watcher_total",
            "Same as `outrigger_watchers_behind`",
            self.behind.clone(),
        );
        to.register(
            "etcd_debugging_mvcc_events",
            "Same as `outrigger_watch_events_total`",
            self.sent_events.clone(),
        );
    }

    pub(super) fn register(&self, to: &mut Registry) {
        to.register("watch_streams", "Open watch streams", self.streams.clone());
        to.register("watchers", "Watchers on all streams", self.watchers.clone());
        to.register(
            "watchers_behind",
            "Unsynced watchers: they are catching up on history, or their clients read slowly",
            self.behind.clone(),
        );
        to.register("watch_queued_bytes", "Events queued for watch clients", self.queued_bytes.clone());
        to.register("watch_events", "Events sent to watchers", self.sent_events.clone());
        to.register(
            "watchers_compacted",
            "Watchers canceled because their next revision was compacted",
            self.compacted.clone(),
        );
        to.register(
            "watch_progress_requests",
            "Watch progress requests from clients",
            self.progress_requests.clone(),
        );
    }
}

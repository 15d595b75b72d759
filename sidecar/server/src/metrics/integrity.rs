//! Damage on this member's disk, its repair, and the scrub.

use outrigger_shell::scrub::Report;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{Metrics, clamp, wall_clock_millis};

#[derive(Debug, Default)]
pub(super) struct IntegrityMetrics {
    /// These two are set at a scrape.
    pub(super) lost_keys: Gauge,
    pub(super) value_awaited: Gauge,
    damaged_files: Gauge,
    damage_events: Counter,
    damage_episodes: Gauge,
    file_repairs: Counter,
    scrub_completed: Gauge,
}

impl IntegrityMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        to.register("lost_keys", "Keys whose current value no member has", self.lost_keys.clone());
        to.register(
            "value_awaited",
            "1 while the applier waits for a copy of a damaged value",
            self.value_awaited.clone(),
        );
        to.register(
            "damaged_files",
            "Damaged value files, WAL segments and snapshots that are not repaired yet",
            self.damaged_files.clone(),
        );
        to.register("damage_events", "Files that were newly found damaged", self.damage_events.clone());
        to.register(
            "damage_episodes",
            "Separate episodes of new damage since the member started, within 30 days",
            self.damage_episodes.clone(),
        );
        to.register(
            "file_repairs",
            "Damaged WAL segments and snapshots that a new snapshot replaced",
            self.file_repairs.clone(),
        );
        to.register(
            "scrub_completed_timestamp_seconds",
            "When the last scrub was completed; 0 if none was since the member started",
            self.scrub_completed.clone(),
        );
    }
}

impl Metrics {
    /// Records the difference between two reports of the scrub.
    pub fn scrub_changed(&self, before: &Report, after: &Report) {
        let metrics = &self.integrity;
        metrics.damaged_files.set(clamp(after.repairs.damaged_files));
        metrics.damage_events.inc_by(after.repairs.damage_events - before.repairs.damage_events);
        metrics.damage_episodes.set(after.episodes.into());
        metrics.file_repairs.inc_by(after.repairs.files - before.repairs.files);
        if after.last_pass != before.last_pass {
            metrics.scrub_completed.set(clamp(wall_clock_millis() / 1000));
        }
    }
}

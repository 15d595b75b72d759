//! Verifies all stored values once a day, so that damage is found while the other members still have their copies.

mod episodes;
mod pass;
mod repair;
mod scrubber;

pub use repair::{Finding, Repairs};
pub use scrubber::{Completed, Load, Report, Scrubber};

use std::time::Duration;

use outrigger_core::mvcc::{Scan, View};

/// The time from a member's start to its first pass, which leaves the disk to the start.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(10 * 60);
/// The time from the end of one pass to the next.
const PASS_EVERY: Duration = Duration::from_secs(24 * 60 * 60);
const STEP_EVERY: Duration = Duration::from_secs(1);
/// A step ends at either of these. Each row may be one random read.
const STEP_ROWS: usize = 200;
const STEP_BYTES: usize = 1 << 20;

/// The progress of the passes. Each `now` is the time since the member's start.
#[derive(Debug)]
pub struct Scrub {
    scan: Scan,
    next_step: Duration,
}

impl Default for Scrub {
    fn default() -> Self {
        Self { scan: Scan::default(), next_step: FIRST_PASS_AFTER }
    }
}

impl Scrub {
    /// Whether to call [`Scrub::step`].
    #[must_use]
    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.next_step
    }

    /// Reads the next values. Damage is noted for the next snapshot to repair. Blocks.
    pub fn step(&mut self, now: Duration, view: &View) {
        let (mut rows, mut bytes) = (0, 0);
        while rows < STEP_ROWS && bytes < STEP_BYTES && !self.scan.is_over() {
            rows += 1;
            bytes += self.scan.verify_next(view);
        }
        self.next_step = now + STEP_EVERY;
        if self.scan.is_over() {
            *self = Self { scan: Scan::default(), next_step: now + PASS_EVERY };
        }
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::level::Level;
    use outrigger_core::mvcc::{Command, Compact, KeySpace, KvOp, Put};
    use outrigger_core::state_machine::StateMachine;
    use outrigger_core::types::{ClusterId, Index, Term};
    use outrigger_storage::fs::RealFs;
    use outrigger_storage::snapshot_store::{SnapshotId, SnapshotStore, ValueOptions};

    use super::*;
    use crate::snapshots::SnapshotError;

    #[test]
    fn a_pass_reads_each_value_once_at_a_bounded_rate_and_repeats_after_a_day() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::new(RealFs::shared(), dir.path(), ClusterId(1))
            .with_values(ValueOptions::default());
        let id = SnapshotId { index: Index(1), term: Term(1) };
        store.begin(id, b"header").unwrap().finish().unwrap();
        let (empty, values) = (View::default(), store.values_of(&store.open(id).unwrap()).unwrap());
        let mut space =
            KeySpace::restore_with(&mut KeySpace::snapshot_chunks(&empty).map(Ok), Level::SECOND, values)
                .unwrap();
        let put = |key: u32| {
            KvOp::Put(Put { key: key.to_string().into(), value: vec![7; 100].into(), ..Put::default() })
        };
        for op in (0..300).map(put).chain([KvOp::Compact(Compact { revision: 200 })]) {
            space.apply_command(&Command::new(op)).result.unwrap();
        }
        store.prepare_values(&space.view(), 0, || Ok::<_, SnapshotError>(())).unwrap();

        let (mut scrub, mut now) = (Scrub::default(), FIRST_PASS_AFTER);
        assert!(!scrub.is_due(now - STEP_EVERY));
        let mut reads = Vec::new();
        while scrub.is_due(now) {
            scrub.step(now, &space.view());
            reads.push(store.values().stats().file_reads);
            now += STEP_EVERY;
        }
        assert!(reads.len() > 1 && reads[0] <= STEP_ROWS as u64 && reads.last() == Some(&300), "{reads:?}");
        assert!(scrub.is_due(now + PASS_EVERY) && !scrub.is_due(now + PASS_EVERY / 2));
    }
}

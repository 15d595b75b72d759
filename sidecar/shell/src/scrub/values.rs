//! The scrub's pass over the stored values.

use outrigger_core::mvcc::{Scan, View};

/// A step ends at either of these. Each row may be one random read.
const STEP_ROWS: usize = 200;
const STEP_BYTES: u64 = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct ValueScan(Scan);

impl ValueScan {
    /// Verifies the next values and returns their size, or `None` at the end of the pass.
    pub(super) fn step(&mut self, view: impl FnOnce() -> Option<View>) -> Option<u64> {
        if self.0.is_over() {
            return None;
        }
        let Some(view) = view() else { return Some(0) };
        let (mut rows, mut bytes) = (0, 0);
        while rows < STEP_ROWS && bytes < STEP_BYTES {
            rows += 1;
            bytes += self.0.verify_next(&view) as u64;
        }
        Some(bytes)
    }
}

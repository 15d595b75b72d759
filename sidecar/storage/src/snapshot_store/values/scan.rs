//! The scrub's pass over the stored values. It reads them in file order, because one uncached read for each would take too long.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use outrigger_core::mvcc::View;
use outrigger_core::values::Extent;

use super::super::StoreError;
use super::ValueLog;
use super::file::{OpenFile, is_intact};

/// What one step reads, unless a value is larger.
const STEP_BYTES: u64 = 1 << 20;
/// A batch has one value for this much keyspace memory. It then takes about 1 % of that memory, and a pass needs a few dozen at most.
const KEYSPACE_BYTES_PER_VALUE: u64 = 4096;
const MIN_BATCH_VALUES: usize = if cfg!(test) { 4 } else { 8192 };

/// A pass over the values that were stored at its start. It holds no view and no file between its steps.
///
/// A value that moves meanwhile is verified by its move.
#[derive(Debug)]
pub struct ValueScan {
    /// The length of each file at the start.
    lengths: BTreeMap<u64, u64>,
    /// The next values with their files, last first.
    batch: Vec<(u64, Extent)>,
    /// The file and offset after the last verified value.
    position: Option<(u64, u64)>,
    is_last_batch: bool,
}

impl ValueScan {
    /// Starts at the oldest file.
    #[must_use]
    pub fn new(values: &ValueLog) -> Self {
        let lengths = values.table.files().iter().map(|file| (file.id, file.len())).collect();
        Self { lengths, batch: Vec::new(), position: None, is_last_batch: false }
    }

    /// Verifies the next values and returns their size, or `None` at the end of the pass. A file with damage is flagged. Blocks.
    pub fn step(&mut self, values: &ValueLog, view: impl FnOnce() -> Option<View>) -> Option<u64> {
        let Some(&(id, first)) = self.batch.last() else {
            if self.is_last_batch {
                return None;
            }
            if let Some(view) = view() {
                self.fill(&view);
            }
            return Some(0);
        };
        let limit = first.end().max(u64::from(first.offset) + STEP_BYTES);
        let near = self.batch.iter().rev().take_while(|(file, extent)| *file == id && extent.end() <= limit);
        let extents: Vec<Extent> = near.map(|(_, extent)| *extent).collect();
        let end = extents.last().unwrap_or(&first).end();
        let span = Extent { len: (end - u64::from(first.offset)) as u32, ..first };
        // The entry keeps the file from being deleted during this step.
        let entry = values.table.entries().get(&id).cloned();
        if let Some(file) = entry.as_ref().map(|entry| &entry.file).filter(|file| !file.is_revoked()) {
            let is_begun = self.position.is_some_and(|(last, _)| last == id);
            let named = if is_begun { Ok(()) } else { file.check_by_name() };
            match named.and_then(|()| verify(file, span, &extents)) {
                Err(StoreError::Io(failure)) if failure.is_exhaustion() => return Some(0),
                Err(error) if !file.note_failure(&error) => return Some(0),
                Ok(()) | Err(_) => {}
            }
        }
        self.batch.truncate(self.batch.len() - extents.len());
        self.position = Some((id, end));
        Some(extents.iter().map(|extent| u64::from(extent.len)).sum())
    }

    /// Selects the first values after the position.
    fn fill(&mut self, view: &View) {
        let size = MIN_BATCH_VALUES.max((view.memory_bytes() / KEYSPACE_BYTES_PER_VALUE) as usize);
        let place = |(file, extent): &(u64, Extent)| (*file, u64::from(extent.offset));
        let mut cut = None;
        self.batch.reserve_exact(2 * size);
        for value in view.stored_values().map(|value| (value.file, value.extent)) {
            let is_next = Some(place(&value)) >= self.position && cut.is_none_or(|cut| place(&value) < cut);
            if is_next && self.lengths.get(&value.0).is_some_and(|len| value.1.end() <= *len) {
                self.batch.push(value);
            }
            if self.batch.len() == 2 * size {
                cut = Some(place(self.batch.select_nth_unstable_by_key(size, place).1));
                self.batch.truncate(size);
            }
        }
        self.batch.sort_unstable_by_key(|value| Reverse(place(value)));
        self.is_last_batch = cut.is_none();
    }
}

fn verify(file: &OpenFile, span: Extent, extents: &[Extent]) -> Result<(), StoreError> {
    let read = |extent| file.read_disk(extent, |file, bytes, offset| file.read_uncached_at(bytes, offset));
    let bytes = read(span)?;
    for extent in extents {
        let start = (extent.offset - span.offset) as usize;
        if !bytes.get(start..start + extent.len as usize).is_some_and(|value| is_intact(value, *extent)) {
            // The end of the span may be only in memory yet.
            file.checked(read(*extent)?, *extent)?;
        }
    }
    Ok(())
}

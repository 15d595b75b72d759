//! The values that were read recently.
//!
//! There is no hash table: a row remembers the slot of its value. A table costs two memory accesses at random addresses for each value,
//! which slows a listing of small values by a third.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use outrigger_core::values::CacheSlot;

/// The memory of a slot, used or not, with its number in one of the two lists.
const SLOT_BYTES: u64 = 56;
/// The memory of a value besides its bytes: the reference count, and the allocator's rounding.
const VALUE_BYTES: u64 = 56;
/// A full cache takes one in so many values, so that a listing that exceeds it still finds a part of its values the next time.
const TAKES_ONE_IN: u64 = 4;
/// An insertion is given up after passing so many values that are in use, because the consensus thread may be waiting.
const MAX_PASSED: usize = 64;

/// A value's file ID and offset. Neither is ever reused.
pub(super) type Key = (u64, u32);

#[derive(Debug)]
struct Entry {
    file: u64,
    offset: u32,
    /// Whether it was read since it last came up for eviction.
    is_in_use: bool,
    value: Bytes,
}

#[derive(Debug, Default)]
struct Slots {
    entries: Vec<Option<Entry>>,
    /// The occupied slots, in the order in which they come up for eviction.
    occupied: VecDeque<u32>,
    free: Vec<u32>,
    value_bytes: u64,
    /// How many values were offered to the full cache.
    offered: u64,
}

fn weight(value: &[u8]) -> u64 {
    value.len() as u64 + VALUE_BYTES
}

impl Slots {
    fn bytes(&self) -> u64 {
        self.value_bytes + self.entries.len() as u64 * SLOT_BYTES
    }

    /// Evicts values until at most `bytes` are taken, and returns whether that succeeded.
    fn shrink_to(&mut self, bytes: u64) -> bool {
        if self.bytes() > bytes {
            self.offered += 1;
            if !self.offered.is_multiple_of(TAKES_ONE_IN) {
                return false;
            }
        }
        let mut passed = 0;
        while self.bytes() > bytes
            && passed < MAX_PASSED
            && let Some(number) = self.occupied.pop_front()
            && let Some(slot) = self.entries.get_mut(number as usize)
        {
            if let Some(entry) = slot.take_if(|entry| !std::mem::take(&mut entry.is_in_use)) {
                self.value_bytes -= weight(&entry.value);
                self.free.push(number);
            } else {
                passed += 1;
                self.occupied.push_back(number);
            }
        }
        self.bytes() <= bytes
    }

    fn occupy(&mut self, entry: Entry) -> Option<CacheSlot> {
        if self.free.is_empty() {
            self.free.push(u32::try_from(self.entries.len()).ok()?);
            self.entries.push(None);
        }
        let number = self.free.pop()?;
        self.value_bytes += weight(&entry.value);
        *self.entries.get_mut(number as usize)? = Some(entry);
        self.occupied.push_back(number);
        Some(CacheSlot(number))
    }
}

/// A bounded cache that evicts the oldest values, and gives those in use a second chance.
#[derive(Debug)]
pub(super) struct ValueCache {
    limit_bytes: u64,
    slots: Mutex<Slots>,
}

impl ValueCache {
    pub(super) fn new(limit_bytes: u64) -> Self {
        Self { limit_bytes, slots: Mutex::default() }
    }

    fn slots(&self) -> MutexGuard<'_, Slots> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The value, unless the slot is empty or has another one.
    pub(super) fn get(&self, key: Key, slot: CacheSlot) -> Option<Bytes> {
        let mut slots = self.slots();
        let entry = slots.entries.get_mut(slot.0 as usize)?.as_mut()?;
        ((entry.file, entry.offset) == key).then(|| {
            entry.is_in_use = true;
            entry.value.clone()
        })
    }

    /// Sets `slot` if the cache takes the value. It takes none that needs over half of it.
    pub(super) fn offer(&self, (file, offset): Key, value: Vec<u8>, slot: &mut CacheSlot) -> Bytes {
        let (needed, value) = (weight(&value) + SLOT_BYTES, Bytes::from(value));
        let mut slots = self.slots();
        if needed <= self.limit_bytes / 2
            && slots.shrink_to(self.limit_bytes - needed)
            && let Some(taken) = slots.occupy(Entry { file, offset, is_in_use: false, value: value.clone() })
        {
            *slot = taken;
        }
        value
    }

    pub(super) fn bytes(&self) -> u64 {
        self.slots().bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT_BYTES: u64 = 100 * (100 + VALUE_BYTES + SLOT_BYTES);

    struct Rows(ValueCache, Vec<CacheSlot>);

    impl Rows {
        fn new() -> Self {
            Self(ValueCache::new(LIMIT_BYTES), vec![CacheSlot::default(); 10_000])
        }

        /// Reads values of one length, and returns how many were cached.
        fn read(&mut self, offsets: std::ops::Range<u32>, len: usize) -> usize {
            let is_hit = |offset: &u32| {
                let (key, slot) = ((u64::from(offset % 2), offset / 2), &mut self.1[*offset as usize]);
                let value: Vec<u8> = offset.to_le_bytes().into_iter().cycle().take(len).collect();
                let cached = self.0.get(key, *slot);
                let is_hit = cached.is_some();
                assert_eq!(cached.unwrap_or_else(|| self.0.offer(key, value.clone(), slot)), value);
                assert!(self.0.bytes() <= LIMIT_BYTES);
                is_hit
            };
            offsets.filter(is_hit).count()
        }
    }

    #[test]
    fn a_slot_is_no_larger_than_it_counts() {
        assert!(size_of::<Option<Entry>>() + 2 * size_of::<u32>() <= SLOT_BYTES as usize);
    }

    #[test]
    fn values_that_fit_are_read_once() {
        let mut rows = Rows::new();
        assert_eq!([rows.read(0..100, 100), rows.read(0..100, 100)], [0, 100]);
    }

    #[test]
    fn a_repeated_listing_of_twice_the_cache_finds_a_third_of_its_values() {
        let mut rows = Rows::new();
        rows.read(0..200, 100);
        let hits: usize = (0..10).map(|_| rows.read(0..200, 100)).sum();
        assert!(hits > 2000 / 3, "{hits}");
    }

    #[test]
    fn values_in_use_outlast_a_long_listing() {
        let mut rows = Rows::new();
        rows.read(0..10, 100);
        for first in (100..10_000).step_by(100) {
            assert_eq!(rows.read(0..10, 100), 10);
            rows.read(first..first + 100, 100);
        }
    }

    #[test]
    fn new_values_of_any_size_replace_those_no_longer_in_use() {
        let mut rows = Rows::new();
        for (offsets, len) in [(0..100, 100), (100..104, 3000), (200..280, 100), (300..390, 100)] {
            let hits = (0..40).map(|_| rows.read(offsets.clone(), len)).last();
            assert_eq!(hits, Some(offsets.len()), "{len}");
        }
    }

    #[test]
    fn a_value_of_over_half_the_cache_evicts_nothing() {
        let mut rows = Rows::new();
        rows.read(0..100, 100);
        assert_eq!(rows.read(100..110, LIMIT_BYTES as usize / 2), 0);
        assert_eq!(rows.read(0..100, 100), 100);
    }
}

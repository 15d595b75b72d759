//! The values that were read recently.

use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use quick_cache::unsync::{Cache, DefaultLifecycle};

/// The memory of an entry besides its value, with its share of the evicted keys that the cache remembers.
const ENTRY_BYTES: u64 = 160;
/// The assumed size of a value, which only decides how many evicted keys are remembered.
const TYPICAL_BYTES: u64 = 1 << 10;

/// A value's file ID and offset. Neither is ever reused.
type Key = (u64, u32);

#[derive(Clone, Copy, Debug)]
struct Weight;

impl quick_cache::Weighter<Key, Bytes> for Weight {
    fn weight(&self, _key: &Key, value: &Bytes) -> u64 {
        value.len() as u64 + ENTRY_BYTES
    }
}

/// The hasher has no random seed, so that a simulation repeats. Clients do not choose the keys.
#[derive(Debug)]
pub(super) struct ValueCache(Mutex<Cache<Key, Bytes, Weight, BuildHasherDefault<DefaultHasher>>>);

impl ValueCache {
    pub(super) fn new(bytes: u64) -> Self {
        let entries = usize::try_from(bytes / TYPICAL_BYTES).unwrap_or(usize::MAX).max(1);
        Self(Mutex::new(Cache::with(
            entries,
            bytes,
            Weight,
            BuildHasherDefault::default(),
            DefaultLifecycle::default(),
        )))
    }

    pub(super) fn get(&self, key: Key) -> Option<Bytes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&key).cloned()
    }

    pub(super) fn insert(&self, key: Key, value: Vec<u8>) -> Bytes {
        let value = Bytes::from(value);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(key, value.clone());
        value
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).weight()
    }
}

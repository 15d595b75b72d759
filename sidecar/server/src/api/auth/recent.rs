//! A bounded cache whose keys are SHA-256 digests.

use std::collections::HashMap;

/// Entries in one generation.
const GENERATION: usize = 16_384;

pub(super) type Digest = [u8; 32];

pub(super) fn sha256(bytes: &[u8]) -> Digest {
    to_digest(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref())
}

/// `bytes` is the output of SHA-256 or HMAC-SHA-256.
pub(super) fn to_digest(bytes: &[u8]) -> Digest {
    let mut digest = Digest::default();
    digest.copy_from_slice(bytes);
    digest
}

/// Keeps at least the [`GENERATION`] most recently used entries, and at most twice as many.
#[derive(Debug)]
pub(super) struct Recent<V> {
    new: HashMap<Digest, V>,
    old: HashMap<Digest, V>,
}

impl<V> Default for Recent<V> {
    fn default() -> Self {
        Self { new: HashMap::new(), old: HashMap::new() }
    }
}

impl<V> Recent<V> {
    pub(super) fn get(&mut self, key: &Digest) -> Option<&V> {
        if let Some(value) = self.old.remove(key) {
            self.insert(*key, value);
        }
        self.new.get(key)
    }

    pub(super) fn insert(&mut self, key: Digest, value: V) {
        if self.new.len() >= GENERATION {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.insert(key, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_in_use_stays_and_an_unused_one_is_evicted() {
        let key = |number: usize| sha256(&number.to_le_bytes());
        let mut cache = Recent::default();
        for number in 0..=2 * GENERATION {
            cache.insert(key(number), number);
            if number % 1000 == 0 {
                assert_eq!(cache.get(&key(0)), Some(&0));
            }
        }
        assert_eq!(cache.get(&key(1)), None);
    }
}

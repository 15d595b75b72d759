//! The results of commands with an idempotency key, so that a retry gets the first result. The oldest are dropped first.

use std::cmp::Ordering;

use bytes::Bytes;

use crate::tree::Tree;

/// These two equal the limits of the replicas' session table.
const MAX_RESULT_BYTES: usize = 16 << 10;
const MAX_RESULTS_BYTES: usize = 1 << 20;
/// Bounds the memory for empty results.
const MAX_RESULTS: usize = 32_768;
/// Later results of a bulk call are not kept, so that one import does not displace all others.
const MAX_POSITION: u64 = 1024;

/// One result.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct KeyResult {
    /// The number of the key's first command.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// The command's position in a bulk call; 0 for a single command.
    #[prost(uint64, tag = "2")]
    pub position: u64,
    /// What the application returned.
    #[prost(bytes = "bytes", tag = "3")]
    pub data: Bytes,
}

/// The newest results. Cloning is O(1), and a clone never changes.
#[derive(Clone, Debug, Default)]
pub struct KeyResults {
    kept: Tree<KeyResult>,
    bytes: usize,
}

impl KeyResult {
    fn order(&self, first: u64, position: u64) -> Ordering {
        self.first.cmp(&first).then(self.position.cmp(&position))
    }
}

impl KeyResults {
    /// The result at this position of the key whose first command has this number.
    #[must_use]
    pub fn get(&self, first: u64, position: u64) -> Option<&Bytes> {
        self.kept.get(|kept| kept.order(first, position)).map(|kept| &kept.data)
    }

    /// All results, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &KeyResult> + Send {
        self.kept.iter()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.kept.len() == 0
    }

    /// Keeps a result. Returns false if it is over a limit, or there already.
    pub fn insert(&mut self, result: &KeyResult) -> bool {
        let KeyResult { first, position, data } = result;
        if data.len() > MAX_RESULT_BYTES || *position > MAX_POSITION || self.get(*first, *position).is_some()
        {
            return false;
        }
        self.bytes += data.len();
        // Copied: a part of a large buffer would keep all of it.
        self.kept.insert(KeyResult {
            first: *first,
            position: *position,
            data: Bytes::copy_from_slice(data),
        });
        while (self.bytes > MAX_RESULTS_BYTES || self.kept.len() > MAX_RESULTS)
            && let Some(oldest) = self.kept.iter().next().cloned()
        {
            self.bytes -= oldest.data.len();
            self.kept.remove(|kept| kept.order(oldest.first, oldest.position));
        }
        true
    }
}

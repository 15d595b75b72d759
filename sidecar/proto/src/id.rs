//! The random ids of clusters and members.

/// A new id or nonce: 63 bits, never 0.
#[must_use]
pub fn draw() -> u64 {
    (rand::random::<u64>() >> 1).max(1)
}

//! The keys that a restore leaves out.
//!
//! Only the member that bootstraps the cluster filters, before it writes its first snapshot. All others start from that snapshot, so no
//! member ever stores an excluded key.

use bytes::Bytes;

/// A key is excluded if any rule matches its latest version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exclusions {
    /// Every key that is attached to a lease, and all leases.
    pub leased_keys: bool,
    /// Every key that starts with one of these.
    pub prefixes: Vec<Bytes>,
}

impl Exclusions {
    /// Whether all keys are kept.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.leased_keys && self.prefixes.is_empty()
    }

    /// `lease` is 0 for a key without one.
    pub(crate) fn matches(&self, key: &[u8], lease: i64) -> bool {
        (self.leased_keys && lease != 0) || self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }
}

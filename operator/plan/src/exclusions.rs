//! The keys that a new cluster does not get from its snapshot.

use std::collections::BTreeSet;
use std::fmt;

/// The keys that a restore or a recovery leaves out. A key is left out if any rule matches it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exclusions {
    /// Every key that is attached to a lease, and all leases.
    pub leased_keys: bool,
    /// Every key that starts with one of these.
    pub prefixes: BTreeSet<String>,
}

impl Exclusions {
    /// Whether all keys are kept.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.leased_keys && self.prefixes.is_empty()
    }
}

impl fmt::Display for Exclusions {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefixes =
            self.prefixes.iter().map(|prefix| format!("{prefix:?}")).collect::<Vec<_>>().join(", ");
        match (self.leased_keys, self.prefixes.is_empty()) {
            (false, true) => write!(out, "no keys"),
            (true, true) => write!(out, "leased keys"),
            (false, false) => write!(out, "keys under {prefixes}"),
            (true, false) => write!(out, "leased keys and keys under {prefixes}"),
        }
    }
}

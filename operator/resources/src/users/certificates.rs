//! The etcd users of a RaftUser's certificates.
//!
//! Deleting an etcd user revokes its certificates, also on open connections. The common name is the RaftUser's name until the first
//! revocation, and from then on each rotation gets its own. A renewal keeps the name.

use kube::ResourceExt as _;

use super::passwords::suffixed;
use crate::crd::user::RaftUser;

/// The common names that are valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommonNames {
    /// The name in the certificate that clients read.
    pub published: String,
    /// The name in its predecessor, while that stays valid. It may be the same.
    pub previous: Option<String>,
    /// The `spec.rotation` of `published`.
    pub rotation: i64,
}

impl CommonNames {
    /// The names that the spec asks for, given those in the Secret. `had_suffix`: a deleted Secret had a name of its own.
    #[must_use]
    pub fn wanted(stored: Option<Self>, user: &RaftUser, had_suffix: bool) -> Self {
        let (name, rotation) = (user.name_any(), user.spec.rotation);
        // A retry gets the same name. A reverted `spec.rotation` does not, so a revoked name never returns.
        let (uid, generation) =
            (user.uid().unwrap_or_default(), user.metadata.generation.unwrap_or_default());
        let fresh = suffixed(&name, &format!("{uid}/{generation}/{rotation}"));
        let keeps = user.spec.keep_previous_password;
        let (published, previous) = match stored {
            None if had_suffix || (rotation != 0 && !keeps) => (fresh.clone(), None),
            None => (name, None),
            Some(stored) if stored.rotation == rotation => (stored.published, stored.previous),
            Some(stored) if stored.published == name => (name, Some(stored.published)),
            Some(stored) => (fresh.clone(), Some(stored.published)),
        };
        let shares_revoked_name = !keeps && previous.as_ref() == Some(&published);
        let published = if shares_revoked_name { fresh } else { published };
        Self { published, previous: previous.filter(|_| keeps), rotation }
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.published).chain(&self.previous)
    }
}

//! What the operator records about an etcd user.
//!
//! etcd has no labels, so they are the permission keys of a role that is granted to nobody. A backup restores them with the user.

use super::permissions::{Grants, KeyRange};
use crate::crd::user::Access;

const ROLE_PREFIX: &str = "outrigger-labels:";
const OWNER_PREFIX: &str = "owner=";
const ADMINISTRATOR: &str = "administrator";

/// The role with a user's labels. It exists only while the user has any.
#[must_use]
pub fn role(user: &str) -> String {
    format!("{ROLE_PREFIX}{user}")
}

/// The user whose labels a role holds.
#[must_use]
pub fn user_of(role: &str) -> Option<&str> {
    role.strip_prefix(ROLE_PREFIX)
}

/// The labels of one user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Labels<'a> {
    /// The RaftUser whose `spec.passwordSecret` has the user's password.
    pub owner: Option<&'a str>,
    /// Whether the operator has granted the role `root`. A grant with etcdctl has no label.
    pub is_administrator: bool,
}

impl<'a> Labels<'a> {
    /// Reads the permissions of [`role`].
    #[must_use]
    pub fn read(grants: Option<&'a Grants>) -> Self {
        let keys = || {
            grants.into_iter().flat_map(Grants::keys).filter_map(|range| std::str::from_utf8(&range.key).ok())
        };
        Self {
            owner: keys().find_map(|key| key.strip_prefix(OWNER_PREFIX)),
            is_administrator: keys().any(|key| key == ADMINISTRATOR),
        }
    }

    /// The permissions of [`role`].
    #[must_use]
    pub fn grants(self) -> Grants {
        let owner = self.owner.map(|owner| format!("{OWNER_PREFIX}{owner}"));
        let keys = owner.into_iter().chain(self.is_administrator.then(|| ADMINISTRATOR.to_owned()));
        keys.map(|key| (KeyRange { key: key.into(), end: Vec::new() }, Access::Read)).collect()
    }
}

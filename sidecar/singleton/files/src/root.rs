//! What is stored about the directory itself.
//!
//! Each node provides its own directory, such as an emptyDir that belongs to root and is open to all. That says nothing about the
//! program, so a property is stored only from when it changes during a run. Until then, each node's directory keeps its own.

use serde::{Deserialize, Serialize};

use crate::attributes::{ACCESS_ACL, Attributes};

/// The stored properties of the directory itself. They are part of the [head](crate::Head).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Root {
    /// The permission bits. Without them, the ACL that belongs to them does not count either.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
    /// The owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<u32>,
    /// The group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
    /// The time of its last change in nanoseconds since 1970.
    #[serde(rename = "time", skip_serializing_if = "Option::is_none")]
    pub modified_nanos: Option<i64>,
    /// Its extended attributes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attributes: Option<Attributes>,
}

impl Root {
    /// What an import takes from the top directory of its source. Another mode, owner or access ACL could lock the program out.
    #[must_use]
    pub fn imported(modified_nanos: Option<i64>, attributes: &Attributes) -> Self {
        let attributes = Some(attributes.with(ACCESS_ACL, None)).filter(|kept| !kept.is_empty());
        Self { modified_nanos, attributes, ..Self::default() }
    }

    /// Takes the properties that differ between two readings of the directory.
    #[must_use]
    pub fn after_change(&self, before: &Self, now: &Self) -> Self {
        fn latest<T: Clone + PartialEq>(stored: &T, before: &T, now: &T) -> T {
            if before == now { stored } else { now }.clone()
        }
        let has_same_acl = before.access_acl() == now.access_acl();
        Self {
            mode: if has_same_acl { latest(&self.mode, &before.mode, &now.mode) } else { now.mode },
            user: latest(&self.user, &before.user, &now.user),
            group: latest(&self.group, &before.group, &now.group),
            modified_nanos: latest(&self.modified_nanos, &before.modified_nanos, &now.modified_nanos),
            attributes: latest(&self.attributes, &before.attributes, &now.attributes),
        }
    }

    fn access_acl(&self) -> Option<&[u8]> {
        self.attributes.as_ref()?.get(ACCESS_ACL)
    }
}

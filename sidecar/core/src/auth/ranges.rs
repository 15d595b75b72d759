//! A role's permissions, merged into sorted ranges for binary search.

use bytes::Bytes;

use super::command::{Permission, PermissionKind};
use super::permissions::Permissions;

/// The range end that means "no end".
const NO_END: &[u8] = &[0];

/// What a request does with keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reads, compares or watches them.
    Read,
    /// Puts or deletes them.
    Write,
}

/// The exclusive end of a range.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    Before(Bytes),
    Open,
}

impl End {
    /// Whether a range that ends here includes the end of a request's range, in its wire form.
    pub(super) fn reaches(&self, end: &[u8]) -> bool {
        match self {
            Self::Before(own) => end != NO_END && own[..] >= *end,
            Self::Open => true,
        }
    }

    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(own) => own[..] > *key,
            Self::Open => true,
        }
    }
}

impl Permission {
    /// Whether the range can hold a key.
    pub(super) fn has_valid_range(&self) -> bool {
        !self.key.is_empty() && (self.end.is_empty() || self.end == NO_END || self.key < self.end)
    }

    fn allows(&self, access: Access) -> bool {
        match PermissionKind::from_i32(self.kind) {
            Some(PermissionKind::Read) => access == Access::Read,
            Some(PermissionKind::Write) => access == Access::Write,
            Some(PermissionKind::ReadWrite) => true,
            None => false,
        }
    }

    fn exclusive_end(&self) -> End {
        if self.end.is_empty() {
            End::Before([&self.key[..], &[0]].concat().into())
        } else if self.end == NO_END {
            End::Open
        } else {
            End::Before(self.end.clone())
        }
    }
}

/// Sorted ranges that neither overlap nor touch.
#[derive(Clone, Debug)]
pub(super) struct Ranges(Vec<(Bytes, End)>);

impl Ranges {
    /// Merges the permissions that allow `access`.
    pub(super) fn merge(permissions: &Permissions, access: Access) -> Self {
        let mut ranges: Vec<(Bytes, End)> = Vec::new();
        // A snapshot of an old etcd may hold invalid ranges.
        for permission in permissions.iter().filter(|one| one.allows(access) && one.has_valid_range()) {
            let end = permission.exclusive_end();
            match ranges.last_mut() {
                Some((_, last)) if *last >= End::Before(permission.key.clone()) => {
                    if end > *last {
                        *last = end;
                    }
                }
                Some(_) | None => ranges.push((permission.key.clone(), end)),
            }
        }
        Self(ranges)
    }

    /// The end of the range that holds the key, if one does.
    pub(super) fn end_of(&self, key: &[u8]) -> Option<&End> {
        let after = self.0.partition_point(|(start, _)| start[..] <= *key);
        let (_, end) = self.0.get(after.checked_sub(1)?)?;
        end.is_after(key).then_some(end)
    }
}

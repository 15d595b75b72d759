//! Converts a RaftUser's permissions to etcd's key ranges.

use std::collections::BTreeMap;

use crate::crd::user::{Access, Permission};

/// The permissions of a role. Like etcd, it has one entry for each range.
pub type Grants = BTreeMap<KeyRange, Access>;

/// A range of keys, as etcd's API encodes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    /// The first key.
    pub key: Vec<u8>,
    /// The exclusive end. Empty means a single key, and a zero byte means no end.
    pub end: Vec<u8>,
}

impl KeyRange {
    /// Every key, as `etcdctl role grant-permission --prefix ""` encodes it.
    #[must_use]
    pub fn all() -> Self {
        Self { key: vec![0], end: vec![0] }
    }

    fn key(key: &str) -> Self {
        Self { key: key.into(), end: Vec::new() }
    }

    fn prefix(prefix: &str) -> Self {
        let mut end = Vec::from(prefix);
        // UTF-8 has no byte 0xff, so the last byte never carries.
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        Self { key: prefix.into(), end }
    }
}

/// An entry of `spec.permissions` that names no keys, or names them twice.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPermission {
    /// An empty prefix would match every key, and is usually a template variable that was not set.
    #[error(
        "spec.permissions[{0}].prefix is empty: set a prefix such as /billing/, or allKeys: true for every key"
    )]
    EmptyPrefix(usize),
    /// etcd has no empty key.
    #[error("spec.permissions[{0}].key is empty: set a key such as /limits")]
    EmptyKey(usize),
    /// None or several of the alternatives are set.
    #[error("spec.permissions[{0}] must set exactly one of prefix, key and allKeys: true")]
    NotOneRange(usize),
}

/// Converts `spec.permissions`. Entries for the same range are merged.
///
/// # Errors
/// The first invalid entry.
pub fn grants(permissions: &[Permission]) -> Result<Grants, InvalidPermission> {
    let mut grants = Grants::new();
    for (index, Permission { access, prefix, key, all_keys }) in permissions.iter().enumerate() {
        let range = match (prefix.as_deref(), key.as_deref(), all_keys.unwrap_or(false)) {
            (Some(""), None, false) => return Err(InvalidPermission::EmptyPrefix(index)),
            (None, Some(""), false) => return Err(InvalidPermission::EmptyKey(index)),
            (Some(prefix), None, false) => KeyRange::prefix(prefix),
            (None, Some(key), false) => KeyRange::key(key),
            (None, None, true) => KeyRange::all(),
            _ => return Err(InvalidPermission::NotOneRange(index)),
        };
        let merged = grants.entry(range).or_insert(*access);
        if merged != access {
            *merged = Access::ReadWrite;
        }
    }
    Ok(grants)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(permissions: Value) -> Result<Grants, InvalidPermission> {
        grants(&serde_json::from_value::<Vec<Permission>>(permissions).unwrap())
    }

    #[test]
    fn permissions_become_the_ranges_that_etcdctl_sends() {
        let table: [(Value, &[u8], &[u8]); 4] = [
            (json!({"access": "Read", "prefix": "/billing/"}), b"/billing/", b"/billing0"),
            (json!({"access": "Read", "prefix": "ÿ"}), b"\xc3\xbf", b"\xc3\xc0"),
            (json!({"access": "Read", "key": "/limits", "allKeys": false}), b"/limits", b""),
            (json!({"access": "Read", "allKeys": true}), b"\0", b"\0"),
        ];
        for (permission, key, end) in table {
            let range = KeyRange { key: key.to_vec(), end: end.to_vec() };
            assert_eq!(read(json!([permission])), Ok(Grants::from([(range, Access::Read)])));
        }
    }

    #[test]
    fn entries_for_one_range_add_up() {
        let merged = read(json!([{"access": "Read", "key": "a"}, {"access": "Write", "key": "a"}]));
        assert_eq!(merged, Ok(Grants::from([(KeyRange::key("a"), Access::ReadWrite)])));
    }

    #[test]
    fn an_invalid_entry_is_reported_by_its_index() {
        for (permission, error) in [
            (json!({"access": "Read", "prefix": ""}), InvalidPermission::EmptyPrefix(1)),
            (json!({"access": "Read", "key": ""}), InvalidPermission::EmptyKey(1)),
            (json!({"access": "Read"}), InvalidPermission::NotOneRange(1)),
            (json!({"access": "Read", "key": "a", "prefix": "b"}), InvalidPermission::NotOneRange(1)),
            (json!({"access": "Read", "prefix": "b", "allKeys": true}), InvalidPermission::NotOneRange(1)),
        ] {
            assert_eq!(read(json!([{"access": "Read", "key": "fine"}, permission])), Err(error));
        }
    }
}

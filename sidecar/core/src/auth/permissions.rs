//! A role's permissions. A grant does not copy the others, so filling a role does not take quadratic time.

use bytes::Bytes;

use super::command::Permission;
use super::map::Map;

/// A permission's key, and a number that rises with each grant.
type Place = (Bytes, u64);

/// Sorted by key, then in the order in which they were granted, as etcd lists them. Cloning is O(1).
#[derive(Clone, Debug, Default)]
pub(super) struct Permissions {
    by_place: Map<Place, Permission>,
    next_number: u64,
    bytes: usize,
}

impl Permissions {
    pub(super) fn len(&self) -> usize {
        self.by_place.len()
    }

    /// The total length of the keys and range ends.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Permission> {
        self.by_place.values()
    }

    /// Adds a permission even if another has its range, as in a snapshot of an old etcd.
    pub(super) fn push(&mut self, permission: Permission) {
        self.next_number += 1;
        self.insert(self.next_number, permission);
    }

    /// Adds a permission, in the place of those that have its range.
    pub(super) fn grant(&mut self, granted: Permission) {
        match self.remove_range(&granted) {
            Some(number) => self.insert(number, granted),
            None => self.push(granted),
        }
    }

    /// Removes the permissions on the range of `revoked`, and returns whether there was one.
    pub(super) fn revoke(&mut self, revoked: &Permission) -> bool {
        self.remove_range(revoked).is_some()
    }

    fn insert(&mut self, number: u64, permission: Permission) {
        self.bytes += permission.key.len() + permission.end.len();
        self.by_place.insert((permission.key.clone(), number), permission);
    }

    /// Returns the number of the first permission that was removed.
    fn remove_range(&mut self, range: &Permission) -> Option<u64> {
        let from_key = self.by_place.iter_from(&(range.key.clone(), 0));
        let on_key = from_key.take_while(|(_, held)| held.key == range.key);
        let places: Vec<Place> =
            on_key.filter(|(_, held)| held.end == range.end).map(|(place, _)| place.clone()).collect();
        for place in &places {
            self.by_place.remove(place);
            self.bytes -= range.key.len() + range.end.len();
        }
        places.first().map(|(_, number)| *number)
    }
}

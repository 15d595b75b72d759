//! A sorted map that is cloned in O(1).

use std::borrow::Borrow;
use std::cmp::Ordering;

use crate::tree::Tree;

#[derive(Clone, Debug)]
pub(super) struct Map<K, V>(Tree<Entry<K, V>>);

/// Ordered by its key alone.
#[derive(Clone)]
struct Entry<K, V> {
    key: K,
    value: V,
}

impl<K: Ord, V> Ord for Entry<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key.cmp(&other.key)
    }
}

impl<K: Ord, V> PartialOrd for Entry<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K: Ord, V> PartialEq for Entry<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl<K: Ord, V> Eq for Entry<K, V> {}

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        Self(Tree::default())
    }
}

impl<K: Clone + Ord, V: Clone> Map<K, V> {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(|entry| Q::cmp(entry.key.borrow(), key)).map(|entry| &entry.value)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.0.iter().map(|entry| &entry.value)
    }

    /// The entries in order, from the first whose key is not below `start`.
    pub(super) fn iter_from(&self, start: &K) -> impl Iterator<Item = (&K, &V)> + use<'_, K, V> {
        self.0.iter_from(|entry| entry.key < *start).map(|entry| (&entry.key, &entry.value))
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        self.0.insert(Entry { key, value });
    }

    pub(super) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.0.remove(|entry| Q::cmp(entry.key.borrow(), key)).map(|entry| entry.value)
    }
}

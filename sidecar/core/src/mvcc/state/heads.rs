//! Finds a key in a tree node without following the pointer of each entry, which would miss the CPU cache.
//!
//! The keys of a node usually share a long prefix. The node keeps that prefix once, and the next four bytes of each key.

use std::cmp::Ordering;

use crate::tree::Guide;

/// A longer prefix is read from the node's first key.
const INLINE_PREFIX_BYTES: usize = 28;

/// An entry that is ordered by a key.
pub(in crate::mvcc) trait Keyed {
    fn key(&self) -> &[u8];
}

/// The guide of a node with up to `N` entries.
#[derive(Clone, Debug)]
pub(in crate::mvcc) struct Heads<const N: usize> {
    prefix_len: u16,
    prefix: [u8; INLINE_PREFIX_BYTES],
    heads: [u32; N],
}

/// Orders like the bytes, except that it may find different ones equal.
fn head_of(rest: &[u8]) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|i| rest.get(i).copied().unwrap_or(0)))
}

impl<T: Keyed, const N: usize> Guide<T> for Heads<N> {
    type Sought = [u8];

    const MAX_ENTRIES: usize = N;

    /// Both nodes then need a new guide, which reads each of their keys. For fewer entries, that costs more than the room is worth.
    const MIN_SHIFT: usize = 8;

    fn of(entries: &[T]) -> Option<Self> {
        let (first, last) = (entries.first()?.key(), entries.last()?.key());
        let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let (mut prefix, mut heads) = ([0; INLINE_PREFIX_BYTES], [u32::MAX; N]);
        prefix.iter_mut().zip(first).for_each(|(to, from)| *to = *from);
        for (head, entry) in heads.iter_mut().zip(entries) {
            *head = head_of(entry.key().get(shared..)?);
        }
        Some(Self { prefix_len: shared.try_into().ok()?, prefix, heads })
    }

    fn with_entry(mut self, entries: &[T], i: usize) -> Option<Self> {
        let (prefix, rest) = entries.get(i)?.key().split_at_checked(usize::from(self.prefix_len))?;
        // A key between two others has their common prefix.
        let is_between = i > 0 && i + 1 < entries.len();
        if !is_between && self.prefix.get(..prefix.len())? != prefix {
            return None;
        }
        let moved = self.heads.get_mut(i..entries.len())?;
        moved.rotate_right(1);
        *moved.first_mut()? = head_of(rest);
        Some(self)
    }

    fn without_entry(mut self, i: usize) -> Option<Self> {
        let moved = self.heads.get_mut(i..)?;
        *moved.first_mut()? = u32::MAX;
        moved.rotate_left(1);
        Some(self)
    }

    fn sought(entry: &T) -> &[u8] {
        entry.key()
    }

    fn order(entry: &T, key: &[u8]) -> Ordering {
        entry.key().cmp(key)
    }

    fn narrow(&self, entries: &[T], key: &[u8]) -> std::ops::Range<usize> {
        let len = usize::from(self.prefix_len);
        let Some(prefix) = self.prefix.get(..len).or_else(|| entries.first()?.key().get(..len)) else {
            return 0..entries.len();
        };
        let Some(rest) = key.strip_prefix(prefix) else {
            return if key < prefix { 0..0 } else { entries.len()..entries.len() };
        };
        let head = head_of(rest);
        let below = self.heads.iter().filter(|other| **other < head).count();
        below..self.heads.iter().filter(|other| **other <= head).count().min(entries.len())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::tree::Tree;

    impl Keyed for Vec<u8> {
        fn key(&self) -> &[u8] {
            self
        }
    }

    /// Keys with short and long common prefixes, and with the bytes that a head is padded with.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let rest = prop::collection::vec(prop::sample::select(vec![0, 1, 255]), 0..7);
        (prop::sample::select(vec![0, 3, 26, 50]), rest).prop_map(|(len, rest)| [vec![1; len], rest].concat())
    }

    fn compare_with_a_set<const N: usize>(ops: &[(i32, Vec<u8>)]) {
        let mut tree = Tree::<Vec<u8>, Heads<N>>::default();
        let mut set = BTreeSet::new();
        for (op, key) in ops {
            assert_eq!(tree.find(key), set.get(key));
            assert_eq!(tree.find_mut(key).map(|found| &*found), set.get(key));
            if *op == 0 {
                let taken = if key.len() % 2 == 0 { tree.take(key) } else { tree.take_expected(key) };
                assert_eq!((taken.is_some(), tree.len()), (set.remove(key), set.len()));
            } else {
                assert_eq!(tree.insert(key.clone()).is_none(), set.insert(key.clone()));
            }
        }
        for key in &set {
            assert_eq!(tree.find(key), Some(key));
        }
    }

    proptest! {
        #[test]
        fn a_guided_search_finds_exactly_the_keys_of_the_set(ops in prop::collection::vec((0..4, key()), 0..1500)) {
            compare_with_a_set::<12>(&ops);
            // Only wide nodes often move entries to a sibling.
            compare_with_a_set::<32>(&ops);
        }
    }
}

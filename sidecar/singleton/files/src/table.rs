//! An ordered map whose memory is bounded. Everything that has a row for each file or chunk is such a table.
//!
//! The rows are in pages. The pages that were used longest ago are encoded and given to the process's [`Swap`]. Reading one back cannot
//! fail, as reading a map cannot, so its users need no more error handling than they would with a map.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::OnceLock;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The tests use small pages and keep few, to reach every case.
const PAGE_ROWS: usize = if cfg!(test) { 4 } else { 128 };

static SWAP: OnceLock<Box<dyn Swap>> = OnceLock::new();

/// The place of some bytes in a [`Swap`] or a [`Spool`](crate::Spool).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// Its first byte.
    pub offset: u64,
    /// Its length.
    pub length: usize,
}

/// Keeps pages outside the memory. Without one, all stay in it.
pub trait Swap: Send + Sync {
    /// Returns `None` if there is no room. The page then stays in memory.
    fn write(&self, bytes: &[u8]) -> Option<Extent>;

    /// Returns what was written, or ends the process.
    fn read(&self, extent: Extent) -> Vec<u8>;

    /// The bytes are no longer needed.
    fn free(&self, extent: Extent);
}

/// Gives the process its swap, unless it has one.
pub fn use_swap(create: impl FnOnce() -> Option<Box<dyn Swap>>) {
    if SWAP.get().is_none() {
        drop(create().map(|swap| SWAP.set(swap)));
    }
}

/// What a table can hold.
pub trait Field: Clone + Serialize + DeserializeOwned {}

impl<T: Clone + Serialize + DeserializeOwned> Field for T {}

/// An ordered map that keeps at most `HOT` pages in memory. It returns copies.
pub struct Table<K, V, const HOT: usize = 256> {
    pages: RefCell<Pages<K, V>>,
    len: usize,
}

struct Pages<K, V> {
    /// A page has the rows from its key up to the next page's.
    all: BTreeMap<K, Page<K, V>>,
    hot: usize,
    clock: u64,
}

struct Page<K, V> {
    /// It is empty while the rows are only in the swap.
    rows: Vec<(K, V)>,
    /// Where the swap has the same rows.
    copy: Option<Swapped>,
    used_at: u64,
}

struct Swapped(Extent);

impl<K: Field + Ord, V: Field, const HOT: usize> Table<K, V, HOT> {
    /// The number of rows.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no rows.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// A key's value.
    #[must_use]
    pub fn get(&self, key: &K) -> Option<V> {
        self.look_up(key, V::clone)
    }

    /// Whether it has this key.
    #[must_use]
    pub fn contains_key(&self, key: &K) -> bool {
        self.look_up(key, |_| ()).is_some()
    }

    /// The first row in a range.
    pub fn first_in(&self, range: impl RangeBounds<K>) -> Option<(K, V)> {
        let mut pages = self.pages.borrow_mut();
        let start = range.start_bound();
        let is_before = |(key, _): &(K, V)| !(start, Bound::Unbounded).contains(key);
        let mut found = None;
        if let Bound::Included(key) | Bound::Excluded(key) = start {
            let rows = pages.containing(key, HOT).map(|page| page.rows.as_slice()).unwrap_or_default();
            found = rows.get(rows.partition_point(is_before)).cloned();
        }
        if found.is_none() {
            let after = match start {
                Bound::Included(key) | Bound::Excluded(key) => Bound::Excluded(key),
                Bound::Unbounded => Bound::Unbounded,
            };
            let next = pages.all.range((after, Bound::Unbounded)).next()?.0.clone();
            found = pages.containing(&next, HOT)?.rows.first().cloned();
        }
        found.filter(|(key, _)| range.contains(key))
    }

    /// The rows in a range, in order.
    pub fn range<R: RangeBounds<K>>(&self, range: R) -> impl Iterator<Item = (K, V)> + use<'_, K, V, HOT, R> {
        let mut start = range.start_bound().cloned();
        std::iter::from_fn(move || {
            let row = self.first_in((start.as_ref(), range.end_bound()))?;
            start = Bound::Excluded(row.0.clone());
            Some(row)
        })
    }

    /// All rows, in order.
    pub fn rows(&self) -> impl Iterator<Item = (K, V)> {
        self.range(..)
    }

    /// All keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = K> {
        self.rows().map(|(key, _)| key)
    }

    /// All values, in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = V> {
        self.rows().map(|(_, value)| value)
    }

    /// Sets a key's value, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.change(key, |slot| slot.replace(value))
    }

    /// Changes a key's value, which is the default if it had none.
    pub fn update<T>(&mut self, key: K, change: impl FnOnce(&mut V) -> T) -> T
    where
        V: Default,
    {
        self.change(key, |slot| change(slot.get_or_insert_default()))
    }

    /// Removes a row, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.contains_key(key).then(|| self.change(key.clone(), Option::take))?
    }

    /// Removes the first row in a range, and returns it.
    pub fn pop_first_in(&mut self, range: impl RangeBounds<K>) -> Option<(K, V)> {
        self.first_in(range).inspect(|(key, _)| drop(self.change(key.clone(), Option::take)))
    }

    /// Removes the rows for which `keep` returns false. It may change the others.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        let mut start = Bound::Unbounded;
        while let Some((key, mut value)) = self.first_in((start, Bound::Unbounded)) {
            let kept = keep(&key, &mut value).then_some(value);
            self.change(key.clone(), |slot| *slot = kept);
            start = Bound::Excluded(key);
        }
    }

    fn look_up<T>(&self, key: &K, read: impl FnOnce(&V) -> T) -> Option<T> {
        let mut pages = self.pages.borrow_mut();
        let rows = &pages.containing(key, HOT)?.rows;
        rows.get(rows.binary_search_by(|(other, _)| other.cmp(key)).ok()?).map(|(_, value)| read(value))
    }

    /// Every change goes through here, and keeps each page between one row and [`PAGE_ROWS`].
    fn change<T>(&mut self, key: K, change: impl FnOnce(&mut Option<V>) -> T) -> T {
        let pages = self.pages.get_mut();
        let start = pages.all.range(..=&key).next_back().or_else(|| pages.all.first_key_value());
        let start = start.map(|(start, _)| start.clone());
        let mut rows = start.as_ref().map(|start| pages.take(start, HOT)).unwrap_or_default();
        let found = rows.binary_search_by(|(other, _)| other.cmp(&key));
        let (Ok(index) | Err(index)) = found;
        let mut slot = found.is_ok().then(|| rows.remove(index).1);
        let result = change(&mut slot);
        self.len = self.len + usize::from(slot.is_some()) - usize::from(found.is_ok());
        let has_shrunk = slot.is_none();
        if let Some(value) = slot {
            rows.insert(index, (key, value));
        }
        // Without this, a few survivors of many rows would each keep a page.
        if has_shrunk
            && rows.len() == PAGE_ROWS / 4
            && let Some(start) = &start
            && let Some((previous, _)) = pages.all.range(..start).next_back()
        {
            rows.splice(..0, pages.take(&previous.clone(), HOT));
        }
        if rows.len() > PAGE_ROWS {
            // Rows that are appended leave full pages behind.
            let is_appended = !has_shrunk && index == PAGE_ROWS;
            pages.put(rows.split_off(if is_appended { PAGE_ROWS } else { rows.len() / 2 }));
            rows.shrink_to_fit();
        }
        pages.put(rows);
        result
    }
}

impl<K: Field + Ord, V: Field> Pages<K, V> {
    /// The page that has this key if any does, with its rows.
    fn containing(&mut self, key: &K, most_hot: usize) -> Option<&mut Page<K, V>> {
        if self.hot > if cfg!(test) { 2 } else { most_hot } {
            self.evict();
        }
        let (_, page) = self.all.range_mut(..=key).next_back()?;
        self.clock += 1;
        page.used_at = self.clock;
        if let (true, Some(Swapped(extent)), Some(swap)) = (page.rows.is_empty(), &page.copy, SWAP.get()) {
            // The page is this process's own, so a failure is like one of its memory.
            page.rows = postcard::from_bytes(&swap.read(*extent)).unwrap_or_else(|_| std::process::abort());
            self.hot += 1;
        }
        Some(page)
    }

    fn take(&mut self, start: &K, most_hot: usize) -> Vec<(K, V)> {
        self.containing(start, most_hot);
        self.all.remove(start).inspect(|_| self.hot -= 1).map(|page| page.rows).unwrap_or_default()
    }

    fn put(&mut self, rows: Vec<(K, V)>) {
        let Some((start, _)) = rows.first() else { return };
        self.hot += 1;
        self.all.insert(start.clone(), Page { rows, copy: None, used_at: self.clock });
    }

    /// Finding the pages takes a pass over all of them, so it takes a quarter at once.
    fn evict(&mut self) {
        let Some(swap) = SWAP.get() else { return };
        let mut hot: Vec<&mut Page<K, V>> =
            self.all.values_mut().filter(|page| !page.rows.is_empty()).collect();
        hot.sort_unstable_by_key(|page| page.used_at);
        hot.truncate(hot.len().div_ceil(4));
        for page in hot {
            if page.copy.is_none() {
                let written = postcard::to_stdvec(&page.rows).ok().and_then(|bytes| swap.write(&bytes));
                let Some(extent) = written else { return };
                page.copy = Some(Swapped(extent));
            }
            page.rows = Vec::new();
            self.hot -= 1;
        }
    }
}

impl Drop for Swapped {
    fn drop(&mut self) {
        if let Some(swap) = SWAP.get() {
            swap.free(self.0);
        }
    }
}

impl<K, V, const HOT: usize> Default for Table<K, V, HOT> {
    fn default() -> Self {
        Self { pages: RefCell::new(Pages { all: BTreeMap::new(), hot: 0, clock: 0 }), len: 0 }
    }
}

impl<K: Field + Ord, V: Field, const HOT: usize> FromIterator<(K, V)> for Table<K, V, HOT> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(rows: I) -> Self {
        let mut table = Self::default();
        rows.into_iter().for_each(|(key, value)| drop(table.insert(key, value)));
        table
    }
}

impl<K, V, const HOT: usize> std::fmt::Debug for Table<K, V, HOT> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Table").field("len", &self.len).finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Mutex;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    /// It refuses every seventh page, and a page that was freed cannot be read.
    #[derive(Default)]
    struct InMemory(Mutex<Vec<Option<Vec<u8>>>>);

    impl Swap for InMemory {
        fn write(&self, bytes: &[u8]) -> Option<Extent> {
            let mut pages = self.0.lock().unwrap();
            pages.push(Some(bytes.to_vec()));
            (!pages.len().is_multiple_of(7))
                .then_some(Extent { offset: pages.len() as u64 - 1, length: bytes.len() })
        }

        fn read(&self, extent: Extent) -> Vec<u8> {
            self.0.lock().unwrap()[extent.offset as usize].clone().unwrap()
        }

        fn free(&self, extent: Extent) {
            self.0.lock().unwrap()[extent.offset as usize].take().unwrap();
        }
    }

    pub(crate) fn swap_in_memory() {
        use_swap(|| Some(Box::new(InMemory::default())));
    }

    #[test]
    fn a_table_is_a_map_with_few_pages_in_memory() {
        swap_in_memory();
        let mut rng = StdRng::seed_from_u64(1);
        let (mut table, mut map) = (Table::<u8, u32>::default(), BTreeMap::new());
        for step in 0..20_000 {
            let key: u8 = rng.random();
            match rng.random_range(0..if step / 2000 % 2 == 0 { 6 } else { 4 }) {
                0 => assert_eq!(table.remove(&key), map.remove(&key)),
                1 => {
                    let first = map.range(key..).next().map(|(key, _)| *key);
                    assert_eq!(table.pop_first_in(key..), first.and_then(|key| map.remove_entry(&key)));
                }
                2 => assert!(table.range(key / 2..key).eq(map.range(key / 2..key).map(|(k, v)| (*k, *v)))),
                _ => assert_eq!(table.insert(key, step), map.insert(key, step)),
            }
            assert_eq!((table.get(&key), table.len()), (map.get(&key).copied(), map.len()));
            let pages = table.pages.borrow();
            assert_eq!(pages.all.values().filter(|page| !page.rows.is_empty()).count(), pages.hot);
            assert!(pages.hot <= 8, "{} pages are in memory", pages.hot);
        }
    }
}

//! A persistent B-tree: cloning it is O(1), and a clone never sees what is written afterwards.
//!
//! The key space's views are clones of this tree, so its costs are the key space's costs: each entry is stored
//! once (a B+tree's separators would keep the values of deleted keys alive), nodes stay nearly full when entries arrive roughly in
//! order, as keys and revisions mostly do, and every node knows how many entries are below it (a range is counted without being
//! walked). The first write below a node that a clone shares copies that node, so [`Guide::MAX_ENTRIES`] weighs the copying
//! against the memory.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Range;

// Without weak references, `make_mut` needs no atomic write. A put calls it for a dozen nodes.
use triomphe::Arc;

/// The entries in a node of most trees.
///
/// Measured with 100,000 rows of 256 bytes, for 6 to 24: smaller nodes cost memory and depth, larger ones cost a writer more
/// reference counts to touch after each view.
pub(crate) const USUAL_ENTRIES: usize = 12;

/// Smallest number of entries after a removal: a smaller node is merged with a sibling, or takes an entry from it.
const MIN_ENTRIES: usize = 4;

/// A summary of a node's entries that speeds up the search among them.
pub(crate) trait Guide<T>: Clone {
    /// What entries are searched by.
    type Sought: ?Sized;

    /// The most entries in a node.
    const MAX_ENTRIES: usize;

    /// The fewest entries that a full node moves to its sibling instead of splitting.
    const MIN_SHIFT: usize = Self::MAX_ENTRIES / 4;

    /// Summarizes at most [`Guide::MAX_ENTRIES`] entries.
    fn of(entries: &[T]) -> Option<Self>;

    /// Adds the entry that was just inserted at `i`, without reading the others. Returns `None` if that needs a new summary.
    fn with_entry(self, _entries: &[T], _i: usize) -> Option<Self> {
        None
    }

    /// Drops the entry that was just removed from `i`. Returns `None` if that needs a new summary.
    fn without_entry(self, _i: usize) -> Option<Self> {
        None
    }

    /// The entry's search key.
    fn sought(entry: &T) -> &Self::Sought;

    /// Compares an entry with what is sought.
    fn order(entry: &T, sought: &Self::Sought) -> Ordering;

    /// The entries that may be equal to `sought`; those before them are less, and those after them greater.
    fn narrow(&self, entries: &[T], sought: &Self::Sought) -> Range<usize>;
}

/// No summary, for nodes of up to `N` entries.
#[derive(Clone, Debug)]
pub(crate) struct Unguided<const N: usize = USUAL_ENTRIES>;

impl<T: Ord, const N: usize> Guide<T> for Unguided<N> {
    type Sought = T;

    const MAX_ENTRIES: usize = N;

    fn of(_entries: &[T]) -> Option<Self> {
        None
    }

    fn sought(entry: &T) -> &T {
        entry
    }

    fn order(entry: &T, sought: &T) -> Ordering {
        entry.cmp(sought)
    }

    fn narrow(&self, entries: &[T], _sought: &T) -> Range<usize> {
        0..entries.len()
    }
}

/// An ordered set of entries. Two entries that compare equal are one: the later replaces the earlier.
#[derive(Clone)]
pub(crate) struct Tree<T, G = Unguided> {
    root: Option<Arc<Node<T, G>>>,
}

#[derive(Clone)]
struct Node<T, G> {
    entries: Vec<T>,
    /// Empty in a leaf, else one more than `entries`.
    children: Vec<Arc<Node<T, G>>>,
    /// Entries here and below.
    count: usize,
    /// An insertion keeps it current, and so does a removal from a leaf. Other changes drop it until the next [`Tree::find_mut`].
    ///
    /// Readers cannot make one, so keys that were restored or written only once depend on the insertion.
    guide: Option<G>,
}

enum Inserted<T> {
    Replaced(T),
    /// The node may now have one entry too many, which its parent corrects.
    Added {
        is_at_the_end: bool,
    },
}

impl<T, G> Default for Tree<T, G> {
    fn default() -> Self {
        Self { root: None }
    }
}

impl<T, G> fmt::Debug for Tree<T, G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tree").field("len", &self.len()).finish()
    }
}

impl<T, G> Tree<T, G> {
    /// How many entries the tree holds, in O(1).
    pub(crate) fn len(&self) -> usize {
        self.root.as_ref().map_or(0, |root| root.count)
    }

    /// The entry that `order` finds equal; `order` compares an entry with the one that is sought.
    pub(crate) fn get(&self, order: impl Fn(&T) -> Ordering) -> Option<&T> {
        let mut node = self.root.as_deref();
        while let Some(here) = node {
            match here.entries.binary_search_by(&order) {
                Ok(i) => return here.entries.get(i),
                Err(i) => node = here.children.get(i).map(Arc::as_ref),
            }
        }
        None
    }

    /// Like [`Tree::get`], but to change the entry in place; its order must stay the same.
    ///
    /// Copies the nodes on the way to the entry that a clone shares.
    pub(crate) fn get_mut(&mut self, order: impl Fn(&T) -> Ordering) -> Option<&mut T>
    where
        T: Clone,
        G: Clone,
    {
        let mut node = self.root.as_mut()?;
        loop {
            let here = Arc::make_mut(node);
            match here.entries.binary_search_by(&order) {
                Ok(i) => return here.entries.get_mut(i),
                Err(i) => node = here.children.get_mut(i)?,
            }
        }
    }

    /// How many entries `is_below` holds for; it must hold for a prefix of the order.
    pub(crate) fn rank(&self, is_below: impl Fn(&T) -> bool) -> usize {
        let mut rank = 0;
        let mut node = self.root.as_deref();
        while let Some(here) = node {
            let i = here.entries.partition_point(&is_below);
            rank += i + here.children.iter().take(i).map(|child| child.count).sum::<usize>();
            node = here.children.get(i).map(Arc::as_ref);
        }
        rank
    }

    /// The entries in order, from the first that `is_below` does not hold for.
    pub(crate) fn iter_from(&self, is_below: impl Fn(&T) -> bool) -> Iter<'_, T, G> {
        let mut stack = Vec::new();
        let mut node = self.root.as_deref();
        while let Some(here) = node {
            let i = here.entries.partition_point(&is_below);
            stack.push((here, i));
            node = here.children.get(i).map(Arc::as_ref);
        }
        Iter { stack }
    }

    /// The entries in order, from the one at position `place`.
    pub(crate) fn iter_at(&self, place: usize) -> Iter<'_, T, G> {
        let mut stack = Vec::new();
        let (mut node, mut skip) = (self.root.as_deref(), place);
        while let Some(here) = node {
            let mut i = 0;
            // Skips each child, and the entry after it, that lie wholly before `place`.
            while let Some(child) = here.children.get(i)
                && skip > child.count
            {
                skip -= child.count + 1;
                i += 1;
            }
            if here.children.is_empty() {
                i = skip.min(here.entries.len());
            }
            stack.push((here, i));
            node = here.children.get(i).map(Arc::as_ref);
        }
        Iter { stack }
    }

    /// All entries in order.
    pub(crate) fn iter(&self) -> Iter<'_, T, G> {
        self.iter_from(|_| false)
    }

    /// The greatest entry.
    pub(crate) fn last(&self) -> Option<&T> {
        let mut node = self.root.as_deref()?;
        while let Some(child) = node.children.last() {
            node = child;
        }
        node.entries.last()
    }
}

impl<T: Clone, G: Guide<T>> Tree<T, G> {
    /// As [`Tree::get`], with the help of the guides.
    pub(crate) fn find(&self, sought: &G::Sought) -> Option<&T> {
        let mut node = self.root.as_deref()?;
        loop {
            match node.search(sought) {
                Ok(i) => return node.entries.get(i),
                Err(i) => node = node.children.get(i)?,
            }
        }
    }

    /// As [`Tree::get_mut`], with the help of the guides.
    pub(crate) fn find_mut(&mut self, sought: &G::Sought) -> Option<&mut T> {
        let mut node = self.root.as_mut()?;
        loop {
            let here = Arc::make_mut(node);
            if here.guide.is_none() {
                here.guide = G::of(&here.entries);
            }
            match here.search(sought) {
                Ok(i) => return here.entries.get_mut(i),
                Err(i) => node = here.children.get_mut(i)?,
            }
        }
    }
}

impl<T, G: Guide<T>> Node<T, G> {
    fn search(&self, sought: &G::Sought) -> Result<usize, usize> {
        let places =
            self.guide.as_ref().map_or(0..self.entries.len(), |guide| guide.narrow(&self.entries, sought));
        let first = places.start;
        let found =
            self.entries.get(places).unwrap_or_default().binary_search_by(|entry| G::order(entry, sought));
        found.map(|i| first + i).map_err(|i| first + i)
    }
}

impl<T: Clone + Ord, G: Guide<T>> Tree<T, G> {
    /// Inserts an entry, and gives back the equal one that it replaces.
    ///
    /// An entry that is greater than all others costs one comparison.
    pub(crate) fn insert(&mut self, entry: T) -> Option<T> {
        let is_last = self.last().is_some_and(|last| *last < entry);
        let Some(root) = &mut self.root else {
            self.root = Some(Arc::new(Node::counted(vec![entry], Vec::new())));
            return None;
        };
        match Node::insert(root, entry, is_last) {
            Inserted::Replaced(old) => return Some(old),
            Inserted::Added { is_at_the_end } if root.entries.len() > G::MAX_ENTRIES => {
                let (middle, right) = Arc::make_mut(root).split(is_at_the_end)?;
                *root = Arc::new(Node::counted(vec![middle], vec![Arc::clone(root), right]));
            }
            Inserted::Added { .. } => {}
        }
        None
    }

    /// Removes the entry that `order` finds equal.
    pub(crate) fn remove(&mut self, order: impl Fn(&T) -> Ordering) -> Option<T> {
        // Looked up first: the removal of a missing entry must not copy nodes that a view shares.
        self.get(&order)?;
        self.remove_found(|node| node.entries.binary_search_by(&order))
    }

    /// As [`Tree::remove`], with the help of the guides.
    pub(crate) fn take(&mut self, sought: &G::Sought) -> Option<T> {
        self.find(sought)?;
        self.take_expected(sought)
    }

    /// As [`Tree::take`], with one search instead of two. It copies shared nodes even if the entry is missing.
    pub(crate) fn take_expected(&mut self, sought: &G::Sought) -> Option<T> {
        self.remove_found(|node| node.search(sought))
    }

    fn remove_found(&mut self, search: impl Fn(&Node<T, G>) -> Result<usize, usize>) -> Option<T> {
        let root = self.root.as_mut()?;
        let removed = Node::remove(root, &search);
        if root.entries.is_empty() {
            self.root = root.children.first().cloned();
        }
        removed
    }
}

impl<T: Clone + Ord, G: Guide<T>> Node<T, G> {
    fn insert(this: &mut Arc<Self>, entry: T, is_last: bool) -> Inserted<T> {
        let node = Arc::make_mut(this);
        let found = if is_last { Err(node.entries.len()) } else { node.search(G::sought(&entry)) };
        let i = match found {
            Ok(i) => match node.entries.get_mut(i) {
                Some(slot) => return Inserted::Replaced(std::mem::replace(slot, entry)),
                None => return Inserted::Added { is_at_the_end: false },
            },
            Err(i) => i,
        };
        match node.children.get_mut(i) {
            None => {
                node.add(i, entry);
                // The last leaf gets its guide when it splits, so that a restore makes each guide once.
                if !is_last {
                    node.make_guide();
                }
            }
            Some(child) => match Self::insert(child, entry, is_last) {
                Inserted::Replaced(old) => return Inserted::Replaced(old),
                Inserted::Added { is_at_the_end } if child.entries.len() > G::MAX_ENTRIES => {
                    node.relieve(i, is_at_the_end);
                }
                Inserted::Added { .. } => {}
            },
        }
        node.count += 1;
        Inserted::Added { is_at_the_end: i + 1 >= node.entries.len() }
    }

    /// Corrects child `i`, which has one entry too many.
    ///
    /// Concurrent clients write keys nearly in order, but not exactly. A split then leaves a half-empty node that no later key goes to.
    /// So a child first fills up the sibling on its left, if that has a good deal of room.
    fn relieve(&mut self, i: usize, grew_at_the_end: bool) {
        let left = i.checked_sub(1).and_then(|left| self.children.get(left));
        let room = left.map_or(0, |left| G::MAX_ENTRIES - left.entries.len());
        if room >= G::MIN_SHIFT {
            // Only the entry between the two children changes here.
            let guide = self.guide.take().and_then(|guide| guide.without_entry(i - 1));
            self.shift_left(i - 1, room);
            self.guide = guide.and_then(|guide| guide.with_entry(&self.entries, i - 1));
            if let Some([a, b]) = self.children.get_mut(i - 1..=i) {
                Self::edit(a).make_guide();
                Self::edit(b).make_guide();
            }
        } else if let Some((middle, right)) =
            self.children.get_mut(i).and_then(|child| Arc::make_mut(child).split(grew_at_the_end))
        {
            self.add(i, middle);
            insert_tight(&mut self.children, i + 1, right);
        }
        self.make_guide();
    }

    /// Moves `count` entries to child `left` from the child after it, through the entry between them.
    fn shift_left(&mut self, left: usize, count: usize) {
        self.guide = None;
        let Some([a, b]) = self.children.get_mut(left..left + 2) else { return };
        let Some(separator) = self.entries.get_mut(left) else { return };
        let (a, b) = (Self::edit(a), Self::edit(b));
        let mut moved = b.entries.drain(..count);
        let Some(last) = moved.next_back() else { return };
        a.entries.reserve_exact(count);
        a.entries.push(std::mem::replace(separator, last));
        a.entries.extend(moved);
        let children = count.min(b.children.len());
        let below: usize = b.children.iter().take(children).map(|child| child.count).sum();
        a.children.reserve_exact(children);
        a.children.extend(b.children.drain(..children));
        a.count += count + below;
        b.count -= count + below;
    }

    fn add(&mut self, i: usize, entry: T) {
        insert_tight(&mut self.entries, i, entry);
        self.guide = self.guide.take().and_then(|guide| guide.with_entry(&self.entries, i));
    }

    /// A node with too many entries gets its guide when it splits.
    fn make_guide(&mut self) {
        if self.guide.is_none() && self.entries.len() <= G::MAX_ENTRIES {
            self.guide = G::of(&self.entries);
        }
    }

    /// The node, for changing its entries.
    fn edit(this: &mut Arc<Self>) -> &mut Self {
        let node = Arc::make_mut(this);
        node.guide = None;
        node
    }

    /// Splits a node that has one entry too many, and returns the middle entry and the new node after it.
    ///
    /// A node that grew at its end keeps nearly all entries: with keys that arrive in order, halves would stay half empty.
    fn split(&mut self, grew_at_the_end: bool) -> Option<(T, Arc<Self>)> {
        let at = if grew_at_the_end { self.entries.len() - 2 } else { self.entries.len() / 2 };
        let entries = self.entries.split_off(at + 1);
        let children = if self.children.is_empty() { Vec::new() } else { self.children.split_off(at + 1) };
        let middle = self.entries.pop()?;
        reallocate_tight(&mut self.entries);
        reallocate_tight(&mut self.children);
        self.guide = G::of(&self.entries);
        let right = Self::counted(entries, children);
        self.count -= right.count + 1;
        Some((middle, Arc::new(right)))
    }

    fn counted(entries: Vec<T>, children: Vec<Arc<Self>>) -> Self {
        let count = entries.len() + children.iter().map(|child| child.count).sum::<usize>();
        Self { guide: G::of(&entries), entries, children, count }
    }

    /// Removes an entry from here or below.
    fn remove(this: &mut Arc<Self>, search: &impl Fn(&Self) -> Result<usize, usize>) -> Option<T> {
        let node = Arc::make_mut(this);
        let removed = match search(node) {
            Ok(i) => match node.children.get_mut(i) {
                None => {
                    node.guide = node.guide.take().and_then(|guide| guide.without_entry(i));
                    Some(node.entries.remove(i))
                }
                Some(child) => {
                    node.guide = None;
                    let stand_in = Self::pop_last(child)?;
                    let slot = node.entries.get_mut(i)?;
                    let removed = std::mem::replace(slot, stand_in);
                    node.rebalance(i);
                    Some(removed)
                }
            },
            Err(i) => {
                let removed = Self::remove(node.children.get_mut(i)?, search);
                node.rebalance(i);
                removed
            }
        };
        node.count -= usize::from(removed.is_some());
        removed
    }

    fn pop_last(this: &mut Arc<Self>) -> Option<T> {
        let node = Self::edit(this);
        let last = node.children.len().checked_sub(1);
        let popped = match last.and_then(|i| node.children.get_mut(i)) {
            None => node.entries.pop(),
            Some(child) => Self::pop_last(child),
        };
        if let Some(i) = last {
            node.rebalance(i);
        }
        node.count -= usize::from(popped.is_some());
        popped
    }

    /// Restores the size of child `i` after it lost an entry: merges it with a sibling if both fit in one node, else moves an
    /// entry from the fuller sibling.
    fn rebalance(&mut self, i: usize) {
        if self.children.get(i).is_none_or(|child| child.entries.len() >= MIN_ENTRIES) {
            return;
        }
        self.guide = None;
        let left = i.saturating_sub(1);
        let (Some(a), Some(b)) = (self.children.get(left), self.children.get(left + 1)) else { return };
        let (a_len, b_len) = (a.entries.len(), b.entries.len());
        if a_len + b_len < G::MAX_ENTRIES {
            let separator = self.entries.remove(left);
            let right = Arc::unwrap_or_clone(self.children.remove(left + 1));
            if let Some(child) = self.children.get_mut(left) {
                let child = Self::edit(child);
                child.count += right.count + 1;
                child.entries.push(separator);
                child.entries.extend(right.entries);
                child.children.extend(right.children);
            }
            return;
        }
        if a_len <= b_len {
            return self.shift_left(left, 1);
        }
        let Some([a, b]) = self.children.get_mut(left..left + 2) else { return };
        let Some(separator) = self.entries.get_mut(left) else { return };
        let (a, b) = (Self::edit(a), Self::edit(b));
        let Some(entry) = a.entries.pop() else { return };
        b.entries.insert(0, std::mem::replace(separator, entry));
        let moved = a.children.pop();
        let below = moved.as_ref().map_or(0, |child| child.count);
        if let Some(child) = moved {
            b.children.insert(0, child);
        }
        a.count -= 1 + below;
        b.count += 1 + below;
    }
}

/// `Vec::shrink_to_fit` would free nothing: mimalloc keeps a block that stays at least half full.
fn reallocate_tight<E>(list: &mut Vec<E>) {
    let mut tight = Vec::with_capacity(list.len());
    tight.append(list);
    *list = tight;
}

/// Inserts without `Vec`'s doubling: half of all nodes would carry room for entries that never come.
fn insert_tight<E>(list: &mut Vec<E>, i: usize, item: E) {
    if list.len() == list.capacity() {
        list.reserve_exact(4);
    }
    list.insert(i, item);
}

/// The entries of a [`Tree`] in order.
#[derive(Debug)]
pub(crate) struct Iter<'a, T, G = Unguided> {
    /// A path of nodes, each with its next entry; a node continues once all nodes above it on the stack are done.
    stack: Vec<(&'a Node<T, G>, usize)>,
}

impl<T, G> fmt::Debug for Node<T, G> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("count", &self.count).finish()
    }
}

impl<'a, T, G> Iterator for Iter<'a, T, G> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        loop {
            let (node, i) = self.stack.last_mut()?;
            let (here, at) = (*node, *i);
            let Some(entry) = here.entries.get(at) else {
                self.stack.pop();
                continue;
            };
            *i = at + 1;
            let mut below = here.children.get(at + 1);
            while let Some(child) = below {
                self.stack.push((child, 0));
                below = child.children.first();
            }
            return Some(entry);
        }
    }
}

#[cfg(test)]
mod tests;

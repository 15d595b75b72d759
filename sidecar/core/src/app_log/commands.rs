//! The commands in memory, in chunks: an append seldom touches the tree, whose nodes published clones share.

use std::cmp::Ordering;
use std::sync::Arc;

use super::Applied;
use crate::tree::Tree;

/// The first append after a clone copies up to this many entries.
const CHUNK_COMMANDS: usize = 32;

/// A command in the log.
#[derive(Clone, Debug)]
pub(super) struct Kept {
    pub(super) applied: Applied,
    /// What all commands up to this one have cost, also those that were dropped since.
    pub(super) end_bytes: u64,
}

/// Consecutive commands. Chunks are ordered by `last`.
#[derive(Clone, Debug, Default)]
struct Chunk {
    /// The number of the last command.
    last: u64,
    commands: Arc<Vec<Kept>>,
}

impl Ord for Chunk {
    fn cmp(&self, other: &Self) -> Ordering {
        self.last.cmp(&other.last)
    }
}

impl PartialOrd for Chunk {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Chunk {
    fn eq(&self, other: &Self) -> bool {
        self.last == other.last
    }
}

impl Eq for Chunk {}

/// A queue of commands with consecutive numbers. Cloning is O(1), and a clone never changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Commands {
    /// None of them is empty.
    closed: Tree<Chunk>,
    open: Chunk,
    len: usize,
}

impl Commands {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn push(&mut self, kept: Kept) {
        self.len += 1;
        self.open.last = kept.applied.at.number;
        let commands = Arc::make_mut(&mut self.open.commands);
        commands.reserve_exact(CHUNK_COMMANDS - commands.len());
        commands.push(kept);
        if commands.len() == CHUNK_COMMANDS {
            self.closed.insert(std::mem::take(&mut self.open));
        }
    }

    /// The commands in order, after the prefix for which `is_below` holds.
    pub(super) fn iter_from(&self, is_below: impl Fn(&Kept) -> bool) -> impl Iterator<Item = &Kept> + Send {
        let closed = self.closed.iter_from(|chunk| chunk.commands.last().is_none_or(&is_below));
        let mut chunks = closed.chain([&self.open]).map(|chunk| chunk.commands.as_slice());
        let first = chunks.next().unwrap_or_default();
        first.split_at(first.partition_point(is_below)).1.iter().chain(chunks.flatten())
    }

    pub(super) fn get_mut(&mut self, number: u64) -> Option<&mut Kept> {
        self.chunk_mut(number).iter_mut().find(|kept| kept.applied.at.number == number)
    }

    /// Removes the `count` oldest commands.
    pub(super) fn remove_oldest(&mut self, count: usize) {
        let mut left = count.min(self.len);
        self.len -= left;
        while left > 0 {
            let Some(first) = self.closed.iter().next().filter(|first| first.commands.len() <= left) else {
                self.chunk_mut(0).drain(..left);
                return;
            };
            let last = first.last;
            left -= first.commands.len();
            self.closed.remove(|chunk| chunk.last.cmp(&last));
        }
    }

    /// The first chunk that does not end before this command.
    fn chunk_mut(&mut self, number: u64) -> &mut Vec<Kept> {
        let last = self.closed.iter_from(|chunk| chunk.last < number).next().map(|chunk| chunk.last);
        let closed = last.and_then(|last| self.closed.get_mut(|chunk| chunk.last.cmp(&last)));
        Arc::make_mut(&mut closed.unwrap_or(&mut self.open).commands)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app_log::Position;

    fn push(commands: &mut Commands, numbers: std::ops::RangeInclusive<u64>) {
        for number in numbers {
            let applied = Applied { at: Position { number, ..Position::default() }, ..Applied::default() };
            commands.push(Kept { applied, end_bytes: number });
        }
    }

    fn from(commands: &Commands, first: u64) -> Vec<u64> {
        commands.iter_from(|kept| kept.applied.at.number < first).map(|kept| kept.end_bytes).collect()
    }

    #[test]
    fn any_prefix_can_be_removed_and_a_clone_keeps_it() {
        for (count, removed) in (0..=70).flat_map(|count| (0..=count).map(move |removed| (count, removed))) {
            let mut commands = Commands::default();
            push(&mut commands, 1..=count);
            let clone = commands.clone();
            commands.remove_oldest(removed as usize / 2);
            commands.remove_oldest((removed as usize).div_ceil(2));
            push(&mut commands, count + 1..=100);
            assert_eq!(commands.len() as u64, 100 - removed);
            for first in [0, 32, 33, count, 100, 101] {
                assert_eq!(from(&commands, first), Vec::from_iter(first.max(removed + 1)..=100));
            }
            for number in 0..=101 {
                let found = commands.get_mut(number).map(|kept| std::mem::take(&mut kept.end_bytes));
                assert_eq!(found, (removed + 1..=100).contains(&number).then_some(number));
            }
            assert_eq!(from(&clone, 0), Vec::from_iter(1..=count));
        }
    }
}

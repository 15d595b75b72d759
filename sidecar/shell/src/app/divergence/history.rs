//! The digests of one replica's latest results and states.

use std::collections::{BTreeMap, VecDeque};

/// How many results are kept, 8 bytes each. A replica that is further behind a peer is compared once it has caught up.
const KEPT_RESULTS: usize = 262_144;
/// How many state digests are kept.
const KEPT_STATES: usize = 16;

/// What a digest is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The result of a command.
    Result,
    /// The state after a command.
    State,
}

/// A place at which replicas can be compared. Earlier ones sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    /// The command's number.
    pub number: u64,
    /// Its result, or the state after it.
    pub subject: Subject,
}

/// The digest of `bytes` at command `number`. Members of different versions compare it, so it must never change.
#[must_use]
pub fn digest(number: u64, bytes: &[u8]) -> u64 {
    // The tail is included because all messages of one length that end with their own CRC-32C have the same CRC-32C.
    let tail = bytes.iter().rev().take(4).fold(0, |tail, byte| (tail << 8) | u64::from(*byte));
    let checksum = (u64::from(crc32c::crc32c(bytes)) << 32) | tail;
    // Digests are added up. The number and SplitMix64's finalizer keep two differences from canceling out.
    let mixed = checksum ^ number.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}

/// Results of consecutive commands, stored as running sums so that the sum of any range takes O(1).
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// The first result that is kept is that of the next command.
    start: u64,
    start_sum: u64,
    sums: VecDeque<u64>,
    states: BTreeMap<u64, u64>,
}

impl History {
    pub(super) fn after(start: u64) -> Self {
        Self { start, ..Self::default() }
    }

    pub(super) const fn start(&self) -> u64 {
        self.start
    }

    /// The replica's position.
    pub(super) fn end(&self) -> u64 {
        self.start + self.sums.len() as u64
    }

    /// Adds a result. After a gap, the earlier results are dropped.
    pub(super) fn push(&mut self, number: u64, digest: u64) {
        self.move_to(number.saturating_sub(1));
        let sum = self.sums.back().unwrap_or(&self.start_sum).wrapping_add(digest);
        if self.sums.len() == KEPT_RESULTS {
            self.start += 1;
            self.start_sum = self.sums.pop_front().unwrap_or_default();
        }
        self.sums.push_back(sum);
    }

    /// Makes `position` the end, and keeps the results that directly precede it.
    pub(super) fn move_to(&mut self, position: u64) {
        if position == self.end() {
            return;
        }
        if position < self.end() {
            self.states.retain(|number, _| *number <= position);
        }
        if (self.start..self.end()).contains(&position) {
            self.sums.truncate(usize::try_from(position - self.start).unwrap_or(usize::MAX));
        } else {
            self.start = position;
            self.sums.clear();
        }
    }

    pub(super) fn push_state(&mut self, number: u64, digest: u64) {
        self.states.insert(number, digest);
        if self.states.len() > KEPT_STATES {
            self.states.pop_first();
        }
    }

    /// The points after command `after` that have a state digest.
    pub(super) fn states_after(&self, after: u64) -> impl Iterator<Item = Point> + '_ {
        let later = self.states.keys().filter(move |number| **number > after);
        later.map(|number| Point { number: *number, subject: Subject::State })
    }

    /// The sum of the results after command `after` up to command `last`, if all of them are kept.
    pub(super) fn sum(&self, after: u64, last: u64) -> Option<u64> {
        Some(self.running_sum(last)?.wrapping_sub(self.running_sum(after)?))
    }

    fn running_sum(&self, number: u64) -> Option<u64> {
        match number.checked_sub(self.start)? {
            0 => Some(self.start_sum),
            offset => self.sums.get(usize::try_from(offset - 1).ok()?).copied(),
        }
    }

    pub(super) fn get(&self, point: Point) -> Option<u64> {
        match point.subject {
            Subject::Result => self.sum(point.number.checked_sub(1)?, point.number),
            Subject::State => self.states.get(&point.number).copied(),
        }
    }
}

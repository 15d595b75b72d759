//! Turns a time into a log index, by the earliest sighting of each entry.
//!
//! Only an archiver sees a commit when it happens. A base is dated by another machine, so its time counts only where no archiver knows better.

use std::collections::BTreeMap;
use std::fmt;

use super::{Chain, Target};
use crate::archive_name::{Segment, time_text};

/// The resolution of the archive's times: a restore by time may lack the commits of this last moment, and no earlier one.
const PRECISION_MILLIS: i64 = 100;
/// Listings leave out shorter pauses, which any busy machine causes.
const LONG_PAUSE_MILLIS: i64 = 2_500;
/// The first entries of a segment are at most this much older than its end.
const MAX_SEGMENT_MILLIS: i64 = 10_000;
/// Clocks that differ by less than this agree.
const MAX_SKEW_MILLIS: i64 = 1_000;

/// The entries that an archiver received at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The index before the first one.
    pub after: u64,
    /// The last one.
    pub last: u64,
    /// When they were received.
    pub seen_millis: i64,
    /// When the archiver last had every commit, before it received them.
    pub in_sync_millis: i64,
    /// Whether the member had more.
    pub is_behind: bool,
}

impl Sighting {
    /// Whether the entry is one of them.
    #[must_use]
    pub const fn has(&self, index: u64) -> bool {
        self.after < index && index <= self.last
    }
}

/// An interval in which the archiver did not see when commits happened. Its ends are Unix times in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unseen {
    /// When it last had every commit.
    pub from: i64,
    /// When it received the next one.
    pub to: i64,
}

impl Unseen {
    /// Whether it is so long that the archiver was stopped or cut off, and not only slow.
    #[must_use]
    pub const fn is_long(self) -> bool {
        self.to - self.from > LONG_PAUSE_MILLIS
    }
}

impl fmt::Display for Unseen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the archive does not date the commits from {} to {}",
            time_text(self.from),
            time_text(self.to)
        )?;
        if self.is_long() {
            f.write_str(", when an archiver was not following the cluster")?;
        }
        Ok(())
    }
}

/// Why a restore by time may lack commits from before that time. It then fails unless the user accepts less.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    /// The files end or break off before the time.
    #[error("{0}")]
    Unreached(String),
    /// The time is in a pause of the archiver.
    #[error("{0}, so choose one of those two times, or a revision")]
    Paused(Unseen),
}

/// The segments that were read. An unusable one has no sightings.
pub type Sightings = BTreeMap<Segment, Vec<Sighting>>;

/// Where a time is in a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Located {
    /// The caller must read this segment and ask again.
    Unread(Segment),
    /// The last entry that is known to be committed by then.
    At {
        /// Its index.
        index: u64,
        /// Why later entries may have been committed by then too.
        doubt: Option<Doubt>,
    },
    /// Every base is later.
    TooEarly,
    /// The clocks that dated the files contradict each other at that time.
    Contradictory,
}

impl Chain {
    /// Finds the last entry that was committed at a Unix time.
    #[must_use]
    pub fn locate(&self, millis: i64, read: &Sightings) -> Located {
        if self.runs_backwards_at(millis) {
            return Located::Contradictory;
        }
        Search { chain: self, millis, read }.run().unwrap_or_else(Located::Unread)
    }

    /// Whether an archiver's clock has shown this time before and after it was set back.
    fn runs_backwards_at(&self, millis: i64) -> bool {
        let mut first_seen = BTreeMap::new();
        for Segment { end, .. } in &self.segments {
            first_seen
                .entry(end.index)
                .and_modify(|seen| *seen = end.millis.min(*seen))
                .or_insert(end.millis);
        }
        self.segments.iter().any(|Segment { after, end, .. }| {
            first_seen.get(after).is_some_and(|before| {
                *before > end.millis + MAX_SKEW_MILLIS
                    && (end.millis - MAX_SEGMENT_MILLIS..=*before).contains(&millis)
            })
        })
    }
}

/// Its methods fail with the segment that they need.
struct Search<'a> {
    chain: &'a Chain,
    millis: i64,
    read: &'a Sightings,
}

impl Search<'_> {
    fn run(&self) -> Result<Located, Segment> {
        let ends = self.chain.segments.iter().map(|segment| segment.end);
        let sealed = ends.filter(|end| end.millis <= self.millis).map(|end| end.index).max();
        let (windows, seen) = (self.chain.windows(), self.last_seen(sealed)?);
        let needs_no_base = match seen {
            Some(seen) => {
                // Another machine's clock cannot date a commit inside a short pause.
                let is_short = |doubt| matches!(doubt, Doubt::Paused(pause) if !pause.is_long());
                windows.iter().any(|(from, to)| (from.index..=to.index).contains(&seen))
                    && self.doubt(seen)?.is_none_or(is_short)
            }
            None => false,
        };
        let bases = || self.chain.bases.iter().map(|base| base.point);
        let by_base =
            bases().filter(|base| !needs_no_base && base.millis <= self.millis).map(|base| base.index);
        // A base may lead past a missing segment, to further entries that were seen by then.
        let index =
            self.last_seen(by_base.max().max(seen))?.filter(|index| bases().any(|base| base.index <= *index));
        let Some(index) = index else { return Ok(Located::TooEarly) };
        if self.is_later(index)? {
            return Ok(Located::Contradictory);
        }
        Ok(Located::At { index, doubt: self.doubt(index)? })
    }

    /// The last entry that any archiver had seen at the time, from the entry `seen` up to the next missing segment.
    fn last_seen(&self, mut seen: Option<u64>) -> Result<Option<u64>, Segment> {
        let first = self.chain.segments.first().map_or(0, |first| first.after);
        loop {
            let next = self.sightings_of(seen.unwrap_or(first) + 1)?;
            match next.iter().filter(|it| it.seen_millis <= self.millis).map(|it| it.last).max() {
                Some(last) => seen = Some(last),
                None => return Ok(seen),
            }
        }
    }

    fn sightings_of(&self, index: u64) -> Result<Vec<Sighting>, Segment> {
        let mut sightings = Vec::new();
        for segment in self.chain.segments.iter().filter(|it| it.after < index && index <= it.end.index) {
            sightings.extend(self.read.get(segment).ok_or(*segment)?.iter().filter(|it| it.has(index)));
        }
        Ok(sightings)
    }

    /// The last time at which an archiver knew that the entry was not committed yet.
    fn absent_until(&self, index: u64) -> Result<Option<i64>, Segment> {
        let mut until = None;
        for mut sighting in self.sightings_of(index)? {
            // A restarted archiver takes the time of the last stored entry, even if its predecessor was catching up then.
            while let Some(before) = (self.sightings_of(sighting.after)?.into_iter())
                .find(|before| before.is_behind && before.seen_millis == sighting.in_sync_millis)
            {
                sighting = before;
            }
            until = until.max(Some(sighting.in_sync_millis));
        }
        Ok(until)
    }

    /// Whether some archiver's clock says that the entry came after the time.
    fn is_later(&self, index: u64) -> Result<bool, Segment> {
        let start = self.chain.segments.first().filter(|first| first.after == first.end.index);
        let earliest = self.absent_until(index)?.or(start.map(|start| start.end.millis));
        Ok(earliest.is_some_and(|earliest| earliest - MAX_SKEW_MILLIS > self.millis))
    }

    fn doubt(&self, index: u64) -> Result<Option<Doubt>, Segment> {
        let next_seen = self.sightings_of(index + 1)?.iter().map(|next| next.seen_millis).min();
        let Some((absent, seen)) = self.absent_until(index + 1)?.zip(next_seen) else {
            let is_known =
                self.chain.points().any(|point| point.index == index && point.millis >= self.millis);
            return Ok(
                (!is_known).then(|| Doubt::Unreached(self.chain.obstacle(index, Target::Time(self.millis))))
            );
        };
        // A base and an empty segment show that there was no later commit at their time.
        let empty = self.chain.segments.iter().filter(|it| it.after == it.end.index).map(|it| it.end);
        let idle = self.chain.bases.iter().map(|base| base.point).chain(empty);
        let idle = idle.filter(|point| point.index == index && point.millis < seen);
        let unseen = Unseen { from: idle.map(|point| point.millis).fold(absent, i64::max), to: seen };
        Ok((self.millis - unseen.from > PRECISION_MILLIS).then_some(Doubt::Paused(unseen)))
    }
}

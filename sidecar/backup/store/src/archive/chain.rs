//! The files of one run of entries: which ranges they cover, and which of them a replay reads.

use std::collections::BTreeSet;
use std::fmt;

use crate::archive_name::{Base, Point, Segment, time_text};

/// Where a replay stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// After the last commit that was seen at or before this Unix time in milliseconds.
    Time(i64),
    /// Just after the entry that created this revision.
    Revision(i64),
    /// After the entry with this index.
    Index(u64),
}

impl Target {
    /// Whether a replay that has got to this point can stop.
    #[must_use]
    pub const fn is_reached_at(self, point: Point) -> bool {
        match self {
            Self::Time(millis) => point.millis > millis,
            Self::Revision(revision) => point.revision >= revision,
            Self::Index(index) => point.index >= index,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(millis) => f.write_str(&time_text(*millis)),
            Self::Revision(revision) => write!(f, "revision {revision}"),
            Self::Index(index) => write!(f, "log entry {index}"),
        }
    }
}

/// The files of one run of entries without a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chain {
    /// The folder of its cluster ID.
    pub cluster: String,
    /// Oldest first.
    pub bases: Vec<Base>,
    /// By their first entries. Those of two archivers may overlap.
    pub segments: Vec<Segment>,
    /// The size of the largest segment.
    pub max_segment_bytes: u64,
    /// When its newest segment was stored, as a Unix time by the store's clock.
    pub last_upload: i64,
}

impl Chain {
    /// The points at which its files end.
    pub fn points(&self) -> impl Iterator<Item = Point> + Clone + '_ {
        self.segments.iter().map(|segment| segment.end).chain(self.bases.iter().map(|base| base.point))
    }

    /// The newest point that any file has.
    #[must_use]
    pub fn end(&self) -> Point {
        self.points().max().unwrap_or_default()
    }

    /// The last entry in a segment. A base may be ahead of it.
    #[must_use]
    pub fn archived(&self) -> u64 {
        self.segments.iter().map(|segment| segment.end.index).max().unwrap_or(0)
    }

    /// The ranges that can be restored, judging by the names. There are several if segments are missing.
    #[must_use]
    pub fn windows(&self) -> Vec<(Point, Point)> {
        let mut windows: Vec<(Point, Point)> = Vec::new();
        for base in &self.bases {
            let reach =
                |end: Point, next: &Segment| if next.after <= end.index { end.max(next.end) } else { end };
            let end = self.segments.iter().fold(base.point, reach);
            match windows.last_mut() {
                Some((_, last)) if base.point.index <= last.index => *last = end.max(*last),
                Some(_) | None => windows.push((base.point, end)),
            }
        }
        windows
    }

    /// The entry after which the segments lead to the entry `last` without a hole.
    #[must_use]
    pub fn unbroken_after(&self, last: u64) -> u64 {
        let earlier =
            |start: u64, it: &Segment| if it.end.index >= start { start.min(it.after) } else { start };
        self.segments.iter().rev().fold(last, earlier)
    }

    /// The bases from which a replay can approach a revision or an index, the nearest first. [`Self::locate`] turns a time into an index.
    #[must_use]
    pub fn bases_for(&self, target: Target) -> Vec<&Base> {
        let starts: Vec<u64> = self.windows().into_iter().map(|(start, _)| start.index).collect();
        let is_usable = |Base { point, .. }: &&Base| match target {
            Target::Time(_) => false,
            // A base at the revision may also have later entries that wrote no key.
            Target::Revision(revision) => {
                point.revision < revision || (point.revision == revision && starts.contains(&point.index))
            }
            Target::Index(index) => point.index <= index,
        };
        self.bases.iter().rev().filter(is_usable).collect()
    }

    /// Whether a base has entries that no segment has yet. That is normal for a few seconds.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.archived() < self.end().index
    }

    /// Why the last commits in the newest chain of a history cannot be restored one by one, if they cannot.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        if self.bases.is_empty() {
            return Some(
                "the newest part of the archive has no base: run `outrigger backup save --base`".to_owned(),
            );
        }
        // A base is stored only for a chain that has a segment, and retention keeps the last one.
        if self.segments.is_empty() {
            return Some(format!(
                "all segments are missing in {}/log, so there may have been commits after {}: put them back, or start the archiver and take a base",
                self.cluster,
                self.end()
            ));
        }
        self.is_behind().then(|| {
            format!(
                "the log has not reached the base with {}: check that the archiver runs and can upload",
                self.end()
            )
        })
    }

    /// Why a replay gets no further than the entry `last`, if the segments up to there are intact.
    #[must_use]
    pub fn obstacle(&self, last: u64, target: Target) -> String {
        if last < self.archived() {
            return format!("the segment after log entry {last} is missing or damaged in {}", self.cluster);
        }
        format!("the archive does not reach {target}: nothing later was committed, or it was not archived")
    }

    /// The fewest segments that lead from the entry `after` toward the target, without the `unusable` ones. They end early at a hole.
    #[must_use]
    pub fn route(&self, mut after: u64, target: Target, unusable: &BTreeSet<Segment>) -> Vec<Segment> {
        let mut segments = self.segments.iter().filter(|segment| !unusable.contains(segment)).peekable();
        let mut route: Vec<Segment> = Vec::new();
        while !route.last().is_some_and(|last| target.is_reached_at(last.end)) {
            let connected = std::iter::from_fn(|| segments.next_if(|segment| segment.after <= after));
            let Some(next) = connected.max().filter(|next| next.end.index > after) else { break };
            after = next.end.index;
            route.push(*next);
        }
        route
    }
}

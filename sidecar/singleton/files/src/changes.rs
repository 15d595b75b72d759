//! What the events of inotify and the calls of the program mean: inotify says which files have changed, the calls say where, and on any
//! doubt a file is compared in full.
//!
//! The calls' ranges are complete only if nobody outside the filter has written, such as a command of `kubectl exec`. Each write causes
//! one event on each watch, so that holds if the events are as many as the calls. But inotify merges an event with the last one in its
//! queue if the two are equal. So a file is *counted* on four watches: on its directory and on itself, in each of two queues. The events
//! of one write then differ from their neighbors. Two writes look like one only if they overtake each other within both queues, which
//! the tests below establish by trying every order.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use outrigger_settings::files::Cause;
use rangemap::RangeSet;
use serde::{Deserialize, Serialize};

/// Beyond this many names, the events are dropped, and all directories are listed instead.
const MAX_NAMES: usize = 100_000;

/// An inotify watch descriptor.
pub type WatchId = i32;

/// Identifies a file while it exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Inode {
    /// `st_dev`.
    pub device: u64,
    /// `st_ino`.
    pub number: u64,
}

/// What has happened to a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A file was created or linked.
    Created,
    /// It was removed.
    Deleted,
    /// The first half of the rename with this cookie.
    MovedFrom(u32),
    /// The second half. Without a first, the file comes from outside.
    MovedTo(u32),
    /// The file was written or truncated.
    Modified,
    /// A writer has closed the file.
    Closed,
    /// Its mode, owner, times or extended attributes were set.
    Described,
}

/// How much of a file must be compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    /// Nothing but its entry, unless that shows another size or time.
    #[default]
    Entry,
    /// These bytes.
    Ranges(RangeSet<u64>),
    /// All of it.
    All(Cause),
}

impl Doubt {
    /// Adds another doubt about the same file.
    pub fn merge(&mut self, other: Self) {
        match (&mut *self, other) {
            (Self::All(own), Self::All(cause)) => *own = cause.max(*own),
            (Self::All(_), _) | (_, Self::Entry) => {}
            (Self::Ranges(own), Self::Ranges(ranges)) => own.extend(ranges),
            (Self::Entry | Self::Ranges(_), other @ (Self::Ranges(_) | Self::All(_))) => *self = other,
        }
    }
}

/// The events of one name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameChanges {
    /// The name may refer to another file than before.
    pub is_relinked: bool,
    /// The file may have any contents, even if its inode number is known. The kernel uses those numbers again.
    pub is_unknown: bool,
    /// It may have got this name as a hard link. Writes through its first name cause no event once that is removed.
    pub may_be_link: bool,
    /// How often it was modified.
    pub modified: u64,
    /// Whether it was modified since a writer last closed it, if the events tell.
    pub is_open: Option<bool>,
    /// A writer has closed it. One that the filter does not see may have used a mapping.
    pub was_closed: bool,
    /// Its extended attributes may have been set.
    pub is_described: bool,
}

impl NameChanges {
    /// A name that was found by listing its directory.
    pub const FOUND: Self = Self {
        is_relinked: true,
        is_unknown: true,
        may_be_link: true,
        modified: 0,
        is_open: None,
        was_closed: false,
        is_described: true,
    };

    /// Adds later events of the same name.
    pub fn merge(&mut self, later: Self) {
        self.is_relinked |= later.is_relinked;
        self.is_unknown |= later.is_unknown;
        self.may_be_link |= later.may_be_link;
        self.modified += later.modified;
        self.was_closed |= later.was_closed;
        self.is_described |= later.is_described;
        self.is_open = later.is_open.or(self.is_open);
    }
}

/// The calls on one file, and the events of its own watches.
#[derive(Clone, Debug, Default)]
pub struct InodeChanges {
    /// What the calls may have changed.
    ranges: RangeSet<u64>,
    /// How many of the calls have changed something.
    pub calls: u64,
    /// How often it was modified, according to each queue.
    pub modified: [u64; 2],
    /// It may have changed in a way that no call describes.
    pub is_unknown: bool,
    /// A call has written to it while its events were not counted, and has therefore recorded no range.
    pub is_uncounted: bool,
    /// A call has found it empty, or emptied it.
    pub was_empty: bool,
    /// Its extended attributes may have been set.
    pub is_described: bool,
}

impl InodeChanges {
    /// A call may change these bytes.
    pub fn note_range(&mut self, range: Range<u64>) {
        if !range.is_empty() {
            self.ranges.insert(range);
        }
    }

    /// Whether the program has called for this file.
    #[must_use]
    pub const fn has_calls(&self) -> bool {
        self.calls > 0 || self.is_unknown || self.is_uncounted
    }

    /// What must be compared, given the events of all the file's names.
    #[must_use]
    pub fn doubt(self, names: NameChanges) -> Doubt {
        let [first, second] = self.modified;
        if self.is_unknown {
            Doubt::All(Cause::Unknown)
        } else if names.is_unknown {
            Doubt::All(Cause::New)
        } else if self.is_uncounted {
            Doubt::All(Cause::Uncounted)
        } else if [names.modified, first, second] != [self.calls; 3] {
            Doubt::All(Cause::Unexplained)
        } else if self.calls == 0 && self.ranges.is_empty() {
            Doubt::Entry
        } else {
            Doubt::Ranges(self.ranges)
        }
    }
}

/// The events and calls since the files were last read.
#[derive(Debug, Default)]
pub struct Changes {
    /// By the directory's watch and the name. The empty name stands for the directory itself.
    pub names: HashMap<(WatchId, Vec<u8>), NameChanges>,
    /// By file, whether it is stored or not.
    pub inodes: HashMap<Inode, InodeChanges>,
    /// The names that somebody has opened. They are watched for that only while a mapping could be made unseen.
    pub opened: HashSet<(WatchId, Vec<u8>)>,
    /// Events were lost.
    pub has_overflowed: bool,
    /// Any file may have been opened or linked without an event.
    pub is_incomplete: bool,
    /// A writer that has closed a file may have mapped it unseen.
    pub doubts_closed: bool,
    /// The events of each unfinished rename's first name.
    moving: HashMap<u32, NameChanges>,
}

impl Changes {
    /// Whether nothing has happened.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
            && self.inodes.is_empty()
            && self.opened.is_empty()
            && !self.has_overflowed
            && !self.is_incomplete
    }

    /// Somebody has opened this name.
    pub fn note_open(&mut self, directory: WatchId, name: Vec<u8>) {
        if self.opened.len() >= MAX_NAMES {
            (self.opened, self.is_incomplete) = (HashSet::new(), true);
        }
        self.opened.insert((directory, name));
    }

    /// Takes the next event of a directory's watch.
    pub fn note(&mut self, directory: WatchId, name: Vec<u8>, event: Event) {
        if self.names.len() >= MAX_NAMES {
            (self.names, self.moving, self.has_overflowed) = (HashMap::new(), HashMap::new(), true);
        }
        let changes = self.names.entry((directory, name)).or_default();
        match event {
            Event::Modified => {
                changes.modified += 1;
                changes.is_open = Some(true);
                return;
            }
            Event::Closed => {
                (changes.is_open, changes.was_closed) = (Some(false), true);
                return;
            }
            Event::Described => {
                changes.is_described = true;
                return;
            }
            Event::Created => changes.merge(NameChanges::FOUND),
            Event::Deleted => {}
            // A doubt is copied and never moved, because an exchange of two names looks like two renames.
            Event::MovedFrom(cookie) => {
                self.moving.insert(cookie, *changes);
            }
            Event::MovedTo(cookie) => {
                let from = self.moving.remove(&cookie).unwrap_or(NameChanges::FOUND);
                changes.is_unknown |= from.is_unknown || from.modified > 0;
                changes.may_be_link |= from.may_be_link;
                changes.was_closed |= from.was_closed;
            }
        }
        // The earlier writes were to another file, so they cannot be counted.
        changes.is_unknown |= changes.modified > 0;
        changes.is_relinked = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The kernel's steps for one write: an event for the directory and one for the file, in one queue and then in the other.
    const STEPS: usize = 4;

    /// Queues the events of the program's writes and of one outside write in the order of `schedule`, where true is the outsider's turn.
    fn doubt_after(schedule: &[bool], calls: u64, drained_after: usize, queues: [usize; 2]) -> Doubt {
        let (mut counts, mut last, mut next) = ([0; STEPS], [None; 2], [0; 2]);
        for (time, is_outside) in schedule.iter().enumerate() {
            let step = next[usize::from(*is_outside)] % STEPS;
            next[usize::from(*is_outside)] += 1;
            let (queue, watch) = (queues[step / 2], step % 2);
            counts[step] += u64::from(last[queue].replace(watch) != Some(watch));
            if time == drained_after {
                last = [None; 2];
            }
        }
        let mut inode = InodeChanges { calls, modified: [counts[1], counts[3]], ..InodeChanges::default() };
        inode.note_range(0..1);
        inode.doubt(NameChanges { modified: counts[0], ..NameChanges::default() })
    }

    #[test]
    fn an_outside_write_is_missed_only_if_it_overlaps_a_call_within_both_queues() {
        let mut missed = 0;
        for calls in 0..=3 {
            let length = (calls + 1) * STEPS;
            for bits in (0_u32..1 << length).filter(|bits| bits.count_ones() as usize == STEPS) {
                let schedule: Vec<bool> = (0..length).map(|time| bits >> time & 1 == 1).collect();
                // Whether each of the outsider's steps comes while the program is between the two events of the same queue, or the reverse.
                let done_before = |step: usize| {
                    let time = (0..length).filter(|time| schedule[*time]).nth(step).unwrap();
                    time - step
                };
                let overlaps = |queue: usize| {
                    let (begin, end) = (done_before(queue * 2), done_before(queue * 2 + 1));
                    (0..calls)
                        .any(|call| begin <= call * STEPS + queue * 2 + 1 && end > call * STEPS + queue * 2)
                };
                for drained_after in 0..=length {
                    if doubt_after(&schedule, calls as u64, drained_after, [0, 1])
                        != Doubt::All(Cause::Unexplained)
                    {
                        assert!(overlaps(0) && overlaps(1), "{schedule:?}");
                        missed += 1;
                    }
                }
            }
        }
        assert!(missed > 0, "the search merges no events");
    }

    #[test]
    fn a_whole_outside_write_is_noticed_wherever_the_program_is_preempted() {
        for at in 0..=2 * STEPS {
            let schedule: Vec<bool> = (0..3 * STEPS).map(|time| (at..at + STEPS).contains(&time)).collect();
            assert_eq!(doubt_after(&schedule, 2, usize::MAX, [0, 1]), Doubt::All(Cause::Unexplained), "{at}");
        }
    }

    #[test]
    fn a_doubt_follows_a_file_through_renames_and_an_exchange() {
        let is_unknown = |events: &[(&str, Event)], name: &str| {
            let mut changes = Changes::default();
            for (name, event) in events {
                changes.note(1, name.as_bytes().to_vec(), *event);
            }
            changes.names[&(1, name.as_bytes().to_vec())].is_unknown
        };
        let rename = [("a", Event::MovedFrom(1)), ("b", Event::MovedTo(1))];
        let exchange = [rename[0], rename[1], ("b", Event::MovedFrom(2)), ("a", Event::MovedTo(2))];
        assert!(!is_unknown(&rename, "b") && !is_unknown(&exchange, "a"));
        assert!(is_unknown(&rename[1..], "b"));
        for first in [Event::Created, Event::Modified] {
            assert!(is_unknown(&[&[("a", first)], &rename[..]].concat(), "b"));
            assert!(is_unknown(&[&[("b", first)], &exchange[..]].concat(), "a"));
        }
    }
}

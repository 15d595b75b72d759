//! Watches: every write of the watched keys from a revision on, in order, once, and whole revisions only.
//!
//! [`Hub`] knows the watchers of all streams. It is given what the applier has written ([`Changes`]), and views to read older
//! writes from; it gives responses, stream by stream. It has no clock, thread or lock of its own.
//!
//! The modules: `index` (which watchers a key concerns), `queue` (what waits for a
//! stream's client), `hub` (streams, watchers and where each one reads), `deliver` (new writes, and what happens to a full queue),
//! `lists` (which watcher is given which events),
//! `sweep` and `catch_up` (older writes), `progress`, `counts`, `unsent` (events that keep value files).

mod catch_up;
mod counts;
mod deliver;
mod hub;
mod index;
mod lists;
mod progress;
mod queue;
mod sweep;
mod unsent;

use std::sync::Arc;

pub use counts::Counts;
pub use hub::Hub;
pub use unsent::Unsent;

use crate::mvcc::KeyRange;
pub use crate::mvcc::{Event, EventKind};
use crate::types::Revision;

/// Watchers that one stream may have; etcd has no such limit.
const MAX_WATCHERS_A_STREAM: usize = 16_384;
/// Watchers that a member may have on all its streams, each with some 400 bytes and its range (docs/reference/limits.md).
const MAX_WATCHERS: usize = 100_000;
/// The bytes of all watched ranges together, because a client chooses how long a key is.
const RANGES_BYTES: usize = 8 << 20;
/// The events that may wait for one stream's client besides the first response.
const QUEUE_BYTES: usize = 1 << 20;
/// The events that may wait for all clients besides the first response of each.
const QUEUES_BYTES: usize = 64 << 20;

/// The memory of a response besides its events.
const RESPONSE_BYTES: usize = 128;

/// A watcher's number within the hub, never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct WatcherNumber(u64);

/// How much a hub holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Watchers on one stream; one more is refused.
    pub watchers_a_stream: usize,
    /// Watchers on all streams; one more is refused.
    pub watchers: usize,
    /// The bytes of all watched ranges; a watcher beyond them is refused.
    pub ranges_bytes: usize,
    /// The events that may wait for one stream besides its first response; more are read from the log later.
    pub queue_bytes: usize,
    /// The same for all streams together; over it, the largest queues lose their newest events.
    pub queues_bytes: usize,
    /// The writes that one call of [`Hub::catch_up`] looks at; it goes on to the end of a revision.
    pub slice_rows: usize,
    /// The bytes of events after which such a call ends.
    pub slice_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            watchers_a_stream: MAX_WATCHERS_A_STREAM,
            watchers: MAX_WATCHERS,
            ranges_bytes: RANGES_BYTES,
            queue_bytes: QUEUE_BYTES,
            queues_bytes: QUEUES_BYTES,
            slice_rows: catch_up::SLICE_ROWS,
            slice_bytes: catch_up::SLICE_BYTES,
        }
    }
}

/// A stream's number, which the owner of the hub chooses and never uses twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// What the applier has written between two revisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The revision before the first event; every write after it and up to `upto` is in `events`.
    pub after: Revision,
    /// The revision that is published now.
    pub upto: Revision,
    /// The writes, in order.
    pub events: Vec<Event>,
}

impl Changes {
    /// The state is at `upto`, and what was written on the way was not kept: a snapshot was installed, or nobody watched.
    #[must_use]
    pub const fn unknown(upto: Revision) -> Self {
        Self { after: upto, upto, events: Vec::new() }
    }

    /// The memory that the events hold, in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.events.iter().map(Event::size_bytes).sum()
    }
}

/// A client's request to watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Create {
    /// The watched keys; the first key is never empty.
    pub range: KeyRange,
    /// The first revision to report; 0 for the next one to come.
    pub start: Revision,
    /// The watcher's id on its stream; 0 to have one chosen.
    pub id: i64,
    /// Whether puts are left out.
    pub without_puts: bool,
    /// Whether deletions are left out.
    pub without_deletes: bool,
    /// Whether events carry the pair before them.
    pub prev_kv: bool,
    /// Whether the client wants to hear of progress now and then.
    pub progress_notify: bool,
    /// Whether a large response may be sent in parts.
    pub fragment: bool,
}

/// Why a watcher is not created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The start revision is negative.
    Compacted,
    /// The end of the range is not above its start.
    EmptyRange,
    /// The stream has a watcher of that id.
    DuplicateId,
    /// The stream, or the member, has all the watchers that it may have.
    TooManyWatchers,
}

/// One response on a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// A watcher is created; its events follow.
    Created {
        /// The watcher.
        id: i64,
        /// The newest revision. A watcher without a start revision reports what comes after it.
        revision: Revision,
    },
    /// A watcher is not created.
    Refused {
        /// The newest revision.
        revision: Revision,
        /// The reason.
        refusal: Refusal,
    },
    /// A watcher ended because the client asked for it.
    Canceled {
        /// The watcher.
        id: i64,
        /// The watcher has all of its events up to this revision, unless a compaction had ended it.
        revision: Revision,
    },
    /// A watcher ended because what it would have to report is compacted.
    Compacted {
        /// The watcher.
        id: i64,
        /// The oldest revision that a watch can start at.
        compacted: Revision,
    },
    /// Everything up to a revision was reported.
    Progress {
        /// The watcher, or `None` for all watchers of the stream.
        id: Option<i64>,
        /// The revision.
        revision: Revision,
    },
    /// Events of one watcher.
    Events(Events),
}

/// Events of one watcher: whole revisions, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Events {
    /// The watcher.
    pub id: i64,
    /// The watcher has all of its events up to this revision. It goes into the header, from which some clients resume.
    pub revision: Revision,
    /// The events, shared with other watchers; never empty.
    pub events: Arc<[Event]>,
    /// Whether the client wants the pairs before.
    pub prev_kv: bool,
    /// Whether the response may be sent in parts.
    pub fragment: bool,
    /// The memory that the events hold, in bytes.
    pub size_bytes: usize,
}

impl Events {
    /// Whether the response has the very same events in memory.
    fn are_those_of(&self, response: &Response) -> bool {
        matches!(response, Response::Events(other) if Arc::ptr_eq(&self.events, &other.events))
    }
}

impl Response {
    /// The memory that the response holds behind `before`, in bytes: events that both share count there.
    #[must_use]
    pub fn size_bytes_after(&self, before: Option<&Self>) -> usize {
        match self {
            Self::Events(events) if !before.is_some_and(|before| events.are_those_of(before)) => {
                RESPONSE_BYTES + events.size_bytes
            }
            Self::Events(_)
            | Self::Created { .. }
            | Self::Refused { .. }
            | Self::Canceled { .. }
            | Self::Compacted { .. }
            | Self::Progress { .. } => RESPONSE_BYTES,
        }
    }
}

#[cfg(test)]
mod tests;

//! The built-in state machine: a revisioned key space with etcd v3's semantics.
//!
//! [`KeySpace`] applies commands one after another. [`View`] is the state after one of them, shared and immutable; reads,
//! watchers and snapshots use it while applying goes on.
//!
//! The modules: `command` and `app_command` (commands), `response` (unpacked answers), `check` (refusals that need no state), `span` (ranges of
//! keys), `row` (a version of a key in one allocation), `view` (the state), `range`, `selection`, `pair` and `answer` (reading),
//! `write` (the one place that changes rows), `txn`, `compaction`, `alarms`, `rights` (which permissions a command needs), `key_space` (which command goes where), `snapshot`, `digest`, `versions`
//! (for files of another format), `spill`, `stored`, `value_reader` and `value_sort` (values in files), `auto_compact` and `summary` (what an automatic compaction remembers for watches).

mod alarm_command;
mod alarms;
mod answer;
mod app_command;
mod auto_compact;
mod auto_compact_command;
mod check;
pub mod command;
mod compaction;
mod digest;
mod event;
mod heads;
mod key_space;
mod pair;
mod range;
mod response;
mod rights;
mod row;
mod scan;
mod selection;
mod size;
mod snapshot;
mod span;
mod spill;
mod stored;
mod summary;
mod txn;
mod value_reader;
mod value_sort;
mod versions;
mod view;
mod write;

pub use alarm_command::{AlarmKind, SetAlarm};
pub use alarms::{Alarms, MAX_ALARMS};
pub use answer::{Answer, Effort, OpAnswer};
pub use app_command::*;
pub use auto_compact_command::{AutoCompact, HistorySummary, SummaryEntry};
pub use check::{validate, validate_range, validate_within};
pub use command::*;
#[cfg(test)]
pub(crate) use event::events_since;
pub use event::{Event, EventKind, EventPart};
pub use key_space::KeySpace;
pub use pair::Pair;
pub use range::Lookup;
pub use response::*;
pub(crate) use row::Mark;
pub use scan::Scan;
pub use selection::{Paused, Selection};
pub use snapshot::ExpandedChunk;
pub(crate) use span::Span;
pub use stored::StoredValue;
pub use summary::MAX_SUMMARY_BYTES;
pub use txn::MAX_COMPARED_KEYS;
pub use value_reader::ValueReader;
pub use versions::{Content, Import, ImportCheck, ImportError, Version};
pub use view::View;

#[cfg(test)]
mod tests;

//! The built-in state machine: a revisioned key space with etcd v3's semantics.
//!
//! [`KeySpace`] applies commands one after another. [`View`] is the state after one of them, shared and immutable; reads,
//! watchers and snapshots use it while applying goes on.
//!
//! `key_space` passes `commands` to `apply`, which changes `state`; `read` evaluates requests on a view. `history` compacts, and
//! `values` handles values in files. `snapshot` and `versions` convert a view to Outrigger's and etcd's files.

mod apply;
mod commands;
mod digest;
mod history;
mod key_space;
mod logged;
mod lost;
mod read;
mod response;
mod singleton_files;
mod snapshot;
mod state;
mod stored;
mod values;
mod versions;

pub use apply::txn::MAX_COMPARED_KEYS;
pub use commands::alarm_command::{AlarmKind, SetAlarm};
pub use commands::amend_command::{Amend, MAX_AMENDED_KEYS};
pub use commands::app_command::*;
pub use commands::auto_compact_command::{AutoCompact, HistorySummary, SummaryEntry};
pub use commands::check::{validate, validate_range, validate_within};
pub use commands::command::*;
pub use commands::loss_command::{DeclareLoss, KeyVersion};
pub(crate) use commands::span::Span;
pub use history::summary::MAX_SUMMARY_BYTES;
pub use key_space::KeySpace;
pub use logged::LoggedValues;
pub use read::answer::{Answer, Effort, OpAnswer};
#[cfg(test)]
pub(crate) use read::event::events_since;
pub use read::event::{Event, EventKind, EventPart};
pub use read::pair::Pair;
pub use read::range::Lookup;
pub use read::selection::{Paused, Selection};
pub use response::*;
pub use singleton_files::{FILES_END, FILES_PREFIX, FILES_RANGE, ForeignWrite};
pub use snapshot::{ExpandedChunk, with_stored_values};
pub use state::alarms::{Alarms, MAX_ALARMS};
pub(crate) use state::row::Mark;
pub use state::view::View;
pub use stored::StoredValue;
pub use values::value_reader::ValueReader;
pub use versions::{Content, Import, ImportCheck, ImportError, Version};

#[cfg(test)]
mod tests;

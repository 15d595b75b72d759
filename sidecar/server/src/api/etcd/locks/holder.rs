//! Reads and watches the value that says who leads: that of one key, or that of an election's winner.
//!
//! No permissions are checked here, so callers must not pass the value on to a client.

use bytes::Bytes;
use outrigger_core::error::Refusal;
use outrigger_core::lock::{Queue, point};
use outrigger_core::mvcc::{KeyValue, Range, View};
use outrigger_core::types::Revision;

use super::watching::{Watching, writes};
use crate::handle::inbox::NodeHandle;

/// The read that finds the leader's key.
#[derive(Clone, Debug)]
pub(in crate::api) struct Holder(Range);

impl Holder {
    pub(in crate::api) fn of_key(key: Bytes) -> Self {
        Self(Range { range: point(key), ..Range::default() })
    }

    pub(in crate::api) fn of_election(name: &[u8]) -> Self {
        Self(Queue::of(name).first())
    }

    /// The value, or `None` if there is no such key. This blocks while it sorts an election's keys or reads the value.
    pub(in crate::api) fn value(&self, view: &View) -> Option<Bytes> {
        // If the value cannot be read, this pod does not claim to lead.
        view.range(&self.0).ok()?.kvs.into_iter().next().map(|found| found.value)
    }

    /// The first `limit` candidates of an election, or `None` if they cannot be read. This blocks like [`Self::value`].
    pub(in crate::api) fn queue(self, view: &View, limit: i64) -> Option<Vec<KeyValue>> {
        Some(view.range(&Range { limit, ..self.0 }).ok()?.kvs)
    }

    /// Resolves when the value may have changed since `revision`.
    ///
    /// # Errors
    /// As [`Watching::next`].
    pub(in crate::api) async fn changed(&self, node: &NodeHandle, revision: Revision) -> Result<(), Refusal> {
        Watching::open(node, revision, [writes(self.0.range.clone())]).await?.next().await.map(drop)
    }
}

//! What clients have written so far, for whoever must know it while they run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Result;

use crate::cluster::STEP;
use crate::history::Revision;
use crate::wait;

/// A change of the key space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A key gets a value.
    Put {
        /// The key.
        key: String,
        /// The value, as [`shortened`].
        value: String,
    },
    /// All keys of a range are deleted.
    Delete {
        /// The first key.
        from: String,
        /// The first key behind the range.
        end: String,
    },
}

impl Change {
    /// Deletes one key.
    #[must_use]
    pub fn delete(key: &str) -> Self {
        Self::Delete { from: key.to_owned(), end: format!("{key}\0") }
    }
}

/// A request to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Its changes, in order.
    pub changes: Vec<Change>,
    /// The revision in the answer; without an answer, the write takes effect at any later time, or never.
    pub revision: Option<Revision>,
}

/// The writes of all clients that share it; cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Journal(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    writes: Vec<Write>,
    /// How many calls of each running client have returned.
    returned: BTreeMap<u32, u64>,
}

impl Journal {
    /// Begins with a client, before its first call.
    pub fn joined(&self, client: u32) {
        self.with(|entries| entries.returned.insert(client, 0));
    }

    /// A call of the client has returned, and may have written.
    pub fn returned(&self, client: u32, write: Option<Write>) {
        self.with(|entries| {
            entries.writes.extend(write);
            *entries.returned.entry(client).or_default() += 1;
        });
    }

    /// Records a write before it is sent, for a caller that does not report the outcome.
    pub fn attempts(&self, changes: Vec<Change>) {
        self.with(|entries| entries.writes.push(Write { changes, revision: None }));
    }

    /// The client makes no more calls.
    pub fn left(&self, client: u32) {
        self.with(|entries| entries.returned.remove(&client));
    }

    /// All writes that have returned.
    #[must_use]
    pub fn writes(&self) -> Vec<Write> {
        self.with(|entries| entries.writes.clone())
    }

    /// The newest revision that a client was told.
    #[must_use]
    pub fn newest(&self) -> Revision {
        let newest = |entries: &mut Entries| entries.writes.iter().filter_map(|write| write.revision).max();
        self.with(newest).unwrap_or_default()
    }

    /// Waits until all calls that are under way have returned.
    ///
    /// # Errors
    /// When a client makes no call for too long.
    pub async fn settled(&self) -> Result<()> {
        let before = self.with(|entries| entries.returned.clone());
        let is_over = async || {
            let now = self.with(|entries| entries.returned.clone());
            let has_returned = |(client, calls)| now.get(client).is_none_or(|now| now > calls);
            before.iter().all(has_returned).then_some(())
        };
        wait::until("the end of all calls that are under way", STEP, is_over).await
    }

    fn with<T>(&self, act: impl FnOnce(&mut Entries) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A value with the dots at its end written as their number: clients fill their values with dots.
#[must_use]
pub fn shortened(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    let head = text.trim_end_matches('.');
    format!("{head}.{}", text.len() - head.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_values_stay_different_when_they_are_shortened() {
        for (value, short) in
            [("", ".0"), ("a", "a.0"), ("a...", "a.3"), ("a..b.", "a..b.1"), ("a.3", "a.3.0")]
        {
            assert_eq!(shortened(value.as_bytes()), short);
        }
    }

    #[tokio::test]
    async fn calls_are_settled_once_each_client_has_returned_from_one_or_left() {
        let journal = Journal::default();
        journal.joined(1);
        journal.joined(2);
        let settled = journal.settled();
        tokio::pin!(settled);
        assert!(futures::poll!(&mut settled).is_pending());
        journal.returned(1, None);
        assert!(futures::poll!(&mut settled).is_pending(), "the other client's call is under way");
        journal.left(2);
        settled.await.unwrap();
    }
}

//! The way of the applier's changes to the watches.
//!
//! The applier never waits here. Over the limit, the oldest changes are dropped, and the watches read them from the log of the
//! key space. While nobody watches, nothing is kept at all.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use outrigger_core::watch::Changes;
use outrigger_shell::change_queue::ChangeQueue;
use tokio::sync::Notify;

/// Where the applier leaves its changes, and the watches take them.
#[derive(Debug)]
pub struct Feed {
    is_watched: AtomicBool,
    waiting: Mutex<ChangeQueue>,
    news: Notify,
}

impl Feed {
    /// An empty feed for changes of up to `limit_bytes`.
    pub(super) fn new(limit_bytes: usize) -> Self {
        let waiting = Mutex::new(ChangeQueue::new(limit_bytes));
        Self { is_watched: AtomicBool::default(), waiting, news: Notify::default() }
    }

    /// Whether changes must be handed over.
    ///
    /// The applier asks twice: before a batch, whether its events must be kept, and again after it has published the batch.
    /// Who sets this and then reads the published revision misses nothing: either that revision has the batch, or the applier's
    /// second question comes later, because both take the lock of the published numbers.
    #[must_use]
    pub fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Acquire)
    }

    /// Says whether there are watchers.
    pub fn set_watched(&self, is_watched: bool) {
        self.is_watched.store(is_watched, Ordering::Release);
    }

    /// Leaves the changes of a batch that is published.
    pub fn hand_over(&self, changes: Changes) {
        self.waiting().push(changes);
        self.news.notify_one();
    }

    /// The oldest changes, once there are any.
    pub async fn next(&self) -> Changes {
        loop {
            let changes = self.waiting().take();
            if let Some(changes) = changes {
                return changes;
            }
            self.news.notified().await;
        }
    }

    fn waiting(&self) -> MutexGuard<'_, ChangeQueue> {
        // A panic leaves no change half done, so a poisoned lock can be used.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

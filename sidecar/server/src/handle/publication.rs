//! The published view of the state machine, and when the applier takes it back.
//!
//! A view is immutable: while one is published, each write copies the tree nodes on its path. Without readers (on a
//! follower, or while clients only write) these copies are wasted. So before a batch the applier takes back a view that
//! nobody asked for, and publishes the next one after the batch. A reader that comes in between waits for that batch;
//! its request keeps the view published during the next one.

mod feed;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwapOption;
use outrigger_core::app_log::AppLog;
use outrigger_core::auth::Auth;
use outrigger_core::mvcc::View;
use outrigger_core::types::{Index, Revision};
use outrigger_core::watch::Unsent;
use outrigger_shell::repair::Board;
use tokio::sync::{Notify, watch};

use super::delete_budget::DeleteBudget;
use crate::memory::WatchBuffers;
pub use feed::Feed;

/// A published state of the state machine.
#[derive(Clone, Debug)]
pub struct Published {
    /// The last applied index.
    pub applied: Index,
    /// The immutable key space.
    pub kv: View,
}

/// The published state in numbers, for status and metrics, which thus need no view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The last applied index.
    pub applied: Index,
    /// The revision of the last write.
    pub revision: Revision,
    /// The revision of the last compaction.
    pub compacted_revision: Revision,
    /// The number of live keys.
    pub keys: usize,
    /// The estimated memory of keys, values and history, in bytes.
    pub size_bytes: u64,
    /// The part of the keyspace that is held in memory, in bytes.
    pub memory_bytes: u64,
    /// The number of leases.
    pub leases: usize,
    /// The number of keys with a lease.
    pub leased_keys: usize,
    /// The number of alarms that clients raised.
    pub alarms: usize,
    /// The number of keys whose value is lost.
    pub lost_keys: usize,
}

impl Summary {
    fn of(published: &Published) -> Self {
        let Published { applied, kv } = published;
        Self {
            applied: *applied,
            revision: kv.revision(),
            compacted_revision: kv.compacted_revision(),
            keys: kv.len(),
            size_bytes: kv.size_bytes(),
            memory_bytes: kv.memory_bytes(),
            leases: kv.leases().len(),
            leased_keys: kv.leases().attached_keys(),
            alarms: kv.alarms().len(),
            lost_keys: kv.lost_count(),
        }
    }
}

/// Where the applier publishes and readers read: see the module.
#[derive(Debug)]
pub struct Publication {
    /// `None` before the first publication, and while the applier has taken the view back.
    view: ArcSwapOption<Published>,
    /// `None` before the first publication.
    summary: Mutex<Option<Summary>>,
    /// Whether a reader asked for a view since the last batch began.
    is_read: AtomicBool,
    /// Whether a published state had an entry: a member that joins begins with none, until it has the cluster's state.
    has_state: AtomicBool,
    published: Notify,
    feed: Feed,
    unsent: Unsent,
    repairs: Board,
    deletes: DeleteBudget,
    watch_buffers: WatchBuffers,
    /// The application's commands. Apart from the view, so that an application that reads them does not keep it published.
    app_log: watch::Sender<AppLog>,
    /// The users and roles. Apart from the view, so that checking a write does not keep the view published.
    auth: ArcSwapOption<Auth>,
    auth_changes: watch::Sender<()>,
}

impl Default for Publication {
    fn default() -> Self {
        Self::new(WatchBuffers::FULL)
    }
}

impl Publication {
    /// A publication without a state, whose watches have these buffers.
    #[must_use]
    pub fn new(watch_buffers: WatchBuffers) -> Self {
        Self {
            view: <_>::default(),
            summary: <_>::default(),
            is_read: <_>::default(),
            has_state: <_>::default(),
            published: <_>::default(),
            app_log: <_>::default(),
            auth: <_>::default(),
            auth_changes: <_>::default(),
            feed: Feed::new(watch_buffers.feed_bytes),
            unsent: Unsent::default(),
            repairs: Board::default(),
            deletes: DeleteBudget::default(),
            watch_buffers,
        }
    }

    /// The events that wait for the clients of watches.
    #[must_use]
    pub const fn unsent(&self) -> &Unsent {
        &self.unsent
    }

    /// How many keys the memory limit lets clients delete.
    #[must_use]
    pub const fn deletes(&self) -> &DeleteBudget {
        &self.deletes
    }

    /// What the repairs of values wait for.
    #[must_use]
    pub const fn repairs(&self) -> &Board {
        &self.repairs
    }

    /// The sizes of the watches' buffers.
    #[must_use]
    pub const fn watch_buffers(&self) -> WatchBuffers {
        self.watch_buffers
    }

    /// The newest published view, or `None` before the first publication.
    ///
    /// If the applier has taken the view back, this waits until the batch is applied.
    pub async fn view(&self) -> Option<Arc<Published>> {
        loop {
            // Set in every round, since batches may have passed before this task was woken. Loaded first, so that readers
            // on many cores share the flag's cache line.
            if !self.is_read.load(Ordering::Relaxed) {
                self.is_read.store(true, Ordering::Release);
            }
            // Created before the view is loaded, so that a publication between the load and the wait is not missed.
            let next = self.published.notified();
            if let Some(view) = self.view.load_full() {
                return Some(view);
            }
            self.summary()?;
            next.await;
        }
    }

    /// The published view, unless the applier has taken it back. It then stays published during the next batch.
    #[must_use]
    pub fn try_view(&self) -> Option<Arc<Published>> {
        self.is_read.store(true, Ordering::Release);
        self.view.load_full()
    }

    /// The last published state in numbers, or `None` before the first publication.
    #[must_use]
    pub fn summary(&self) -> Option<Summary> {
        *self.summary.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether this member has had a state of its cluster since it started.
    #[must_use]
    pub fn has_state(&self) -> bool {
        self.has_state.load(Ordering::Acquire)
    }

    /// What was written, for the watches: the applier hands it over after it has published the state.
    #[must_use]
    pub const fn feed(&self) -> &Feed {
        &self.feed
    }

    /// The application's commands, and whoever waits for more of them.
    #[must_use]
    pub fn app_log(&self) -> watch::Receiver<AppLog> {
        self.app_log.subscribe()
    }

    /// The newest users and roles, or `None` until this member has its cluster's state.
    #[must_use]
    pub fn auth(&self) -> Option<Arc<Auth>> {
        self.auth.load_full()
    }

    /// Changes with the first state, with the auth revision, and when auth is enabled. A new token is no change.
    #[must_use]
    pub fn auth_changes(&self) -> watch::Receiver<()> {
        self.auth_changes.subscribe()
    }

    fn publish_auth(&self, auth: &Arc<Auth>) {
        if self.auth.load().as_ref().is_some_and(|last| Arc::ptr_eq(last, auth)) {
            return;
        }
        let last = self.auth.swap(Some(Arc::clone(auth)));
        if last
            .is_none_or(|last| (last.is_enabled(), last.revision()) != (auth.is_enabled(), auth.revision()))
        {
            self.auth_changes.send_replace(());
        }
    }

    /// Publishes a state and wakes the readers that wait for one.
    pub fn publish(&self, published: Published) {
        let summary = Summary::of(&published);
        // First, so that nobody reads a write and then checks it against older permissions.
        if summary.applied > Index(0) {
            self.publish_auth(published.kv.shared_auth());
        }
        let app_log = published.kv.app_log();
        self.app_log.send_if_modified(|last| {
            let is_changed = last.differs(app_log);
            if is_changed {
                *last = app_log.clone();
            }
            is_changed
        });
        self.view.store(Some(Arc::new(published)));
        *self.summary.lock().unwrap_or_else(PoisonError::into_inner) = Some(summary);
        if summary.applied > Index(0) {
            self.has_state.store(true, Ordering::Release);
        }
        self.published.notify_waiters();
    }

    /// Takes the view back before a batch, if no reader asked for one since the last call.
    ///
    /// Readers that hold the view keep it. New readers wait until [`Publication::publish`], which must follow.
    pub fn take_back_unread(&self) {
        if !self.is_read.swap(false, Ordering::AcqRel) {
            self.take_back();
        }
    }

    /// As [`Publication::take_back_unread`], whether or not the view was read.
    pub fn take_back(&self) {
        self.view.store(None);
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn state(applied: u64) -> Published {
        Published { applied: Index(applied), kv: View::default() }
    }

    fn poll<F: Future>(future: std::pin::Pin<&mut F>) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    fn applied(publication: &Publication) -> Poll<Option<u64>> {
        poll(pin!(publication.view())).map(|view| view.map(|view| view.applied.0))
    }

    #[test]
    fn before_the_first_publication_there_is_nothing_and_nobody_waits() {
        let publication = Publication::default();
        assert_eq!(applied(&publication), Poll::Ready(None));
        assert_eq!(publication.summary(), None);
    }

    #[test]
    fn a_view_that_nobody_read_is_taken_back_and_a_reader_waits_for_the_next() {
        let publication = Publication::default();
        publication.publish(state(1));
        publication.take_back_unread();
        let mut waiting = pin!(publication.view());
        assert!(poll(waiting.as_mut()).is_pending());
        assert_eq!(publication.summary().map(|summary| summary.applied), Some(Index(1)));
        publication.publish(state(2));
        let Poll::Ready(Some(view)) = poll(waiting.as_mut()) else { panic!("published, but still waiting") };
        assert_eq!(view.applied, Index(2));
    }

    #[test]
    fn auth_is_published_with_the_first_state_and_signals_only_its_own_changes() {
        use outrigger_core::auth::AuthOp;
        use outrigger_core::mvcc::{Command, KeySpace};
        use outrigger_core::state_machine::StateMachine as _;

        let (publication, mut store) = (Publication::default(), KeySpace::default());
        let mut changes = publication.auth_changes();
        publication.publish(state(0));
        assert!(publication.auth().is_none(), "an empty member does not know whether auth is enabled");
        for (applied, role, revision, is_change) in [(1, "", 1, true), (2, "a", 2, true), (3, "a", 2, false)]
        {
            store.apply_command(&Command::new(AuthOp::AddRole(role.into()).into()));
            publication.publish(Published { applied: Index(applied), kv: store.view() });
            publication.take_back_unread();
            assert_eq!(publication.auth().map(|auth| auth.revision()), Some(revision));
            assert_eq!(changes.borrow_and_update().has_changed(), is_change, "entry {applied}");
        }
    }

    #[test]
    fn a_view_that_was_read_stays_published_over_one_batch() {
        let publication = Publication::default();
        publication.publish(state(1));
        assert_eq!(applied(&publication), Poll::Ready(Some(1)));
        publication.take_back_unread();
        assert_eq!(applied(&publication), Poll::Ready(Some(1)), "read lately: it stays");
        publication.publish(state(2));
        publication.take_back_unread();
        publication.publish(state(3));
        publication.take_back_unread();
        assert!(applied(&publication).is_pending(), "not read since: taken back");
    }

    #[test]
    fn a_reader_that_waits_keeps_the_next_view_published() {
        let publication = Publication::default();
        publication.publish(state(1));
        publication.take_back_unread();
        assert!(applied(&publication).is_pending());
        publication.publish(state(2));
        publication.take_back_unread();
        assert_eq!(applied(&publication), Poll::Ready(Some(2)));
    }

    #[test]
    fn a_reader_that_was_woken_late_asks_anew_and_is_served() {
        let publication = Publication::default();
        publication.publish(state(1));
        publication.take_back_unread();
        let mut waiting = pin!(publication.view());
        assert!(poll(waiting.as_mut()).is_pending());
        for applied in 2..5 {
            publication.publish(state(applied));
            publication.take_back_unread();
        }
        assert!(poll(waiting.as_mut()).is_pending(), "it came between two batches");
        publication.publish(state(5));
        publication.take_back_unread();
        let Poll::Ready(Some(view)) = poll(waiting.as_mut()) else { panic!("it asked, so the view stays") };
        assert_eq!(view.applied, Index(5));
    }

    #[test]
    fn what_was_taken_back_is_the_appliers_alone_unless_somebody_holds_it() {
        let publication = Publication::default();
        publication.publish(state(1));
        let Poll::Ready(Some(held)) = poll(pin!(publication.view())) else { panic!("it is published") };
        publication.take_back_unread();
        publication.take_back_unread();
        assert_eq!(Arc::strong_count(&held), 1, "only this reader has it now");
        assert_eq!(held.applied, Index(1));
    }
}

//! Whether a group of connections could be cut without failing a request.
//!
//! The gate knows no protocol. So a connection counts as busy from its start until the server has sent something, and again whenever the
//! client has sent last. One that is only kept alive then delays no handover.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A response may go on after a pause of this length.
const SILENCE: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(crate) struct Activity {
    open: AtomicUsize,
    /// The requests that have no response yet, and the responses that are being passed on.
    pending: AtomicUsize,
    responded_at: Mutex<Option<Instant>>,
}

/// One connection's share of an [`Activity`].
pub(crate) struct Dialogue {
    activity: Arc<Activity>,
    is_asking: AtomicBool,
    is_responding: AtomicBool,
}

impl Activity {
    pub(crate) fn begin(self: &Arc<Self>) -> Dialogue {
        self.open.fetch_add(1, SeqCst);
        self.pending.fetch_add(1, SeqCst);
        Dialogue { activity: Arc::clone(self), is_asking: true.into(), is_responding: false.into() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.load(SeqCst) == 0
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.pending.load(SeqCst) > 0
            || (!self.is_empty() && self.responded_at.lock().is_some_and(|at| at.elapsed() < SILENCE))
    }
}

impl Dialogue {
    /// The client has sent bytes.
    pub(crate) fn ask(&self) {
        self.set(&self.is_asking, true);
    }

    /// The server has sent bytes, or its end.
    pub(crate) fn begin_response(&self) {
        self.set(&self.is_responding, true);
        self.set(&self.is_asking, false);
    }

    /// They have been passed on.
    pub(crate) fn end_response(&self) {
        *self.activity.responded_at.lock() = Some(Instant::now());
        self.set(&self.is_responding, false);
    }

    fn set(&self, flag: &AtomicBool, value: bool) {
        match (flag.swap(value, SeqCst), value) {
            (false, true) => self.activity.pending.fetch_add(1, SeqCst),
            (true, false) => self.activity.pending.fetch_sub(1, SeqCst),
            (false, false) | (true, true) => return,
        };
    }
}

impl Drop for Dialogue {
    fn drop(&mut self) {
        self.set(&self.is_asking, false);
        self.set(&self.is_responding, false);
        self.activity.open.fetch_sub(1, SeqCst);
    }
}

//! Connects the gate, whose responses wait, with the thread that stores the changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use outrigger_files_io::Quiet;
use tokio::sync::{Notify, watch};

/// Lets a response wait for the changes that preceded it.
#[derive(Debug)]
pub(super) struct Release {
    pub(super) quiet: Arc<Quiet>,
    /// Each waiting response takes the next number. A round releases those that were taken before it began.
    requested: AtomicU64,
    released: watch::Sender<u64>,
    wake: Notify,
}

impl Release {
    pub(super) fn new(quiet: Arc<Quiet>) -> Self {
        Self { quiet, requested: AtomicU64::new(0), released: watch::Sender::new(0), wake: Notify::new() }
    }

    /// Resolves once all changes before the call are stored, and never if they cannot be.
    pub(super) async fn wait(&self) {
        if self.quiet.is_quiet() {
            return;
        }
        let ticket = self.requested.fetch_add(1, Ordering::SeqCst) + 1;
        self.wake.notify_one();
        // `self` has the sender, so this cannot fail.
        drop(self.released.subscribe().wait_for(|released| *released >= ticket).await);
    }

    /// Resolves when a response has begun to wait.
    pub(super) async fn wanted(&self) {
        self.wake.notified().await;
    }

    /// The number of the last response that has begun to wait.
    pub(super) fn last_ticket(&self) -> u64 {
        self.requested.load(Ordering::SeqCst)
    }

    /// Lets the responses up to this number go.
    pub(super) fn release(&self, ticket: u64) {
        self.released
            .send_if_modified(|released| std::mem::replace(released, ticket.max(*released)) < ticket);
    }
}

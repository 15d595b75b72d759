//! What the watches' thread does: requests, changes and old events, in turns.

use std::sync::Arc;

use outrigger_core::types::Revision;
use outrigger_core::watch::{Counts, Limits};
use outrigger_shell::watch_loop::{self, WatchLoop};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::pace::Pace;
use super::stream::Outgoing;
use super::{Recorder, Request, Signal};
use crate::handle::publication::{Publication, Published};
use crate::memory::WatchBuffers;

/// The hub, and what connects it to the applier and the streams.
#[derive(Debug)]
pub(super) struct Worker {
    watches: WatchLoop<Outgoing>,
    published: Arc<Publication>,
    metrics: Box<dyn Recorder>,
    /// What was recorded last.
    recorded: Counts,
    requests: mpsc::Receiver<Request>,
    signals: mpsc::UnboundedReceiver<Signal>,
    /// When the log may be read again, and the newest revision when it was read last.
    next_read: Instant,
    newest: Revision,
    pace: Pace,
}

impl Worker {
    pub(super) fn new(
        published: Arc<Publication>,
        metrics: Box<dyn Recorder>,
        requests: mpsc::Receiver<Request>,
        signals: mpsc::UnboundedReceiver<Signal>,
    ) -> Self {
        let WatchBuffers { watchers, ranges_bytes, queues_bytes, .. } = published.watch_buffers();
        let mut watches =
            WatchLoop::new(Limits { watchers, ranges_bytes, queues_bytes, ..Limits::default() });
        watches.hub().track(published.unsent().clone());
        Self {
            watches,
            published,
            metrics,
            recorded: Counts::default(),
            requests,
            signals,
            next_read: Instant::now(),
            newest: Revision(0),
            pace: Pace::default(),
        }
    }

    /// Works until `stopped` resolves. Then all streams end, because their senders are dropped.
    pub(super) async fn run(mut self, stopped: impl Future<Output = ()>) {
        let mut stopped = std::pin::pin!(stopped);
        let published = Arc::clone(&self.published);
        loop {
            tokio::select! {
                () = &mut stopped => return self.record(Counts::default()),
                Some(request) = self.requests.recv() => self.answer(request),
                Some(signal) = self.signals.recv() => self.heed(signal),
                changes = published.feed().next() => self.watches.hub().distribute(changes),
                Some(view) = view_at(&published, self.next_read), if self.watches.hub().is_behind() => self.catch_up(&view),
            }
            self.watches.deliver(&*published);
            let counts = self.watches.hub().counts();
            self.record(counts);
        }
    }

    fn record(&mut self, counts: Counts) {
        if counts != self.recorded {
            self.metrics.record(&self.recorded, &counts);
            self.recorded = counts;
        }
    }

    fn answer(&mut self, request: Request) {
        // The request's stream may have been opened by one of these.
        while let Ok(signal) = self.signals.try_recv() {
            self.heed(signal);
        }
        match request {
            Request::Create(stream, request) => self.watches.create(stream, request, &*self.published),
            Request::Cancel(stream, id) => self.watches.hub().cancel(stream, id),
            Request::AskProgress(stream) => self.watches.hub().request_progress(stream),
            Request::NotifyProgress(stream) => self.watches.hub().notify_progress(stream),
            Request::Finish(stream) => self.watches.finish(stream),
        }
    }

    fn heed(&mut self, signal: Signal) {
        match signal {
            Signal::Opened(stream, outgoing) => self.watches.open(stream, outgoing),
            Signal::HasRoom(stream) => self.watches.has_room(stream),
            Signal::Ended(stream) => self.watches.close(stream),
        }
    }

    /// Reads a part of the log for the watchers that are behind.
    fn catch_up(&mut self, view: &Published) {
        let read = self.watches.hub().catch_up(&view.kv);
        let newest = view.kv.revision();
        let written = newest.0 - std::mem::replace(&mut self.newest, newest).0;
        self.next_read = Instant::now() + self.pace.after(read, written);
    }
}

impl watch_loop::Published for Publication {
    fn set_watched(&self, is_watched: bool) {
        self.feed().set_watched(is_watched);
    }

    fn newest(&self) -> Revision {
        self.summary().map_or(Revision(1), |summary| summary.revision)
    }
}

/// The published view at that time or later.
async fn view_at(published: &Publication, at: Instant) -> Option<Arc<Published>> {
    if at > Instant::now() {
        tokio::time::sleep_until(at).await;
    }
    published.view().await
}

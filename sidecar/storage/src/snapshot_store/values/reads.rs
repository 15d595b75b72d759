//! Reads from the disk with a timeout.
//!
//! A thread in a hung read cannot be interrupted, so another thread does the read and the caller waits for it. While a read is overdue, new ones
//! fail at once. That bounds the threads, and keeps callers from holding what requests without a disk read need.

use std::io;
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

type Job = Box<dyn FnOnce() + Send>;

/// The reading threads of one data directory. There are as many as there were callers at once.
#[derive(Debug, Default)]
pub(super) struct Reads {
    idle: Mutex<Vec<Sender<Job>>>,
    /// Each thread with an overdue read holds a clone.
    overdue: Arc<()>,
}

impl Reads {
    pub(super) fn are_hung(&self) -> bool {
        Arc::strong_count(&self.overdue) > 1
    }

    /// Fails with [`io::ErrorKind::TimedOut`] if the disk has not responded.
    pub(super) fn run<T: Send + 'static>(
        &self,
        timeout: Duration,
        read: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        if self.are_hung() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let thread = idle().pop();
        let Some(thread) = thread.or_else(spawn) else { return read() };
        let (sender, result) = mpsc::sync_channel(1);
        drop(thread.send(Box::new(move || drop(sender.send(read())))));
        if let Ok(result) = result.recv_timeout(timeout) {
            idle().push(thread);
            return result;
        }
        let overdue = Arc::clone(&self.overdue);
        drop(thread.send(Box::new(move || drop(overdue))));
        Err(io::ErrorKind::TimedOut.into())
    }
}

fn spawn() -> Option<Sender<Job>> {
    let (sender, jobs) = mpsc::channel::<Job>();
    let run = move || jobs.into_iter().for_each(|job| job());
    std::thread::Builder::new().name("value-read".to_owned()).spawn(run).ok().map(|_| sender)
}

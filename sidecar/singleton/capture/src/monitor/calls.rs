//! What becomes of each reported call.
//!
//! Every call is received at once, also during a cut, because a signal can fail a call only until then.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::sync::Arc;
use std::time::Instant;

use nix::libc::{ECONNRESET, EIO};
use outrigger_seccomp::{Call, Listener, Notification, Response};

use super::{Mode, Monitor, State};
use crate::sqlite;
use crate::threads::{Thread, inode_of};

/// A smaller file is compared in full, which costs less than its watches.
const COUNTED_BYTES: u64 = 32 << 10;
/// A cut begins once this much is written, even if no output waits. That keeps each cut short.
const CUT_BYTES: u64 = 4 << 20;
/// Writes wait for the next cut once this much is written. So a large change is stored while it is being made, at the cluster's pace,
/// and other output never waits for all of it.
const HOLD_BYTES: u64 = 2 * CUT_BYTES;
/// The queues hold 16,384 events by default, and each write adds two.
const DRAIN_EVERY: u64 = 512;

enum Verdict {
    Respond(Response),
    /// It is examined again after the cut, because a descriptor's position may have moved by then.
    Hold,
    /// It gets the response once the earlier changes are stored, and fails with the error if they never are.
    AfterStore(Response, i32),
}

impl Monitor {
    pub(super) fn receive(&self, listener: Listener) -> io::Result<()> {
        let listener = Arc::new(listener);
        self.lock().listener = Some(Arc::clone(&listener));
        let result = loop {
            match listener.receive() {
                Ok(Some(notification)) => self.handle(notification),
                ended => break ended.map(drop),
            }
        };
        self.lock().listener = None;
        result
    }

    pub(super) fn handle(&self, notification: Notification) {
        let thread = Thread(notification.thread);
        let target = match notification.call {
            Call::Write { fd, .. } | Call::Truncate { fd, .. } | Call::Sync { fd } | Call::Map { fd } => {
                Some((fd, thread.metadata(fd)))
            }
            Call::SyncAll => None,
        };
        let mut state = self.lock();
        let Some(listener) = state.listener.clone() else { return };
        let State { writes, watcher, waiting_since, .. } = &mut *state;
        writes.end(thread, &mut watcher.changes);
        let since = waiting_since.remove(&thread.0);
        state.notice_close();
        let verdict = match target {
            Some((fd, Ok(metadata))) => self.judge(&mut state, &notification, fd, &metadata),
            // The kernel will refuse the descriptor too.
            Some((_, Err(error))) if error.kind() == io::ErrorKind::NotFound => {
                Verdict::Respond(Response::Continue)
            }
            // It may be a send. If it is a write, that counts as one from outside the filter.
            Some((_, Err(_))) => {
                state.opaque = Some(thread.0);
                Verdict::AfterStore(Response::Continue, EIO)
            }
            None => self.judge_sync(Response::Continue),
        };
        match verdict {
            Verdict::AfterStore(response, error) if !self.is_quiet_in(&state) => {
                state.waiting_since.insert(thread.0, Instant::now());
                drop(state);
                self.respond_after_store(listener, notification, [response, Response::Fail(error)]);
            }
            Verdict::Respond(response) | Verdict::AfterStore(response, _) => {
                let write = state.writes.unreleased(thread);
                drop(state);
                listener.respond(&notification, response);
                if let Some(number) = write {
                    self.lock().writes.released(thread, number);
                }
            }
            Verdict::Hold => {
                state.waiting_since.insert(thread.0, since.unwrap_or_else(Instant::now));
                state.held.push(notification);
            }
        }
    }

    fn judge(&self, state: &mut State, notification: &Notification, fd: i32, target: &Metadata) -> Verdict {
        let thread = Thread(notification.thread);
        let is_held = matches!(state.mode, Mode::Held | Mode::Closed) && !crate::is_planted("no-hold");
        match notification.call {
            Call::Write { .. } if target.file_type().is_socket() => {
                let socket = target.ino();
                if state.mode == Mode::Closed {
                    Verdict::Hold
                } else if state.sockets.passes(socket)
                    || self.is_quiet_in(state)
                    || state.sockets.identify(socket)
                {
                    Verdict::Respond(Response::Continue)
                } else {
                    Verdict::AfterStore(Response::Continue, ECONNRESET)
                }
            }
            Call::Write { .. } | Call::Truncate { .. }
                if target.is_file() && !state.is_ended && self.may_be_stored(state, thread, fd, target) =>
            {
                if is_held {
                    return Verdict::Hold;
                }
                // A cut that waits for a rewrite must let it finish.
                if state.mode == Mode::Open && state.writes.unread_bytes >= HOLD_BYTES {
                    (self.wake)();
                    return Verdict::Hold;
                }
                self.begin_write(state, notification, fd, target);
                Verdict::Respond(Response::Continue)
            }
            // The quorum takes the disk's place.
            Call::Sync { .. }
                if thread.path(fd).is_ok_and(|path| self.scope.stores(&path, target.is_dir())) =>
            {
                self.judge_sync(Response::Succeed)
            }
            Call::Sync { .. } => {
                state.written.note_sync(inode_of(target));
                Verdict::Respond(Response::Continue)
            }
            Call::Map { .. }
                if target.is_file() && !thread.path(fd).is_ok_and(|path| sqlite::is_index(&path)) =>
            {
                state.mapped.insert(inode_of(target), 0);
                state.watcher.changes.inodes.entry(inode_of(target)).or_default().is_unknown = true;
                Verdict::Respond(Response::Continue)
            }
            Call::Write { .. } | Call::Truncate { .. } | Call::Map { .. } | Call::SyncAll => {
                Verdict::Respond(Response::Continue)
            }
        }
    }

    /// A program may remove its input from another volume once a sync has returned. If there is no such volume, the sync need not wait.
    fn judge_sync(&self, response: Response) -> Verdict {
        if self.scope.has_other_volume {
            Verdict::AfterStore(response, EIO)
        } else {
            Verdict::Respond(response)
        }
    }

    /// The result is cached. If the file has been moved into the directory since, its writes count as writes from outside the filter.
    fn may_be_stored(&self, state: &mut State, thread: Thread, fd: i32, target: &Metadata) -> bool {
        let inode = inode_of(target);
        let is_unstored = state.written.is_unstored(inode).unwrap_or_else(|| {
            // A file whose name was removed may have another one.
            let path = thread.path(fd).ok().filter(|path| !self.scope.stores(path, false) && path.exists());
            state.written.note(inode, path)
        });
        !is_unstored || target.nlink() > 1
    }

    fn begin_write(&self, state: &mut State, notification: &Notification, fd: i32, target: &Metadata) {
        let (thread, inode) = (Thread(notification.thread), inode_of(target));
        if target.len() >= COUNTED_BYTES
            && !state.watcher.is_counted(inode)
            && let Ok(path) = thread.path(fd)
            && let Some(directory) = path.parent().filter(|directory| self.scope.contains(directory))
        {
            drop(thread.open(fd).and_then(|file| state.watcher.count(inode, &file, directory)));
        }
        let was_short = state.writes.unread_bytes < CUT_BYTES;
        let write = super::writes::Write { thread, fd, target, is_counted: state.watcher.is_counted(inode) };
        state.writes.begin(&write, notification.call, &mut state.watcher.changes);
        if state.writes.count.is_multiple_of(DRAIN_EVERY) {
            state.watcher.drain();
        }
        if was_short && state.writes.unread_bytes >= CUT_BYTES {
            (self.wake)();
        }
    }

    fn respond_after_store(
        &self,
        listener: Arc<Listener>,
        notification: Notification,
        responses: [Response; 2],
    ) {
        let [stored, lost] = responses;
        let monitor = self.own.clone();
        self.after_store(Box::new(move |is_stored| {
            if let Some(monitor) = monitor.upgrade() {
                monitor.lock().waiting_since.remove(&notification.thread);
            }
            listener.respond(&notification, if is_stored { stored } else { lost });
        }));
    }
}

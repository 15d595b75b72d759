//! What becomes of each reported call. A call whose target cannot be examined is taken for the worst that it could be.
//!
//! Every call is received at once, also during a cut, because a signal can interrupt a call only until then.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::time::{Duration, Instant};

use nix::libc::{ECONNRESET, EIO, O_ACCMODE, O_RDONLY};
use outrigger_seccomp::{Call, Notification, PathAt, Response, Thread, is_planted};
use rustix::fs::OFlags;

use super::{Mode, Monitor, State};
use crate::contents::{inode_of, open};
use crate::sqlite;
use crate::watcher::{Watcher, own_path};

/// A smaller file is compared in full, which costs less than its watches.
const COUNTED_BYTES: u64 = 32 << 10;
/// A cut begins once this much is written, even if no output waits. That keeps each cut short.
const CUT_BYTES: u64 = 4 << 20;
/// Writes wait for the next cut once this much is written. So a large change is stored while it is being made, at the cluster's pace,
/// and other output never waits for all of it.
const HOLD_BYTES: u64 = 2 * CUT_BYTES;
/// The queues hold 16,384 events by default, and each write adds two.
const DRAIN_EVERY: u64 = 512;
const CONTINUE: Verdict = Verdict::Respond(Response::Continue);

/// A call's descriptor, and what it refers to.
struct Target {
    fd: i32,
    metadata: Metadata,
}

enum Verdict {
    Respond(Response),
    /// It is examined again after the cut, because a descriptor's position may have moved by then.
    Hold,
    /// It is output. It gets the response once the earlier changes are stored, and fails with the error if they never are.
    AfterStore(Response, i32),
    /// The same, but it may also write to a stored file, so it is then examined again.
    AgainAfterStore,
}

impl Monitor {
    /// `has_waited` says that the changes before this call are stored.
    pub(super) fn handle(&self, notification: Notification, has_waited: bool) {
        let Notification { thread, call, .. } = notification;
        let target = match call {
            Call::Write { fd, .. } | Call::Truncate { fd, .. } | Call::Sync { fd } | Call::Map { fd, .. } => {
                thread.metadata(fd).ok().map(|metadata| Target { fd, metadata })
            }
            Call::SyncAll | Call::Unprotect { .. } | Call::Link(_) | Call::Name(..) => None,
        };
        let mut state = self.lock();
        let State { writes, watcher, waiting_since, .. } = &mut *state;
        writes.end(thread, &mut watcher.changes);
        let since = waiting_since.remove(&thread);
        state.notice_close();
        let verdict = match &target {
            Some(target) => self.judge_descriptor(&mut state, &notification, target, has_waited),
            None => self.judge(&mut state, thread, call),
        };
        match verdict {
            Verdict::Respond(response) => {
                let write = state.writes.unreleased(thread);
                drop(state);
                notification.respond(response);
                if let Some(number) = write {
                    self.lock().writes.released(thread, number);
                }
            }
            Verdict::Hold => {
                state.waiting_since.insert(thread, since.unwrap_or_else(Instant::now));
                state.held.push(notification);
            }
            Verdict::AfterStore(response, error) => {
                state.waiting_since.insert(thread, Instant::now());
                drop(state);
                self.respond_after_store(notification, Some(response), error);
            }
            Verdict::AgainAfterStore => {
                state.waiting_since.insert(thread, Instant::now());
                drop(state);
                self.respond_after_store(notification, None, EIO);
            }
        }
    }

    /// For a call that has no descriptor, or one that cannot be examined. With `hidepid`, that looks the same as a closed one.
    fn judge(&self, state: &mut State, thread: Thread, call: Call) -> Verdict {
        let State { unseen, watcher, .. } = state;
        match call {
            Call::Write { .. } | Call::Map { .. } if is_planted("unknown-is-unchanged") => CONTINUE,
            // It may be a send. If it is a write, that counts as one from outside the filter.
            Call::Write { .. } | Call::Truncate { .. } => {
                unseen.note_unknown_write(thread, watcher);
                Verdict::AfterStore(Response::Continue, EIO)
            }
            Call::Map { is_writable: true, .. } => {
                watcher.become_blind();
                self.judge_mapping(state, true)
            }
            Call::Map { is_writable: false, .. } => {
                unseen.may_unprotect = true;
                CONTINUE
            }
            Call::Unprotect { address, length } => {
                let addresses = address..address.saturating_add(length);
                let is_lasting = unseen.note_unprotect(thread, addresses, &self.scope, watcher);
                if is_lasting.is_err() {
                    watcher.become_blind();
                }
                self.judge_mapping(state, is_lasting.unwrap_or(true))
            }
            Call::Sync { .. } | Call::SyncAll => self.judge_sync(state, Response::Continue),
            Call::Link([source, name]) => {
                if !self.scope.has_all_links() && self.watch_source(thread, source, watcher).is_err() {
                    unseen.note_link(thread);
                }
                self.judge_names(state, thread, [Some(name), None])
            }
            Call::Name(first, second) => self.judge_names(state, thread, [Some(first), second]),
        }
    }

    fn judge_descriptor(
        &self,
        state: &mut State,
        notification: &Notification,
        &Target { fd, metadata: ref target }: &Target,
        has_waited: bool,
    ) -> Verdict {
        let (thread, kind) = (notification.thread, target.file_type());
        match notification.call {
            Call::Write { .. } if kind.is_socket() => self.judge_send(state, notification, fd, target.ino()),
            Call::Write { .. } if kind.is_block_device() => Verdict::AfterStore(Response::Continue, EIO),
            Call::Write { .. } | Call::Truncate { .. } if kind.is_file() => {
                if !has_waited && self.is_lasting_write(state, thread, fd, target) {
                    return Verdict::AgainAfterStore;
                }
                if state.ledger.is_ended() || !self.may_be_stored(state, thread, fd, target) {
                    return CONTINUE;
                }
                if matches!(state.mode, Mode::Held | Mode::Closed) && !is_planted("no-hold") {
                    return Verdict::Hold;
                }
                // A cut that waits for a rewrite must let it finish, and a trial has no cut.
                if state.mode == Mode::Open
                    && state.trial.is_none()
                    && state.writes.unread_bytes >= HOLD_BYTES
                {
                    (self.wake)();
                    return Verdict::Hold;
                }
                self.begin_write(state, notification, fd, target);
                CONTINUE
            }
            // The quorum takes the disk's place.
            Call::Sync { .. }
                if thread.path(fd).is_ok_and(|path| self.scope.stores(&path, kind.is_dir())) =>
            {
                self.judge_sync(state, Response::Succeed)
            }
            Call::Sync { .. } => {
                state.written.note_sync(inode_of(target));
                self.judge_sync(state, Response::Continue)
            }
            Call::Map { is_writable, .. } if kind.is_file() => {
                let path = thread.path(fd);
                if path.as_ref().is_ok_and(|path| sqlite::is_index(path)) {
                    return CONTINUE;
                }
                if is_writable {
                    let is_lasting =
                        target.nlink() > 0 && !path.is_ok_and(|path| !self.scope.is_lasting(&path));
                    state.unseen.note_mapping(inode_of(target), is_lasting, &mut state.watcher);
                    return self.judge_mapping(state, is_lasting);
                }
                if !thread.position(fd).is_ok_and(|(_, flags)| flags & O_ACCMODE == O_RDONLY) {
                    state.unseen.may_unprotect = true;
                }
                CONTINUE
            }
            Call::Write { .. }
            | Call::Truncate { .. }
            | Call::Map { .. }
            | Call::SyncAll
            | Call::Unprotect { .. }
            | Call::Link(_)
            | Call::Name(..) => CONTINUE,
        }
    }

    fn judge_send(&self, state: &mut State, send: &Notification, fd: i32, socket: u64) -> Verdict {
        if state.mode == Mode::Closed {
            return Verdict::Hold;
        }
        if state.sockets.passes(socket) || (state.trial.is_some() && state.is_unobserved(send, fd, socket)) {
            return CONTINUE;
        }
        // The lookup is not worth its time while nothing waits anyway.
        if self.may_pass(state) {
            // If the gate has this connection, it counts the output.
            if !state.sockets.has_unidentified() {
                self.meter.note_wait(Duration::ZERO);
            }
            return CONTINUE;
        }
        if state.sockets.identify(socket) {
            CONTINUE
        } else {
            Verdict::AfterStore(Response::Continue, ECONNRESET)
        }
    }

    /// A program may remove its input from another disk once a sync has returned. That removal waits, so the sync need not, unless the
    /// filter could miss it.
    fn judge_sync(&self, state: &State, response: Response) -> Verdict {
        let could_miss = self.scope.shares_volume
            || state.unseen.has_lasting_mapping()
            || (self.scope.has_lasting && state.watcher.is_blind());
        if could_miss { Verdict::AfterStore(response, EIO) } else { Verdict::Respond(response) }
    }

    /// The stores to a mapping cannot wait. So if they may outlast the directory, the call waits that makes them possible.
    fn judge_mapping(&self, state: &mut State, may_last: bool) -> Verdict {
        if may_last && self.may_wait_outside(state) {
            Verdict::AfterStore(Response::Continue, EIO)
        } else {
            CONTINUE
        }
    }

    /// Only the file's own watch tells of a new hard link, and of what is then done through it.
    fn watch_source(&self, thread: Thread, source: PathAt, watcher: &mut Watcher) -> io::Result<()> {
        let path = thread.path_at(source)?;
        match open(&path, OFlags::PATH)? {
            Some((handle, file))
                if file.is_file() && self.scope.contains(&own_path(&handle).read_link()?) =>
            {
                watcher.watch_unnamed(inode_of(&file), &handle)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// A change on a disk that outlasts the directory is output.
    fn judge_names(&self, state: &mut State, thread: Thread, paths: [Option<PathAt>; 2]) -> Verdict {
        state.not_lasting.clear();
        let may_last = |path: PathAt| {
            !thread
                .path_at(path)
                .and_then(|path| self.scope.leads_to_lasting(&path))
                .is_ok_and(|lasts| !lasts)
        };
        if self.may_wait_outside(state) && paths.into_iter().flatten().any(may_last) {
            Verdict::AfterStore(Response::Continue, EIO)
        } else {
            CONTINUE
        }
    }

    /// The same for a write. The program's log is no such change, nor is a temporary file without a name.
    fn is_lasting_write(&self, state: &mut State, thread: Thread, fd: i32, target: &Metadata) -> bool {
        let inode = inode_of(target);
        if !self.scope.has_lasting
            || target.nlink() == 0
            || state.sockets.is_stream(inode)
            || state.not_lasting.contains(&inode)
        {
            return false;
        }
        if thread.path(fd).is_ok_and(|path| !self.scope.is_lasting(&path)) {
            // Another descriptor may have the file's other name.
            state.not_lasting.extend((target.nlink() == 1).then_some(inode));
            return false;
        }
        self.may_wait_outside(state)
    }

    fn may_wait_outside(&self, state: &mut State) -> bool {
        self.scope.has_lasting && !is_planted("outside-passes") && !self.may_pass(state)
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
        let (thread, inode) = (notification.thread, inode_of(target));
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

    /// Without a response, the call is examined again.
    fn respond_after_store(&self, notification: Notification, response: Option<Response>, error: i32) {
        let monitor = self.own.clone();
        self.after_store(Box::new(move |is_stored| {
            let monitor = monitor.upgrade();
            if let Some(monitor) = &monitor {
                monitor.lock().waiting_since.remove(&notification.thread);
            }
            match (monitor.filter(|_| is_stored), response) {
                (Some(_), Some(response)) => notification.respond(response),
                (Some(monitor), None) => monitor.handle(notification, true),
                (None, _) => notification.respond(Response::Fail(error)),
            }
        }));
    }
}

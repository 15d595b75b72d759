//! The program's writes to files, from their release until it is proved that they have ended.
//!
//! Nothing reports the end of a call. It is proved by the thread's next call, by its count of finished writes, or by its being asleep,
//! stopped or gone: a write to a file never sleeps interruptibly, and `splice`, which does, is refused.
//!
//! A call that has failed has caused no event. So a call counts only with proof that it has written, or it could explain another writer's.

use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt as _;

use outrigger_files::{Changes, Inode};
use outrigger_seccomp::{Account, Call, Length, Position, Thread, is_planted};

use crate::contents::inode_of;

/// How many threads' accounts are kept open.
const MAX_ACCOUNTS: usize = 64;
/// What a call counts toward the unread bytes when it begins. A copy names the most that it may write, so the rest is measured.
const COUNTED_LENGTHS: [u64; 2] = [256, 256 << 10];

/// A call that is about to be released.
pub(super) struct Write<'a> {
    pub(super) thread: Thread,
    pub(super) fd: i32,
    pub(super) target: &'a Metadata,
    /// The file's events are counted. If they are not, the file is compared in full, and no range is needed.
    pub(super) is_counted: bool,
}

#[derive(Debug)]
struct Unfinished {
    /// How many writes had begun before it.
    number: u64,
    inode: Inode,
    /// The thread's account before the call, if the call will add to it.
    before: Option<Account>,
    /// For a call that adds to no account: its file, with the size and the blocks that it had before.
    footprint: Option<(File, [u64; 2])>,
    /// It writes at or beyond the file's end. If it fails, the cut finds that the file has not grown.
    appends: bool,
    /// How far it may advance a position that it shares with other threads.
    advance: u64,
    is_counted: bool,
    /// It may write more than it has counted toward the unread bytes.
    is_long: bool,
    /// The wrapper has responded to the call. Before that, a sleeping thread may still be waiting for the response.
    is_released: bool,
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    unfinished: HashMap<Thread, Unfinished>,
    accounts: HashMap<Thread, File>,
    /// The account that the latest [`Self::end`] has read. If a write begins next, its thread has been waiting in that call since.
    latest: Option<(Thread, Account)>,
    /// How many writes have begun.
    pub(super) count: u64,
    /// About how much they have written since the changes were last taken.
    pub(super) unread_bytes: u64,
}

impl Writes {
    /// Notes where a call may write.
    pub(super) fn begin(&mut self, write: &Write<'_>, call: Call, changes: &mut Changes) {
        let Write { thread, target, is_counted, .. } = *write;
        let inode = inode_of(target);
        let changes = changes.inodes.entry(inode).or_default();
        changes.was_empty |= target.len() == 0;
        let mut unfinished = Unfinished {
            number: self.count,
            inode,
            before: None,
            footprint: None,
            appends: false,
            advance: 0,
            is_counted,
            is_long: false,
            is_released: false,
        };
        match call {
            Call::Truncate { length, .. } => {
                changes.was_empty |= length == 0;
                changes.note_range(length..u64::MAX);
            }
            Call::Write { position, length, is_accounted, .. } => {
                let length = match length {
                    Length::Bytes(bytes) => bytes,
                    Length::Vectors { .. } if !is_counted => 0,
                    Length::Vectors { address, count } => {
                        thread.total_length(address, count).unwrap_or(u64::MAX)
                    }
                };
                let [least, most] = COUNTED_LENGTHS;
                self.unread_bytes += length.clamp(least, most);
                unfinished.is_long = length > most;
                unfinished.before = if is_accounted { self.account(thread) } else { None };
                if is_counted && !(is_planted("dropped-range") && self.count.is_multiple_of(7)) {
                    let range = self.range(write, position, length);
                    unfinished.appends = is_accounted && range.start >= target.len() && !range.is_empty();
                    changes.note_range(range);
                }
                unfinished.advance = if position == Position::Current { length } else { 0 };
            }
            Call::Sync { .. }
            | Call::SyncAll
            | Call::Map { .. }
            | Call::Unprotect { .. }
            | Call::Link(_)
            | Call::Name(..) => {}
        }
        if is_counted && !matches!(call, Call::Write { is_accounted: true, .. }) {
            unfinished.footprint = thread.open(write.fd).ok().map(|file| (file, footprint(target)));
        }
        changes.is_uncounted |= !is_counted;
        self.count += 1;
        self.unfinished.insert(thread, unfinished);
    }

    /// The number of the write that the thread has just begun, if its call is one.
    pub(super) fn unreleased(&self, thread: Thread) -> Option<u64> {
        self.unfinished.get(&thread).map(|write| write.number)
    }

    /// The thread may be in its next write by now, whose response is up to another thread of the wrapper.
    pub(super) fn released(&mut self, thread: Thread, number: u64) {
        if let Some(unfinished) = self.unfinished.get_mut(&thread).filter(|write| write.number == number) {
            unfinished.is_released = true;
        }
    }

    /// The thread has left its previous call.
    pub(super) fn end(&mut self, thread: Thread, changes: &mut Changes) {
        self.latest = None;
        let Some(write) = self.unfinished.remove(&thread).filter(|it| it.is_counted || it.is_long) else {
            return;
        };
        let after = write.before.and_then(|_| self.read_account(thread));
        self.latest = after.map(|account| (thread, account));
        let written =
            write.before.zip(after).and_then(|(before, after)| after.bytes.checked_sub(before.bytes));
        let [_, counted] = COUNTED_LENGTHS;
        self.unread_bytes += written.unwrap_or(0).saturating_sub(counted);
        let has_resized =
            |(file, before): (File, [u64; 2])| Some(footprint(&file.metadata().ok()?) != before);
        // The account of a thread that has exited is gone.
        let has_written = written.map(|bytes| bytes > 0).or_else(|| write.footprint.and_then(has_resized));
        let changes = changes.inodes.entry(write.inode).or_default();
        match has_written.or(write.appends.then_some(true)) {
            Some(has_written) => changes.calls += u64::from(write.is_counted && has_written),
            None => changes.is_unknown = true,
        }
    }

    /// Returns whether all have ended.
    pub(super) fn collect_ended(&mut self, changes: &mut Changes) -> bool {
        let has_ended = |(thread, write): &(&Thread, &Unfinished)| {
            let is_accounted = write.before.is_some_and(|before| {
                self.read_account(**thread).is_some_and(|after| after.calls > before.calls)
            });
            is_accounted || (write.is_released && has_left_call(**thread))
        };
        let ended: Vec<Thread> =
            self.unfinished.iter().filter(has_ended).map(|(thread, _)| *thread).collect();
        for thread in ended {
            self.end(thread, changes);
        }
        self.unfinished.is_empty()
    }

    /// Gives up on the remaining calls. If one of them is still under way, no call explains its event.
    pub(super) fn abandon(&mut self, changes: &mut Changes) {
        for (_, write) in self.unfinished.drain() {
            changes.inodes.entry(write.inode).or_default().is_unknown = true;
        }
    }

    /// What lies beyond the file's present end needs no range, because a cut always reads what a file has grown by.
    fn range(&self, write: &Write<'_>, position: Position, length: u64) -> std::ops::Range<u64> {
        let (start, length) = match position {
            Position::At(offset) => (Some(offset), length),
            Position::InMemory(address) => {
                (write.thread.read_words(address, 1).ok().and_then(|mut words| words.pop()), length)
            }
            Position::Current => {
                // The unfinished writes of other threads may advance the position before this one runs, or after it.
                let others = self.unfinished.values().filter(|other| other.inode == inode_of(write.target));
                let widened = others.map(|other| other.advance).fold(length, u64::saturating_add);
                let found = write.thread.position(write.fd).ok();
                let appends = |flags: i32| flags & nix::libc::O_APPEND != 0;
                (
                    found.map(|(offset, flags)| if appends(flags) { write.target.len() } else { offset }),
                    widened,
                )
            }
        };
        start.map_or(0..u64::MAX, |start| start..start.saturating_add(length))
    }

    fn account(&mut self, thread: Thread) -> Option<Account> {
        let latest = self.latest.take().filter(|(other, _)| *other == thread).map(|(_, account)| account);
        if let Some(account) = latest.or_else(|| self.read_account(thread)) {
            return Some(account);
        }
        if self.accounts.len() >= MAX_ACCOUNTS {
            self.accounts.retain(|other, _| self.unfinished.contains_key(other));
        }
        self.accounts.insert(thread, thread.open_account().ok()?);
        self.read_account(thread)
    }

    fn read_account(&self, thread: Thread) -> Option<Account> {
        thread.account(self.accounts.get(&thread)?).ok()
    }
}

/// Whether it is proved that a thread has left the call on a file that it was let into.
pub(super) fn has_left_call(thread: Thread) -> bool {
    matches!(thread.state(), Ok(b'S' | b'T' | b't' | b'Z' | b'X'))
}

fn footprint(file: &Metadata) -> [u64; 2] {
    [file.len(), file.blocks()]
}

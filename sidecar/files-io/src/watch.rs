//! Turns inotify's events into a set of paths to examine.
//!
//! The kernel queues an event before the program's system call returns. So once the queue is drained, every change that preceded a
//! response is known.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::io;
use std::ops::BitOrAssign;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use inotify::{Event, EventMask, Inotify, WatchMask};
use outrigger_files::MAX_COUNT;

use crate::scope::{INDEX, Scope, database_of};

/// With more unexamined events, they are dropped and the whole directory is compared, as after an overflow of the kernel's queue.
const MAX_PENDING: u64 = 2 * MAX_COUNT;
const BUFFER_BYTES: usize = 32 << 10;

/// What has happened to a path. Without any flag, a database's WAL or journal was written.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Touch {
    /// Bytes were written.
    pub(crate) written: bool,
    /// Its content is promised to clients: a writer has closed it, or it was moved here.
    pub(crate) closed: bool,
    /// It was created or linked, or its mode or time has changed.
    pub(crate) described: bool,
    /// The name may refer to another file than before, or to none.
    pub(crate) replaced: bool,
    /// A database's `-shm` file was created, emptied or extended.
    pub(crate) index_reset: bool,
}

impl Touch {
    /// Nothing is known about the path.
    pub(crate) const UNKNOWN: Self =
        Self { written: true, closed: true, described: true, replaced: true, index_reset: true };
}

impl BitOrAssign for Touch {
    fn bitor_assign(&mut self, Self { written, closed, described, replaced, index_reset }: Self) {
        self.written |= written;
        self.closed |= closed;
        self.described |= described;
        self.replaced |= replaced;
        self.index_reset |= index_reset;
    }
}

/// Tells any thread, in one system call, whether all changes so far are stored.
#[derive(Debug)]
pub struct Quiet {
    queue: OwnedFd,
    is_settled: AtomicBool,
}

impl Quiet {
    /// If this is true, a response that was read before the call may be sent.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        // The order matters. The flag is cleared before an event leaves the queue, and set only after its change is stored.
        rustix::io::ioctl_fionread(&self.queue) == Ok(0) && self.is_settled.load(Ordering::SeqCst)
    }
}

#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) scope: Scope,
    pub(crate) quiet: Arc<Quiet>,
    /// The paths with events that nobody has taken.
    pub(crate) pending: BTreeMap<PathBuf, Touch>,
    /// The files that were written and not closed since, with the time of the first such write.
    pub(crate) unclosed: BTreeMap<PathBuf, Instant>,
    /// The renames and the new directories that nobody has taken.
    pub(crate) renames: Vec<Rename>,
    pub(crate) new_directories: Vec<PathBuf>,
    /// How many events there have been.
    pub(crate) events: u64,
    inotify: Inotify,
    directories: HashMap<i32, PathBuf>,
    buffer: Vec<u8>,
}

/// A name is unknown if its directory is not watched, or not yet.
#[derive(Debug)]
pub(crate) struct Rename {
    pub(crate) from: Option<PathBuf>,
    pub(crate) to: Option<PathBuf>,
    cookie: u32,
}

impl Watcher {
    pub(crate) fn new(scope: Scope) -> io::Result<Self> {
        let inotify = Inotify::init()?;
        let quiet =
            Quiet { queue: inotify.as_fd().try_clone_to_owned()?, is_settled: AtomicBool::new(false) };
        Ok(Self {
            scope,
            quiet: Arc::new(quiet),
            pending: [(PathBuf::new(), Touch::UNKNOWN)].into(),
            unclosed: BTreeMap::new(),
            renames: Vec::new(),
            new_directories: Vec::new(),
            events: 0,
            inotify,
            directories: HashMap::new(),
            buffer: vec![0; BUFFER_BYTES],
        })
    }

    /// Watches a directory. One that was renamed keeps its watch, which gets the new path.
    pub(crate) fn watch(&mut self, path: &Path) -> io::Result<()> {
        let changes = WatchMask::MODIFY | WatchMask::CLOSE_WRITE | WatchMask::ATTRIB;
        let names = WatchMask::CREATE
            | WatchMask::DELETE
            | WatchMask::MOVE
            | WatchMask::MOVE_SELF
            | WatchMask::DELETE_SELF;
        let options = WatchMask::ONLYDIR | WatchMask::DONT_FOLLOW | WatchMask::EXCL_UNLINK;
        let watch = self.inotify.watches().add(self.scope.root.join(path), changes | names | options)?;
        self.directories.insert(watch.get_watch_descriptor_id(), path.to_owned());
        Ok(())
    }

    pub(crate) fn set_settled(&self, is_settled: bool) {
        self.quiet.is_settled.store(is_settled, Ordering::SeqCst);
    }

    /// Reads the events that were queued before the call, and possibly later ones.
    pub(crate) fn drain(&mut self) -> io::Result<()> {
        let queued = rustix::io::ioctl_fionread(&self.quiet.queue)?;
        if queued == 0 {
            return Ok(());
        }
        self.set_settled(false);
        let mut buffer = std::mem::take(&mut self.buffer);
        // A busy program could keep the queue from ever being empty. Each read fills all but one event's length of the buffer.
        let result = (0..queued.div_ceil(BUFFER_BYTES as u64 / 2)).try_for_each(|_| {
            self.inotify.read_events(&mut buffer).map(|events| events.for_each(|event| self.note(&event)))
        });
        self.buffer = buffer;
        result.or_else(|error| if error.kind() == io::ErrorKind::WouldBlock { Ok(()) } else { Err(error) })
    }

    /// What has happened to a path since it was last taken. It stays pending.
    pub(crate) fn peek(&mut self, path: &Path) -> io::Result<Touch> {
        self.drain()?;
        let mut touch = self.pending.get(path).copied().unwrap_or_default();
        touch.replaced |= self.replaced_parent(path).is_some();
        Ok(touch)
    }

    /// A directory above a path, of which a replacement is pending.
    pub(crate) fn replaced_parent<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        path.ancestors().skip(1).find(|parent| self.pending.get(*parent).is_some_and(|touch| touch.replaced))
    }

    fn note_name(&mut self, path: &Path, Event { mask, cookie, .. }: &Event<&OsStr>) {
        if mask.contains(EventMask::ISDIR) && mask.intersects(EventMask::CREATE | EventMask::MOVED_TO) {
            self.new_directories.push(path.to_owned());
        }
        if mask.contains(EventMask::MOVED_FROM) {
            self.renames.push(Rename { from: Some(path.to_owned()), to: None, cookie: *cookie });
        } else if mask.contains(EventMask::MOVED_TO) {
            // Another rename can come between the two events. Each then counts as one with an unknown name.
            let from = self.renames.pop_if(|last| last.cookie == *cookie).and_then(|last| last.from);
            self.renames.push(Rename { from, to: Some(path.to_owned()), cookie: *cookie });
        }
    }

    fn note(&mut self, event: &Event<&OsStr>) {
        self.events += 1;
        let is = |mask: EventMask| event.mask.intersects(mask);
        let watch = event.wd.get_watch_descriptor_id();
        let is_root = self.directories.get(&watch).is_some_and(|path| path.as_os_str().is_empty());
        let waiting = self
            .pending
            .len()
            .max(self.renames.len())
            .max(self.new_directories.len())
            .max(self.unclosed.len());
        if is(EventMask::Q_OVERFLOW)
            || waiting as u64 > MAX_PENDING
            || (is_root && is(EventMask::MOVE_SELF | EventMask::DELETE_SELF))
        {
            self.pending = [(PathBuf::new(), Touch::UNKNOWN)].into();
            self.renames = vec![Rename { from: None, to: Some(PathBuf::new()), cookie: 0 }];
            self.new_directories.clear();
            self.unclosed.clear();
        }
        if is(EventMask::IGNORED) {
            self.directories.remove(&watch);
        }
        let Some((directory, name)) = self.directories.get(&watch).zip(event.name) else { return };
        let path = directory.join(name);
        // A pattern such as `*-wal` must not hide the commits of a database.
        if let Some(database) = database_of(&path).filter(|database| self.scope.includes(database)) {
            let is_index = path.as_os_str().as_bytes().ends_with(INDEX.as_bytes());
            self.pending.entry(database.to_owned()).or_default().index_reset |=
                is_index && !is(EventMask::CLOSE_WRITE);
        }
        if !self.scope.includes(&path) {
            return;
        }
        self.note_name(&path, event);
        let replaced =
            is(EventMask::CREATE | EventMask::DELETE | EventMask::MOVED_FROM | EventMask::MOVED_TO);
        if replaced || is(EventMask::CLOSE_WRITE) {
            self.unclosed.remove(&path);
        } else if is(EventMask::MODIFY) && !is(EventMask::ISDIR) && !self.unclosed.contains_key(&path) {
            self.unclosed.insert(path.clone(), Instant::now());
        }
        *self.pending.entry(path).or_default() |= Touch {
            written: is(EventMask::MODIFY),
            closed: is(EventMask::CLOSE_WRITE | EventMask::MOVED_TO),
            described: is(EventMask::CREATE | EventMask::ATTRIB),
            replaced,
            index_reset: false,
        };
    }
}

//! Takes a cut: the directory as it is at one moment.
//!
//! The program's writes are held, but its changes of names are not, and neither is anything that a process outside the filter does. So a
//! cut reads in *rounds*: it takes the events, reads what they name, and repeats that until a round finds no event. All that was read is
//! then as it was at that moment.

mod examine;
mod rewrites;
mod stop;

use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use outrigger_files::{
    Changes, Cut, Doubt, Head, InodeChanges, Keys, LimitError, MAX_COUNT, NameChanges, Names, ROOT, Table,
    Transaction, Tree,
};
use outrigger_settings::files::{Ignore, MAX_BYTES};

use self::rewrites::Rewrites;
use self::stop::Stopped;
use crate::error::CaptureError;
use crate::monitor::{Monitor, Waiter};
use crate::namespace::Namespace;
use crate::scope::Scope;
use crate::spool::{FileSpool, Reread};

/// After this many rounds and this time, the program's processes are stopped for the rest of the attempt.
const STOP_AFTER: (u32, Duration) = (4, Duration::from_millis(10));
/// After this many further rounds and this time, the attempt fails, so that the program can go on.
const GIVE_UP_AFTER: (u32, Duration) = (4, Duration::from_millis(100));
/// A further round reads only what has changed during the previous one.
const ROUGH_ROUNDS: u32 = 100;
/// How long a cut waits for files that are being rewritten.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// File times come from a coarser clock than the system's.
const CLOCK_MARGIN_SECONDS: i64 = 2;
/// Comparing a mapped file of this size delays every response by milliseconds.
const SLOW_MAPPING_BYTES: u64 = 4 << 20;

/// Follows a directory.
pub struct Capture {
    /// What is stored, and what [`Self::take`] has staged.
    pub tree: Tree,
    /// The staged bytes.
    spool: FileSpool,
    pub(crate) monitor: Arc<Monitor>,
    namespace: Namespace,
    /// What must be read in the next round.
    doubts: Table<u64, Doubt>,
    /// Those among them that may have been linked into place.
    linked_in: Table<u64, ()>,
    /// The stored files that the program has mapped.
    mapped: Vec<u64>,
    rewrites: Rewrites,
    /// The output that waits for the staged changes.
    waiters: Vec<Waiter>,
    /// When all events were last known, in seconds since 1970.
    settled_at: i64,
    /// The files that the audit has yet to compare, and how far it is in the first.
    unaudited: Range<u64>,
    audited_bytes: u64,
    unreported: Vec<PathBuf>,
    buffer: Vec<u8>,
}

/// What a person should know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Databases that the program writes outside the directory.
    pub outside: Vec<PathBuf>,
    /// Files that the audit has found changed without an event.
    pub unreported: Vec<PathBuf>,
    /// Large files that are compared before each response, because the program has mapped them.
    pub mapped: Vec<PathBuf>,
    /// A process whose descriptors cannot be examined.
    pub opaque: Option<u32>,
}

impl Capture {
    /// Reads a directory that is to be imported, without writing to it. Storing it reads the files again.
    ///
    /// # Errors
    /// If it cannot be read, keeps changing, or exceeds a limit.
    pub fn of_source(root: &Path, ignore: Ignore) -> Result<Self, CaptureError> {
        let scope = Scope::new(root, ignore).map_err(CaptureError::io(root))?;
        let namespace = Namespace::new(Monitor::new(scope, Box::new(|| {}))?, Names::default());
        let mut capture = Self::of(Tree::after(Head::default()), namespace);
        capture.spool.directory = None;
        capture.take(u64::MAX, false).map(|()| capture)
    }

    /// Prepares to compare all of a directory with a tree, without writing to it. What differs is kept in `scratch` until it is stored.
    ///
    /// # Errors
    /// If it cannot be watched.
    pub fn of_copy(root: &Path, ignore: Ignore, tree: Tree, scratch: &Path) -> Result<Self, CaptureError> {
        let scope = Scope::new(root, ignore).map_err(CaptureError::io(root))?;
        let names =
            Names::of(tree.entries()).map_err(|problem| CaptureError::io(root)(io::Error::other(problem)))?;
        let mut capture = Self::of(tree, Namespace::new(Monitor::new(scope, Box::new(|| {}))?, names));
        capture.spool.directory = Some(scratch.to_owned());
        capture.doubt_all();
        Ok(capture)
    }

    /// Follows a directory that has this tree. Only what changes or is doubted from now on is read.
    #[must_use]
    pub fn of(tree: Tree, namespace: Namespace) -> Self {
        Self {
            tree,
            spool: FileSpool::new(namespace.monitor.scope.root.clone()),
            monitor: Arc::clone(&namespace.monitor),
            namespace,
            doubts: Table::default(),
            linked_in: Table::default(),
            mapped: Vec::new(),
            rewrites: Rewrites::default(),
            waiters: Vec::new(),
            settled_at: unix_time(),
            unaudited: 0..0,
            audited_bytes: 0,
            unreported: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Ends the run, and returns its state with the watches moved to the next monitor, if the program is gone and all its changes are stored.
    pub fn retire(&mut self, next: Arc<Monitor>) -> Option<(Tree, Namespace)> {
        if !self.monitor.pass_watches(&next) {
            return None;
        }
        let empty = Namespace::new(Arc::clone(&self.monitor), Names::default());
        let mut namespace = std::mem::replace(&mut self.namespace, empty);
        namespace.monitor = next;
        Some((std::mem::take(&mut self.tree), namespace))
    }

    /// The next transaction of a cut. See [`Cut::next`].
    ///
    /// # Errors
    /// If the staged bytes cannot be read.
    pub fn next_transaction(
        &mut self,
        cut: &mut Cut,
        keys: &Keys,
    ) -> Result<Option<Transaction>, CaptureError> {
        let (root, names) = (&self.monitor.scope.root, &self.namespace.names);
        if self.spool.directory.is_some() {
            return cut.next(&mut self.tree, keys, &self.spool).map_err(CaptureError::io(root));
        }
        let source = Reread { root, names, current: (ROOT, None).into() };
        cut.next(&mut self.tree, keys, &source).map_err(|error| {
            let path = names.path(source.current.borrow().0).unwrap_or_default();
            if error.kind() == io::ErrorKind::InvalidData {
                CaptureError::Changing(path)
            } else {
                CaptureError::io(&path)(error)
            }
        })
    }

    /// Where another volume is mounted within the directory, unless a pattern ignores it. Its files are not captured.
    #[must_use]
    pub fn omitted_volume(&self) -> Option<&Path> {
        self.monitor.scope.unignored_mount_point()
    }

    /// The paths of the latest entries, in order. A directory precedes what it contains.
    pub fn paths(&self) -> impl Iterator<Item = PathBuf> {
        self.namespace.names.walk().map(|(path, _)| path)
    }

    /// The tree, and where its entries are.
    pub const fn tree_and_names(&mut self) -> (&mut Tree, &Names) {
        (&mut self.tree, &self.namespace.names)
    }

    /// Stages all changes up to one moment. With `audits`, it also compares the next part of the files that the audit has left.
    ///
    /// # Errors
    /// If no such moment was found, or the files exceed a limit. What was staged stays, and must not be stored before a later success.
    pub fn take(&mut self, quota: u64, audits: bool) -> Result<(), CaptureError> {
        let result = self.take_between_rewrites(quota, audits);
        self.end_take(result)
    }

    /// Stages each file as it is when it is read. The result can be loaded, but is of no single moment, so no program may run on it.
    ///
    /// # Errors
    /// If names keep changing so that they form no tree, or the files exceed a limit.
    pub fn take_roughly(&mut self) -> Result<(), CaptureError> {
        for _ in 0..ROUGH_ROUNDS {
            let result = self.round().map(drop);
            self.end_take(result)?;
            if Names::of(self.tree.entries()).is_ok() {
                return Ok(());
            }
        }
        Err(CaptureError::Changing(self.namespace.last_change.take().unwrap_or_default()))
    }

    fn end_take(&mut self, result: Result<(), CaptureError>) -> Result<(), CaptureError> {
        self.monitor.release();
        self.namespace.drop_detached(&mut self.tree);
        self.doubts
            .retain(|file, _| self.namespace.node(*file).is_some() || self.tree.entries().contains_key(file));
        result?;
        self.linked_in = Table::default();
        self.rewrites.end_cut(&self.tree);
        self.check_bytes(MAX_BYTES)?;
        let count = self.tree.entries().len() as u64;
        if count > MAX_COUNT { Err(LimitError::Count(count).into()) } else { Ok(()) }
    }

    /// The staged changes are stored. Lets the output go that has waited for them.
    pub fn stored(&mut self) {
        self.spool.clear();
        if let Some(root) = self.namespace.node(ROOT).filter(|_| self.mapped.is_empty()) {
            self.monitor.settle(root.inode);
        }
        self.release_output();
    }

    /// Lets the output go that waits for the staged changes.
    pub fn release_output(&mut self) {
        for waiter in self.waiters.drain(..) {
            waiter(true);
        }
    }

    /// Makes the next cut store all files again, as a new generation.
    pub fn restart(&mut self) {
        self.tree.restart();
        self.spool.clear();
        self.doubt_all();
    }

    /// Makes the next cuts compare every file, a little at a time.
    pub fn begin_audit(&mut self) {
        self.unaudited = self.tree.numbers();
        self.audited_bytes = 0;
        self.unreported.clear();
    }

    /// Whether the audit has files left.
    #[must_use]
    pub fn is_auditing(&self) -> bool {
        !self.unaudited.is_empty()
    }

    /// At most `count` paths of each kind.
    #[must_use]
    pub fn findings(&self, count: usize) -> Findings {
        let is_slow =
            |file: &&u64| self.tree.entries().get(file).is_some_and(|entry| entry.size >= SLOW_MAPPING_BYTES);
        let mapped = self.mapped.iter().filter(is_slow).filter_map(|file| self.namespace.names.path(*file));
        let state = self.monitor.lock();
        Findings {
            outside: state.written.databases.iter().take(count).cloned().collect(),
            unreported: self.unreported.iter().take(count).cloned().collect(),
            mapped: mapped.take(count).collect(),
            opaque: state.opaque,
        }
    }

    fn take_between_rewrites(&mut self, quota: u64, audits: bool) -> Result<(), CaptureError> {
        let deadline = Instant::now() + REWRITE_TIMEOUT;
        loop {
            self.monitor.hold();
            self.settle(quota, audits)?;
            let unfinished = self.rewrites.unfinished();
            let names: Vec<_> = unfinished.flat_map(|file| self.namespace.watched_names(file)).collect();
            if names.is_empty() || Instant::now() >= deadline {
                return Ok(());
            }
            self.monitor.await_close(names, deadline);
        }
    }

    fn settle(&mut self, quota: u64, audits: bool) -> Result<(), CaptureError> {
        let mut has_changed = self.round()?;
        // Folding and auditing read files too, so another round must follow.
        has_changed |= self.fold(quota)?;
        let mut audited = if audits { self.audit()? } else { Vec::new() };
        has_changed |= !audited.is_empty();
        let (mut rounds, mut since, mut stopped) = (0, Instant::now(), None);
        while has_changed {
            let (most_rounds, longest) = if stopped.is_some() { GIVE_UP_AFTER } else { STOP_AFTER };
            if rounds >= most_rounds && since.elapsed() >= longest {
                if stopped.is_some() {
                    return Err(CaptureError::Changing(
                        self.namespace.last_change.take().unwrap_or_default(),
                    ));
                }
                let program = self.monitor.lock().program.clone();
                (rounds, since, stopped) = (0, Instant::now(), Some(Stopped::new(program)));
            }
            rounds += 1;
            has_changed = self.round()?;
            // The difference may have had an event after all.
            audited.retain(|_| !has_changed);
        }
        self.unreported.append(&mut audited);
        Ok(())
    }

    /// Returns whether anything has changed since the previous round.
    fn round(&mut self) -> Result<bool, CaptureError> {
        let began = unix_time();
        let (Changes { names, inodes, has_overflowed, .. }, mut waiters) = self.monitor.take();
        self.waiters.append(&mut waiters);
        self.namespace.last_change = None;
        if has_overflowed {
            self.namespace.note_overflow(self.settled_at - CLOCK_MARGIN_SECONDS);
        }
        self.settled_at = began;
        for ((watch, name), changes) in names {
            self.namespace.note(watch, name, changes);
        }
        let resolved = self.namespace.resolve(&mut self.tree);
        let mut touched = std::mem::take(&mut self.namespace.touched);
        for (inode, changes) in inodes {
            if let Some(file) = self.namespace.file_of(inode) {
                self.note(file, touched.remove(&file).unwrap_or_default(), changes);
            }
        }
        for (file, names) in touched.rows() {
            self.note(file, names, InodeChanges::default());
        }
        resolved?;
        let mut has_changed = self.namespace.last_change.is_some() || self.namespace.has_pending();
        has_changed |= self.examine_doubts()?;
        Ok(self.compare_mapped()? || has_changed)
    }

    fn note(&mut self, file: u64, names: NameChanges, changes: InodeChanges) {
        self.rewrites.note(file, names, &changes, &self.tree);
        if names.may_be_link {
            self.linked_in.insert(file, ());
        }
        let doubt = changes.doubt(names);
        if let Some(node) = self.namespace.node(file).filter(|_| doubt == Doubt::All) {
            // What the program's calls go by may be out of date.
            let mut state = self.monitor.lock();
            state.watcher.recount(node.inode);
            state.written.forget(node.inode);
        }
        self.doubts.update(file, |it| it.merge(doubt));
    }

    /// A write through a mapping causes no event, and cannot be held. So a round counts as a change unless it finds no difference.
    fn compare_mapped(&mut self) -> Result<bool, CaptureError> {
        let inodes: HashSet<_> = self.monitor.mapped();
        self.mapped = inodes.into_iter().filter_map(|inode| self.namespace.file_of(inode)).collect();
        let mut has_changed = false;
        for file in self.mapped.clone() {
            has_changed |= self.examine(file, Doubt::All)?;
        }
        Ok(has_changed)
    }

    /// Makes the next cut compare every stored file in full.
    pub fn doubt_all(&mut self) {
        self.doubts = self.tree.entries().keys().map(|file| (file, Doubt::All)).collect();
    }

    fn check_bytes(&self, limit: u64) -> Result<(), LimitError> {
        let bytes = self.tree.data_bytes();
        if bytes <= limit {
            return Ok(());
        }
        let largest = self.tree.entries().values().max_by_key(|entry| entry.size);
        let largest = largest.and_then(|entry| self.namespace.names.path(entry.file)).unwrap_or_default();
        Err(LimitError::Bytes { bytes, largest })
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        self.monitor.end();
        for waiter in self.waiters.drain(..) {
            waiter(false);
        }
    }
}

impl std::fmt::Debug for Capture {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Capture").field("monitor", &self.monitor).finish_non_exhaustive()
    }
}

fn unix_time() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed()
}

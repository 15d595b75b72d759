//! Takes a cut: the directory as it is at one moment.
//!
//! The program's writes are held, but its changes of names are not, and neither is anything that a process outside the filter does. So a
//! cut reads in *rounds*: it takes the events, reads what they name, and repeats that until a round finds no event. All that was read is
//! then as it was at that moment.

mod examine;
mod moment;
mod rewrites;
mod status;
mod suspects;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use outrigger_files::{
    Changes, Cut, Doubt, Head, InodeChanges, Keys, LimitError, MAX_COUNT, NameChanges, Names, ROOT, Table,
    Taken, Transaction, Tree,
};
use outrigger_settings::files::{Cause, Ignore, MAX_BYTES};

use self::rewrites::Rewrites;
use self::status::Baseline;
use self::suspects::Suspects;
use crate::error::CaptureError;
use crate::meter::Meter;
use crate::monitor::{Held, Monitor};
use crate::namespace::Namespace;
use crate::scope::Scope;
use crate::spool::{FileSpool, Reread};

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
    /// Those whose extended attributes must be read.
    described: Table<u64, ()>,
    baseline: Baseline,
    suspects: Suspects,
    rewrites: Rewrites,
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
        let namespace =
            Namespace::new(Monitor::new(scope, Meter::default(), Box::new(|| {}))?, Names::default());
        let mut capture = Self::of(Tree::after(Head::default()), namespace);
        (capture.spool.directory, capture.baseline) = (None, Baseline::Imported);
        capture.take(u64::MAX, false).map(|_| capture)
    }

    /// Prepares to compare all of a directory with a tree, without writing to it. What differs is kept in `scratch` until it is stored.
    ///
    /// # Errors
    /// If it cannot be watched.
    pub fn of_copy(root: &Path, ignore: Ignore, tree: Tree, scratch: &Path) -> Result<Self, CaptureError> {
        let scope = Scope::new(root, ignore).map_err(CaptureError::io(root))?;
        let names =
            Names::of(tree.entries()).map_err(|problem| CaptureError::io(root)(io::Error::other(problem)))?;
        let mut capture =
            Self::of(tree, Namespace::new(Monitor::new(scope, Meter::default(), Box::new(|| {}))?, names));
        (capture.spool.directory, capture.baseline) = (Some(scratch.to_owned()), Baseline::Imported);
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
            baseline: Baseline::before_run(&namespace.monitor.scope.root),
            namespace,
            described: Table::default(),
            doubts: Table::default(),
            linked_in: Table::default(),
            suspects: Suspects::default(),
            rewrites: Rewrites::default(),
            settled_at: unix_time(),
            unaudited: 0..0,
            audited_bytes: 0,
            unreported: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Prepares for a program without the filter, which can map any file unseen.
    ///
    /// # Errors
    /// If a directory cannot be watched.
    pub fn begin_blind(&mut self) -> Result<(), CaptureError> {
        self.monitor.lock().watcher.set_blind(true);
        self.namespace.watch_again()
    }

    /// Ends the run, and returns its state with the watches moved to the next monitor, if the program is gone and all its changes are stored.
    pub fn retire(&mut self, next: Arc<Monitor>) -> Option<(Tree, Namespace)> {
        let was_blind = self.monitor.lock().watcher.is_blind();
        if !self.monitor.pass_watches(&next) {
            return None;
        }
        let empty = Namespace::new(Arc::clone(&self.monitor), Names::default());
        let mut namespace = std::mem::replace(&mut self.namespace, empty);
        namespace.monitor = next;
        if was_blind {
            namespace.monitor.lock().watcher.set_blind(false);
            namespace.watch_again().ok()?;
        }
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
    pub fn take(&mut self, quota: u64, audits: bool) -> Result<Taken, CaptureError> {
        if self.monitor.lock().watcher.is_crowded() {
            self.shed_watches(false);
        }
        let mut result = self.take_between_rewrites(quota, audits);
        // The watches that only save time make way for one that is needed.
        if matches!(result, Err(CaptureError::Watch { .. })) && self.shed_watches(true) {
            result = self.take_between_rewrites(quota, audits);
        }
        self.end_take(result)?;
        Ok(self.monitor.seal(self.namespace.node(ROOT).map(|root| root.inode), self.suspects.outlook()))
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
        self.namespace.drop_detached(&mut self.tree);
        self.doubts
            .retain(|file, _| self.namespace.node(*file).is_some() || self.tree.entries().contains_key(file));
        self.described.retain(|file, ()| self.tree.entries().contains_key(file));
        result?;
        self.linked_in = Table::default();
        self.rewrites.end_cut(&self.tree);
        self.check_bytes(MAX_BYTES)?;
        let count = self.tree.entries().len() as u64;
        if count > MAX_COUNT { Err(LimitError::Count(count).into()) } else { Ok(()) }
    }

    /// The staged changes are stored. Lets the output go that has waited for them.
    pub fn stored(&mut self, taken: Taken) {
        assert!(!self.tree.has_changes(), "output is released only after its cut is committed");
        self.spool.clear();
        self.monitor.commit(taken);
    }

    /// The planted bug that releases output before its cut is stored. Otherwise it returns the cut.
    pub fn release_if_planted(&mut self, taken: Taken) -> Taken {
        if !outrigger_seccomp::is_planted("early-release") {
            return taken;
        }
        self.monitor.commit(taken);
        self.monitor.seal(self.namespace.node(ROOT).map(|root| root.inode), self.suspects.outlook())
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
        let mapped =
            self.suspects.mapped.iter().filter(is_slow).filter_map(|file| self.namespace.names.path(*file));
        let mut state = self.monitor.lock();
        // It has been so only for a moment, as between a change of its user and `exec`.
        state.unseen.opaque.take_if(|thread| thread.is_examinable());
        Findings {
            outside: state.written.databases.iter().take(count).cloned().collect(),
            unreported: self.unreported.iter().take(count).cloned().collect(),
            mapped: mapped.take(count).collect(),
            opaque: state.unseen.opaque.map(|thread| thread.0),
        }
    }

    fn take_between_rewrites(&mut self, quota: u64, audits: bool) -> Result<(), CaptureError> {
        let deadline = Instant::now() + REWRITE_TIMEOUT;
        let held = Held::new(&self.monitor);
        loop {
            self.settle(quota, audits)?;
            let unfinished = self.rewrites.unfinished();
            let names: Vec<_> = unfinished.flat_map(|file| self.namespace.watched_names(file)).collect();
            if names.is_empty() || Instant::now() >= deadline {
                return Ok(());
            }
            held.await_close(names, deadline);
        }
    }

    /// Returns whether anything has changed since the previous round.
    fn round(&mut self) -> Result<bool, CaptureError> {
        let began = unix_time();
        let Changes { names, inodes, opened, has_overflowed, is_incomplete, doubts_closed, .. } =
            self.monitor.take();
        self.namespace.last_change = None;
        // A store to a mapping need not set the file's time, so after a lost close no time tells which files are unchanged.
        if has_overflowed && doubts_closed {
            self.namespace.note_overflow(i64::MIN);
        } else if has_overflowed || is_incomplete {
            self.namespace.note_overflow(self.settled_at - CLOCK_MARGIN_SECONDS);
        }
        self.settled_at = began;
        for ((watch, name), changes) in names {
            let was_closed = changes.was_closed && doubts_closed;
            self.namespace.note(watch, name, NameChanges { was_closed, ..changes });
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
        let opened = opened.into_iter().filter_map(|(watch, name)| self.namespace.file_named(watch, name));
        self.suspects.opened.extend(opened);
        resolved?;
        let mapped = Vec::from_iter(self.monitor.lock().unseen.mapped());
        self.suspects.mapped = mapped.into_iter().filter_map(|inode| self.namespace.file_of(inode)).collect();
        let mut has_changed = self.namespace.last_change.is_some() || self.namespace.has_pending();
        has_changed |= self.examine_doubts()?;
        Ok(self.compare_suspects()? || has_changed)
    }

    fn note(&mut self, file: u64, names: NameChanges, changes: InodeChanges) {
        self.rewrites.note(file, names, &changes, &self.tree);
        if names.may_be_link {
            self.linked_in.insert(file, ());
        }
        // The events of a former name are not passed on to a new one.
        if names.is_described || names.is_relinked || changes.is_described {
            self.described.insert(file, ());
        }
        let mut doubt = changes.doubt(names);
        if let Some(node) = self.namespace.node(file).filter(|_| matches!(doubt, Doubt::All(_))) {
            // What the program's calls go by may be out of date.
            let mut state = self.monitor.lock();
            state.watcher.recount(node.inode);
            state.written.forget(node.inode);
        }
        if names.was_closed {
            doubt.merge(Doubt::All(Cause::Open));
        } else if names.is_unknown && self.namespace.has_lost_events() {
            doubt.merge(Doubt::All(Cause::Unknown));
        }
        self.doubts.update(file, |it| it.merge(doubt));
    }

    /// Makes the next cut compare every stored file in full.
    pub fn doubt_all(&mut self) {
        self.doubts = self.tree.entries().keys().map(|file| (file, Doubt::All(Cause::Unknown))).collect();
        self.doubts.insert(ROOT, Doubt::Entry);
        self.described = self.tree.entries().keys().map(|file| (file, ())).collect();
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

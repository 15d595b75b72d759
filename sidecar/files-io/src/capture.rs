//! Stages every change of a directory that preceded a point in time.
//!
//! One round is [`Capture::begin`], [`Capture::advance`] until it succeeds, [`Capture::cut`], and [`Capture::settle`] once the cut is
//! stored. The paths of a round are fixed at its beginning, so it ends however busy the program is.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_files::wal::{DatabaseHeader, Position};
use outrigger_files::{Cut, Draft, Extent, Kind, LimitError, Tree};
use outrigger_settings::files::Ignore;

use crate::database::Database;
use crate::error::CaptureError;
use crate::locks::{Holder, SHARED};
use crate::plain::{self, Reading};
use crate::scope::{INDEX, JOURNAL, Scope, WAL, database_of, sibling};
use crate::stage::{self, Stage};
use crate::watch::{Quiet, Rename, Touch, Watcher};

/// What the user should know about the files.
#[derive(Debug, Default)]
pub struct Findings {
    /// Files with changes that are not stored, because they have not been closed for long.
    pub unclosed: Vec<PathBuf>,
    /// Files in which an audit has found a change without an event.
    pub unreported: Vec<PathBuf>,
    /// Databases that were read in full many times since the last audit, because they have a rollback journal.
    pub journaled: Vec<PathBuf>,
    /// The same, because their WAL was gone before it was read.
    pub reopened: Vec<PathBuf>,
}

/// Follows a directory.
#[derive(Debug)]
pub struct Capture {
    watcher: Watcher,
    stage: Stage,
    databases: BTreeMap<PathBuf, Database>,
    /// The databases to examine in the next round even without an event.
    unsettled: BTreeSet<PathBuf>,
    /// What is left of this round.
    work: BTreeMap<PathBuf, Touch>,
    examined: BTreeSet<PathBuf>,
    /// The names of each inode that has several. They are looked up at most once in a round.
    linked: Option<HashMap<u64, Vec<PathBuf>>>,
    /// The failed attempts on the first path of `work`, and the time of the first.
    attempts: u32,
    waiting_since: Option<Instant>,
    /// The files were just written from the tree, so they need not be read.
    is_restored: bool,
    unaudited: Vec<PathBuf>,
    unreported: BTreeSet<PathBuf>,
}

impl Capture {
    pub(crate) fn new(scope: Scope, stage: Stage, is_restored: bool) -> Result<Self, CaptureError> {
        let path = scope.root.clone();
        Ok(Self {
            watcher: Watcher::new(scope).map_err(|source| CaptureError::Watch { path, source })?,
            stage,
            databases: BTreeMap::new(),
            unsettled: BTreeSet::new(),
            work: BTreeMap::new(),
            examined: BTreeSet::new(),
            linked: None,
            attempts: 0,
            waiting_since: None,
            is_restored,
            unaudited: Vec::new(),
            unreported: BTreeSet::new(),
        })
    }

    /// Compares a directory that no program uses with a state. Nothing is written to it.
    ///
    /// # Errors
    /// If it does not exist or cannot be watched.
    pub fn of_source(
        root: &Path,
        ignore: Ignore,
        tree: Tree,
        scratch: PathBuf,
    ) -> Result<Self, CaptureError> {
        Self::new(Scope::new(root, ignore).map_err(CaptureError::io(root))?, Stage::new(tree, scratch), false)
    }

    /// The check for the fast path.
    #[must_use]
    pub fn quiet(&self) -> Arc<Quiet> {
        Arc::clone(&self.watcher.quiet)
    }

    /// The state, with the staged changes.
    #[must_use]
    pub const fn tree(&self) -> &Tree {
        &self.stage.tree
    }

    /// Begins a round, which covers all changes before this call.
    ///
    /// # Errors
    /// If the events cannot be read.
    pub fn begin(&mut self) -> Result<(), CaptureError> {
        self.watcher.set_settled(false);
        self.watcher.drain().map_err(CaptureError::io(&self.watcher.scope.root))?;
        self.linked = None;
        self.watcher.renames.clear();
        self.watcher.new_directories.clear();
        for (path, touch) in std::mem::take(&mut self.watcher.pending) {
            self.add_work(path, touch);
        }
        for path in std::mem::take(&mut self.unsettled) {
            self.add_work(path, Touch::default());
        }
        Ok(())
    }

    /// Stages the changes of the round.
    ///
    /// # Errors
    /// If a path cannot be read now. The next call continues there.
    pub fn advance(&mut self) -> Result<(), CaptureError> {
        while !self.work.is_empty() {
            while let Some((path, touch)) = self.work.pop_first() {
                self.attempt(path, touch)?;
            }
            self.follow_renames()?;
        }
        self.is_restored = false;
        Ok(())
    }

    /// Ends the round. Returns the transactions, unless nothing has changed.
    ///
    /// # Errors
    /// If the files exceed a limit. The changes are read again in the next round.
    pub fn cut(&mut self, quota: u64, time: i64) -> Result<Option<Cut>, LimitError> {
        if !self.stage.tree.has_changes() {
            return Ok(None);
        }
        if let Err(error) = self.stage.tree.check(quota) {
            self.stage.rewind(0);
            for path in self.stage.tree.discard() {
                self.add_work(path, Touch::UNKNOWN);
            }
            return Err(error);
        }
        Ok(Some(self.stage.tree.cut(time)))
    }

    /// The content of a block of the cut.
    ///
    /// # Errors
    /// If the temporary file cannot be read.
    pub fn read(&self, extent: Extent) -> Result<Vec<u8>, CaptureError> {
        self.stage.read(extent).map_err(CaptureError::io(&self.stage.scratch))
    }

    /// Takes note that the cut is stored.
    pub fn settle(&mut self) {
        self.stage.rewind(0);
        self.watcher.set_settled(self.watcher.pending.is_empty() && self.unsettled.is_empty());
    }

    /// Begins an audit, which looks for changes that cause no event, such as writes through a memory mapping or a hard link outside the directory.
    pub fn begin_audit(&mut self) {
        self.unreported.clear();
        self.unaudited = vec![PathBuf::new()];
    }

    /// Compares the audit's next path, between two rounds. Returns false if none is left. The next round stores what it finds.
    pub fn audit(&mut self) -> bool {
        let Some(path) = self.unaudited.pop() else { return false };
        if path.as_os_str().is_empty() || self.is_directory(&path) {
            self.unaudited.extend(self.list(&path).unwrap_or_default());
            return true;
        }
        let is_unclosed = self.watcher.unclosed.contains_key(&path) && !self.databases.contains_key(&path);
        if !is_unclosed && self.work.is_empty() {
            let was_quiet = self.watcher.quiet.is_quiet();
            let events = self.watcher.events;

            let is_read = self.attempt(path.clone(), Touch::UNKNOWN).is_ok() && self.watcher.drain().is_ok();
            self.databases.get_mut(&path).into_iter().for_each(|database| database.comparisons = 0);
            // A change during the comparison explains a difference.
            if was_quiet && is_read && self.watcher.events == events && self.stage.tree.has_new_content(&path)
            {
                self.unreported.insert(path);
            }
            let is_unchanged =
                self.work.is_empty() && !self.stage.tree.has_changes() && self.unsettled.is_empty();
            self.watcher.set_settled(was_quiet && is_unchanged && self.watcher.events == events);
        }
        true
    }

    /// Lists a few paths of each kind. A file counts as unclosed once it has been so for `unclosed_for`.
    #[must_use]
    pub fn findings(&self, unclosed_for: Duration, at_most: usize) -> Findings {
        let unclosed = self.watcher.unclosed.iter().filter(|(path, since)| {
            since.elapsed() >= unclosed_for
                && !self.databases.contains_key(*path)
                && !self.is_part_of_database(path)
        });
        // Creating a database takes a few comparisons.
        let slow = |uses_wal: bool| {
            let found =
                self.databases.iter().filter(|(_, it)| it.header.uses_wal == uses_wal && it.comparisons > 20);
            found.map(|(path, _)| path.clone()).take(at_most).collect()
        };
        Findings {
            unclosed: unclosed.map(|(path, _)| path.clone()).take(at_most).collect(),
            unreported: self.unreported.iter().take(at_most).cloned().collect(),
            journaled: slow(false),
            reopened: slow(true),
        }
    }

    /// A database that a program has locked, or a path that has changed since it was read.
    pub fn in_use(&mut self) -> Option<PathBuf> {
        self.watcher.drain().unwrap_or_default();
        let holder =
            |path: &Path| SHARED.holder(&stage::open(&self.watcher.scope.root.join(path)).ok()??).ok();
        let locked = self.databases.keys().find(|path| holder(path).is_some_and(|it| it != Holder::Nobody));
        locked.or(self.watcher.pending.keys().next()).cloned()
    }

    fn add_work(&mut self, path: PathBuf, touch: Touch) {
        *self.work.entry(path).or_default() |= touch;
    }

    fn attempt(&mut self, path: PathBuf, mut touch: Touch) -> Result<(), CaptureError> {
        let end = self.stage.end();
        // The readers take any event that is pending afterwards for a change during their reading.
        let drained = self.watcher.drain().map_err(CaptureError::io(&path));
        if let Some(parent) = self.watcher.replaced_parent(&path) {
            self.watcher.pending.remove(parent);
            self.add_work(parent.to_owned(), Touch::UNKNOWN);
            self.add_work(path, touch);
            return Ok(());
        }
        touch |= self.watcher.pending.remove(&path).unwrap_or_default();
        let result = drained.and_then(|()| self.examine(&path, touch));
        if result.is_ok() {
            self.attempts = 0;
            self.waiting_since = None;
            self.examined.insert(path);
        } else {
            self.stage.rewind(end);
            self.attempts += 1;
            self.waiting_since.get_or_insert_with(Instant::now);
            self.add_work(path, touch);
        }
        result
    }

    /// A path that was renamed just before it was examined would be in this cut under neither name, so the new name joins the round.
    fn follow_renames(&mut self) -> Result<(), CaptureError> {
        self.watcher.drain().map_err(CaptureError::io(&self.watcher.scope.root))?;
        let mut examined = std::mem::take(&mut self.examined);
        for Rename { from, to, .. } in std::mem::take(&mut self.watcher.renames) {
            let is_examined = |from: PathBuf| {
                from.ancestors().any(|path| examined.contains(path))
                    || examined.range(from.clone()..).next().is_some_and(|path| path.starts_with(&from))
            };
            if from.is_none_or(is_examined) {
                for path in
                    to.map_or_else(|| std::mem::take(&mut self.watcher.new_directories), |to| vec![to])
                {
                    // It may have been renamed again.
                    examined.insert(path.clone());
                    self.add_work(path, Touch::UNKNOWN);
                }
            }
        }
        Ok(())
    }

    fn examine(&mut self, path: &Path, touch: Touch) -> Result<(), CaptureError> {
        let Some(parent) = path.parent() else { return self.scan(path) };
        if self.is_part_of_database(path) {
            return Ok(());
        }
        if !parent.as_os_str().is_empty() && !self.is_directory(parent) {
            self.add_work(parent.to_owned(), Touch::UNKNOWN);
            return Ok(());
        }
        let full_path = self.watcher.scope.root.join(path);
        let found = exists(fs::symlink_metadata(&full_path)).map_err(CaptureError::io(path))?;
        match found.filter(|_| self.watcher.scope.includes(path)) {
            Some(metadata) if metadata.is_file() => return self.examine_file(path, touch),
            Some(metadata) if metadata.is_dir() => {
                let is_new = touch.replaced || !self.is_directory(path);
                self.stage_other(path, Kind::Directory, &metadata);
                return if is_new { self.scan(path) } else { Ok(()) };
            }
            Some(metadata) if metadata.is_symlink() => {
                let target =
                    fs::read_link(&full_path).map_err(|_| CaptureError::Changing(path.to_owned()))?;
                self.stage_other(path, Kind::Link(target.into()), &metadata);
            }
            // A socket, a FIFO or a device has no content.
            Some(_) | None => self.remove(path),
        }
        Ok(())
    }

    fn examine_file(&mut self, path: &Path, touch: Touch) -> Result<(), CaptureError> {
        let file = stage::open(&self.watcher.scope.root.join(path)).map_err(CaptureError::io(path))?;
        let file = file.ok_or_else(|| CaptureError::Changing(path.to_owned()))?;
        let header = stage::first_bytes(&file)
            .map_err(CaptureError::io(path))?
            .as_ref()
            .and_then(DatabaseHeader::parse);
        if self.is_restored && self.stage.tree.entry(path).is_some() {
            let restored = |header| Database { position: Some(Position::default()), ..Database::new(header) };
            self.databases.extend(header.map(|header| (path.to_owned(), restored(header))));
            return Ok(());
        }
        if self.is_directory(path) {
            self.remove(path);
        }
        let waited = self.waiting_since.map_or(Duration::ZERO, |since| since.elapsed());
        let mut reading = Reading {
            path,
            file: &file,
            touch,
            attempts: self.attempts,
            waited,
            stage: &mut self.stage,
            watcher: &mut self.watcher,
        };
        let Some(header) = header else {
            self.databases.get_mut(path).into_iter().for_each(|database| database.position = None);
            if let Some(draft) = plain::read(&mut reading)? {
                self.forget_database(path);
                self.stage.tree.stage(path, draft);
                self.add_other_names(path, &file);
            }
            return Ok(());
        };
        let is_new = !self.databases.contains_key(path);
        let database = self.databases.entry(path.to_owned()).or_insert(Database::new(header));
        let draft = database.read(&mut reading, header);
        self.unsettled.extend(database.is_unsettled.then(|| path.to_owned()));
        if is_new {
            self.remove_stored_siblings(path);
        }
        draft.map(|draft| draft.into_iter().for_each(|draft| self.stage.tree.stage(path, draft)))
    }

    /// A write through one hard link causes no event for the others.
    fn add_other_names(&mut self, path: &Path, file: &File) {
        let Some(metadata) =
            file.metadata().ok().filter(|it| it.nlink() > 1 && self.stage.tree.has_new_content(path))
        else {
            return;
        };
        let linked = self.linked.get_or_insert_with(|| {
            let mut linked = HashMap::<u64, Vec<PathBuf>>::new();
            for path in self.stage.tree.descendants(Path::new("")) {
                let found = fs::symlink_metadata(self.watcher.scope.root.join(&path)).ok();
                if let Some(found) = found.filter(|it| it.is_file() && it.nlink() > 1) {
                    linked.entry(found.ino()).or_default().push(path);
                }
            }
            linked
        });
        for other in linked.remove(&metadata.ino()).into_iter().flatten().filter(|other| other != path) {
            self.add_work(other, Touch::UNKNOWN);
        }
    }

    /// The watch comes first, so a file is either in the listing or causes an event.
    fn scan(&mut self, path: &Path) -> Result<(), CaptureError> {
        let listed = self.watcher.watch(path).and_then(|()| self.list(path)).map_err(|source| {
            if source.kind() == io::ErrorKind::StorageFull {
                CaptureError::Watch { path: path.to_owned(), source }
            } else if path.as_os_str().is_empty() {
                CaptureError::Io { path: self.watcher.scope.root.clone(), source }
            } else if is_missing(&source) {
                CaptureError::Changing(path.to_owned())
            } else {
                CaptureError::Io { path: path.to_owned(), source }
            }
        })?;
        let known =
            self.stage.tree.descendants(path).into_iter().filter(|known| known.parent() == Some(path));
        for child in listed.into_iter().chain(known) {
            self.add_work(child, Touch::UNKNOWN);
        }
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let children =
            fs::read_dir(self.watcher.scope.root.join(path))?.map(|child| Ok(path.join(child?.file_name())));
        children
            .filter(|child| child.as_ref().map_or(true, |child| self.watcher.scope.includes(child)))
            .collect()
    }

    fn stage_other(&mut self, path: &Path, kind: Kind, metadata: &Metadata) {
        if kind != Kind::Directory || !self.is_directory(path) {
            self.remove(path);
        }
        self.stage.tree.stage(path, Draft { entry: stage::entry(kind, metadata, 0), blocks: [].into() });
    }

    fn remove(&mut self, path: &Path) {
        self.stage.tree.remove(path);
        self.forget_database(path);
        let is_below = |other: &&PathBuf| other.starts_with(path);
        let from = path.to_owned()..;
        for below in
            Vec::from_iter(self.databases.range(from.clone()).map(|it| it.0).take_while(is_below).cloned())
        {
            self.databases.remove(&below);
        }
        // The entry of `path` itself may be about a newer file.
        let unclosed = self.watcher.unclosed.range(from).map(|it| it.0).take_while(is_below);
        for below in
            Vec::from_iter(unclosed.filter(|other| !self.watcher.pending.contains_key(*other)).cloned())
        {
            self.watcher.unclosed.remove(&below);
        }
    }

    /// Without its database, a `-wal` file is a file like any other.
    fn forget_database(&mut self, path: &Path) {
        if self.databases.remove(path).is_some() {
            for suffix in [WAL, INDEX, JOURNAL] {
                self.watcher.unclosed.remove(&sibling(path, suffix));
                self.add_work(sibling(path, suffix), Touch::UNKNOWN);
            }
        }
    }

    /// A stored database includes its WAL. An older WAL beside it would corrupt it.
    fn remove_stored_siblings(&mut self, database: &Path) {
        for path in [WAL, INDEX, JOURNAL].map(|suffix| sibling(database, suffix)) {
            if self.stage.tree.entry(&path).is_some_and(|entry| entry.kind == Kind::File) {
                self.stage.tree.remove(&path);
            }
        }
    }

    fn is_directory(&self, path: &Path) -> bool {
        self.stage.tree.entry(path).is_some_and(|entry| entry.kind == Kind::Directory)
    }

    fn is_part_of_database(&self, path: &Path) -> bool {
        let is_directory = || self.is_directory(path) || self.watcher.scope.root.join(path).is_dir();
        database_of(path).is_some_and(|database| self.databases.contains_key(database)) && !is_directory()
    }
}

fn exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if is_missing(&error) { Ok(None) } else { Err(error) })
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

//! Keeps the names of the stored files equal to those on disk, by looking up each name that had an event.
//!
//! Names keep changing meanwhile, because no such call is held. A directory that is not where it was is left for the next round, whose
//! events say where it went.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::mem::MaybeUninit;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use outrigger_files::{Inode, Kind, Name, NameChanges, Names, ROOT, Table, Tree, WatchId};
use rustix::fs::{OFlags, RawDir};
use serde::{Deserialize, Serialize};

use crate::contents::{as_owner_of, inode_of, is_gone, lookup, open};
use crate::error::CaptureError;
use crate::monitor::Monitor;
use crate::sqlite;
use crate::watcher::own_path;

const RELINKED: NameChanges = NameChanges { is_unknown: false, may_be_link: false, ..NameChanges::FOUND };

/// What a numbered file is on disk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Node {
    /// Its type.
    pub kind: Kind,
    /// Its inode.
    pub inode: Inode,
    /// Only a directory has one.
    watch: Option<WatchId>,
}

/// What is left to do in a directory.
#[derive(Debug, Default)]
struct Pending {
    names: Table<Vec<u8>, NameChanges>,
    /// All its names must be looked up, as if each had these events.
    listing: Option<NameChanges>,
}

/// The directory in which names are being looked up.
struct Parent<'a> {
    file: u64,
    path: &'a Path,
    handle: &'a File,
    is_listed: bool,
}

/// The stored files' names, inodes and watches in one directory.
#[derive(Debug)]
pub struct Namespace {
    /// It has the watches.
    pub monitor: Arc<Monitor>,
    /// Where each file is.
    pub names: Names,
    /// A stored file is missing here until it has been found on disk.
    nodes: Table<u64, Node>,
    by_inode: Table<Inode, u64>,
    by_watch: HashMap<WatchId, u64>,
    /// By the directory's number, which mostly puts parents first.
    pending: BTreeMap<u64, Pending>,
    /// Files that have lost a name.
    unlinked: Table<u64, ()>,
    /// Events were lost, so a file whose status has changed since this second may have any contents.
    lost_since: Option<i64>,
    /// The events of each file's names, since the caller last took them.
    pub(crate) touched: Table<u64, NameChanges>,
    /// The last path that had a change which counts.
    pub(crate) last_change: Option<PathBuf>,
}

impl Namespace {
    /// `names` are the stored ones, which the directory is expected to have.
    pub fn new(monitor: Arc<Monitor>, names: Names) -> Self {
        Self {
            monitor,
            names,
            nodes: Table::default(),
            by_inode: Table::default(),
            by_watch: HashMap::new(),
            pending: BTreeMap::new(),
            unlinked: Table::default(),
            lost_since: None,
            touched: Table::default(),
            last_change: None,
        }
    }

    /// What a file is on disk, once it has been found there.
    pub fn node(&self, file: u64) -> Option<Node> {
        self.nodes.get(&file)
    }

    /// The number of the file with this inode.
    pub fn file_of(&self, inode: Inode) -> Option<u64> {
        self.by_inode.get(&inode)
    }

    /// The number of the directory with this watch.
    pub fn directory_of(&self, watch: WatchId) -> Option<u64> {
        self.by_watch.get(&watch).copied()
    }

    /// Takes note of a stored file that this process has put in place.
    pub fn adopt(&mut self, file: u64, kind: Kind, inode: Inode) {
        if self.node(file).is_none_or(|node| node.inode != inode) {
            self.forget(file);
            self.nodes.insert(file, Node { kind, inode, watch: None });
            self.by_inode.insert(inode, file);
        }
    }

    /// The same for a directory, which is watched from now on.
    pub fn adopt_directory(&mut self, file: u64, relative: &Path) -> Result<(), CaptureError> {
        let path = self.monitor.scope.root.join(relative);
        let opened = open(&path, OFlags::DIRECTORY).map_err(CaptureError::io(&path))?;
        let (handle, metadata) = opened.ok_or_else(|| CaptureError::Changing(path.clone()))?;
        let watch =
            self.monitor.lock().watcher.watch_directory(&handle).map_err(CaptureError::watch(&path))?;
        if self.node(file).is_none_or(|node| node.watch != Some(watch)) {
            self.forget(file);
            self.nodes
                .insert(file, Node { kind: Kind::Directory, inode: inode_of(&metadata), watch: Some(watch) });
            self.by_watch.insert(watch, file);
        }
        Ok(())
    }

    /// Makes the next round list every directory.
    pub fn doubt_all_names(&mut self) {
        self.list(ROOT, RELINKED);
    }

    /// Watches each directory anew, while no program runs. What has moved is left to the next round.
    pub(crate) fn watch_again(&mut self) -> Result<(), CaptureError> {
        for (watch, directory) in self.by_watch.clone() {
            let relative = self.names.path(directory).unwrap_or_default();
            let path = self.monitor.scope.root.join(relative);
            let opened = open(&path, OFlags::DIRECTORY).map_err(CaptureError::io(&path))?;
            let found = opened.map(|(handle, _)| self.monitor.lock().watcher.watch_directory(&handle));
            if found.transpose().map_err(CaptureError::watch(&path))? != Some(watch) {
                self.doubt_all_names();
            }
        }
        Ok(())
    }

    /// The regular file that has a name as inotify reports it.
    pub(crate) fn file_named(&self, watch: WatchId, name: Vec<u8>) -> Option<u64> {
        let file = self.names.get(&Name { parent: self.directory_of(watch)?, name })?;
        self.node(file).filter(|node| node.kind == Kind::File).map(|_| file)
    }

    /// Whether some files are compared because events were lost.
    pub(crate) const fn has_lost_events(&self) -> bool {
        self.lost_since.is_some()
    }

    /// A file's names as inotify reports them.
    pub(crate) fn watched_names(&self, file: u64) -> impl Iterator<Item = (WatchId, Vec<u8>)> {
        self.names
            .of_file(file)
            .into_iter()
            .filter_map(|name| Some((self.node(name.parent)?.watch?, name.name)))
    }

    /// Whether a directory that can be reached is left for the next round.
    pub(crate) fn has_pending(&self) -> bool {
        self.pending.keys().any(|directory| self.names.path(*directory).is_some())
    }

    /// Takes the events of one name.
    pub(crate) fn note(&mut self, watch: WatchId, name: Vec<u8>, changes: NameChanges) {
        let Some(directory) = self.by_watch.get(&watch).copied() else { return };
        if !name.is_empty() {
            self.pending.entry(directory).or_default().names.update(name, |it| it.merge(changes));
        } else if directory == ROOT && changes.is_relinked {
            self.forget(ROOT);
        } else if directory == ROOT {
            self.touched.update(ROOT, |it| it.merge(changes));
        }
    }

    /// Lists every directory again, because the events since this second are lost.
    pub(crate) fn note_overflow(&mut self, since: i64) {
        self.lost_since = Some(self.lost_since.map_or(since, |earlier| earlier.min(since)));
        self.doubt_all_names();
    }

    /// Makes the next round look up the names of a file that was not where they say.
    pub(crate) fn doubt_names(&mut self, file: u64) {
        for name in self.names.of_file(file) {
            let names = &mut self.pending.entry(name.parent).or_default().names;
            names.update(name.name, |it| it.merge(RELINKED));
        }
    }

    /// Looks up the names that had events.
    pub(crate) fn resolve(&mut self, tree: &mut Tree) -> Result<(), CaptureError> {
        self.follow_root()?;
        let mut deferred = BTreeMap::new();
        let mut result = Ok(());
        while let Some((directory, mut pending)) = self.pending.pop_first() {
            // The other directories go on after an error, because their events may remove its cause.
            let outcome = self.resolve_directory(directory, &mut pending, tree);
            if !matches!(outcome, Ok(true)) {
                deferred.entry(directory).or_insert_with(Vec::new).push(pending);
            }
            result = result.and(outcome.map(drop));
        }
        for (directory, all) in deferred {
            for Pending { names, listing } in all {
                let kept = self.pending.entry(directory).or_default();
                kept.listing = listing.or(kept.listing);
                for (name, mut changes) in names.rows() {
                    // Its writes cannot be counted in another round than their calls.
                    changes.is_unknown |= changes.modified > 0;
                    kept.names.update(name, |it| it.merge(changes));
                }
            }
            self.doubt_names(directory);
        }
        result
    }

    /// Removes the files that have no name any more, and all below them. Until then they may turn up again under another name.
    pub(crate) fn drop_detached(&mut self, tree: &mut Tree) {
        while let Some((file, ())) = self.unlinked.pop_first_in(..) {
            let names = self.names.of_file(file);
            if !names.is_empty() {
                // Its entry must not keep a name in a removed directory.
                if let Some(entry) = tree.entries().get(&file).filter(|entry| entry.names != names) {
                    tree.set_entry(outrigger_files::Entry { names, ..entry });
                }
                continue;
            }
            while let Some((name, child)) = { self.names.children(file).next() } {
                self.names.unlink(&name);
                self.unlinked.insert(child, ());
            }
            self.forget(file);
            self.pending.remove(&file);
            tree.remove(file);
        }
        if self.pending.is_empty() {
            self.lost_since = None;
        }
    }

    /// The root may have been replaced by another directory.
    fn follow_root(&mut self) -> Result<(), CaptureError> {
        let monitor = Arc::clone(&self.monitor);
        let root = &monitor.scope.root;
        let current = root.metadata().ok().as_ref().map(inode_of);
        if current.is_some() && current == self.node(ROOT).map(|node| node.inode) {
            return Ok(());
        }
        let handle = open(root, OFlags::DIRECTORY).map_err(CaptureError::io(root))?;
        monitor.scope.check_mount().map_err(CaptureError::io(root))?;
        let (handle, metadata) = handle.ok_or_else(|| CaptureError::Missing(root.clone()))?;
        let is_first = self.by_watch.is_empty() && self.nodes.is_empty();
        self.forget(ROOT);
        let watch = monitor.lock().watcher.watch_directory(&handle).map_err(CaptureError::watch(root))?;
        // A subdirectory that has become the root is read again as such.
        if let Some(former) = self.by_watch.insert(watch, ROOT) {
            self.nodes.remove(&former);
        }
        self.nodes
            .insert(ROOT, Node { kind: Kind::Directory, inode: inode_of(&metadata), watch: Some(watch) });
        self.list(ROOT, if is_first { RELINKED } else { NameChanges::FOUND });
        Ok(())
    }

    /// Returns false if something is left in `pending`.
    fn resolve_directory(
        &mut self,
        file: u64,
        pending: &mut Pending,
        tree: &mut Tree,
    ) -> Result<bool, CaptureError> {
        let Some(path) = self.names.path(file) else { return Ok(false) };
        let monitor = Arc::clone(&self.monitor);
        // Most events are writes to a known file, which need no lookup.
        pending.names.retain(|name, changes| {
            let known = self.names.get(&Name { parent: file, name: name.clone() });
            let Some((child, node)) =
                known.filter(|_| !changes.is_relinked).and_then(|child| Some((child, self.node(child)?)))
            else {
                return true;
            };
            // What passes through a FIFO changes nothing that is stored.
            if node.kind == Kind::Fifo && !changes.is_described {
                return false;
            }
            self.touched.update(child, |it| it.merge(*changes));
            self.last_change = Some(path.join(OsStr::from_bytes(name)));
            false
        });
        if pending.names.is_empty() && pending.listing.is_none() {
            return Ok(true);
        }
        let failed = CaptureError::io(&path);
        let opened = open(&monitor.scope.root.join(&path), OFlags::DIRECTORY).map_err(&failed)?;
        let is_expected = |(_, metadata): &(File, Metadata)| {
            Some(inode_of(metadata)) == self.node(file).map(|node| node.inode)
        };
        let Some((handle, _)) = opened.filter(is_expected) else { return Ok(false) };
        let parent = Parent { file, path: &path, handle: &handle, is_listed: pending.listing.is_some() };
        if let Some(changes) = pending.listing {
            // The run may have become blind since the directory got its watch.
            monitor.lock().watcher.watch_directory(&handle).map_err(CaptureError::watch(&path))?;
            let known = self.names.children(file).map(|(name, _)| Ok(name.name));
            let on_disk = own_path(&handle);
            let found = as_owner_of(&on_disk, || fs::read_dir(&on_disk)).map_err(&failed)?;
            for name in found.map(|entry| entry.map(|entry| entry.file_name().into_vec())).chain(known) {
                pending.names.update(name.map_err(&failed)?, |it| it.merge(changes));
            }
            pending.listing = None;
            self.touched.update(file, |it| it.is_described = true);
        }
        let mut result = Ok(());
        pending.names.retain(|name, changes| {
            self.look_up(&parent, name, *changes, tree).map_or_else(
                |error| {
                    result = Err(error);
                    true
                },
                |is_done| !is_done,
            )
        });
        await_name_changes(&handle);
        result.map(|()| pending.names.is_empty())
    }

    /// Returns false if the name must be looked up again.
    fn look_up(
        &mut self,
        parent: &Parent<'_>,
        name: &[u8],
        mut changes: NameChanges,
        tree: &mut Tree,
    ) -> Result<bool, CaptureError> {
        let path = parent.path.join(OsStr::from_bytes(name));
        let on_disk = own_path(parent.handle).join(OsStr::from_bytes(name));
        let name = Name { parent: parent.file, name: name.to_vec() };
        let metadata = match lookup().and_then(|()| as_owner_of(&on_disk, || on_disk.symlink_metadata())) {
            Err(error) if is_gone(&error) => None,
            found => Some(found.map_err(CaptureError::io(&path))?),
        };
        let kind = metadata.as_ref().and_then(kind_of);
        let is_excluded = self.monitor.scope.excludes(&path, kind == Some(Kind::Directory))
            || (kind == Some(Kind::File) && sqlite::is_index(&on_disk));
        let old = self.names.get(&name);
        if old.is_some() || !is_excluded {
            self.last_change = Some(path.clone());
            // The change of a name has set the directory's time.
            if changes.is_relinked && (old.is_some() || kind.is_some() || !self.is_wal(&name)) {
                self.touched.update(parent.file, |_| {});
            }
        }
        let is_device =
            |found: &Metadata| found.file_type().is_block_device() || found.file_type().is_char_device();
        if !is_excluded && metadata.as_ref().is_some_and(is_device) {
            return Err(CaptureError::Device(path));
        }
        let found = match metadata.zip(kind).filter(|_| !is_excluded) {
            None => None,
            Some((_, Kind::Directory)) => {
                let Some(file) = self.identify_directory(&on_disk, &path, old, tree)? else {
                    return Ok(false);
                };
                Some(file)
            }
            Some((metadata, kind)) => {
                changes.is_unknown |= self.lost_since.is_some_and(|since| metadata.ctime() >= since);
                Some(self.identify(Node { kind, inode: inode_of(&metadata), watch: None }, old, tree))
            }
        };
        if old != found && !self.relink(name, found, changes, tree) {
            return Ok(false);
        }
        let Some(file) = found else { return Ok(true) };
        self.touched.update(file, |it| it.merge(changes));
        // A pattern with a slash may mean other files below a directory that has moved.
        let has_moved = old != found && self.monitor.scope.ignore.depends_on_parents();
        if kind == Some(Kind::Directory) && (parent.is_listed || has_moved) {
            self.list(file, RELINKED);
        }
        Ok(true)
    }

    /// SQLite creates and removes a stored database's WAL and its index even to read. A read must not wait for the quorum because of that.
    fn is_wal(&self, Name { parent, name }: &Name) -> bool {
        let database = sqlite::database_of(Path::new(OsStr::from_bytes(name)));
        database.is_some_and(|it| {
            self.names.get(&Name { parent: *parent, name: it.as_os_str().as_bytes().to_vec() }).is_some()
        })
    }

    /// Returns false if the directory cannot have this name before other events are known.
    fn relink(&mut self, name: Name, found: Option<u64>, changes: NameChanges, tree: &Tree) -> bool {
        if let Some(old) = self.names.unlink(&name) {
            self.unlinked.insert(old, ());
            // The writes through this name may have gone to a file that is still stored under another.
            let has_links = tree.entries().get(&old).is_some_and(|entry| entry.names.len() > 1);
            self.touched.update(old, |it| {
                it.is_unknown |= has_links && changes.modified > 0;
                it.was_closed |= changes.was_closed;
                it.is_described |= changes.is_described;
            });
        }
        let Some(file) = found else { return true };
        // If the name is refused, the file must not be left behind.
        self.unlinked.insert(file, ());
        if self.node(file).is_some_and(|node| node.kind == Kind::Directory)
            && let Some(former) = self.names.of_file(file).first().cloned()
        {
            self.doubt_names(file);
            self.names.unlink(&former);
        }
        self.names.link(name, file)
    }

    fn identify_directory(
        &mut self,
        on_disk: &Path,
        path: &Path,
        old: Option<u64>,
        tree: &mut Tree,
    ) -> Result<Option<u64>, CaptureError> {
        let Some((handle, metadata)) = open(on_disk, OFlags::DIRECTORY).map_err(CaptureError::io(path))?
        else {
            return Ok(None);
        };
        let watch =
            self.monitor.lock().watcher.watch_directory(&handle).map_err(CaptureError::watch(path))?;
        if let Some(file) = self.by_watch.get(&watch) {
            return Ok(Some(*file));
        }
        let file = self.identify(
            Node { kind: Kind::Directory, inode: inode_of(&metadata), watch: Some(watch) },
            old,
            tree,
        );
        self.by_watch.insert(watch, file);
        self.list(file, if old == Some(file) { RELINKED } else { NameChanges::FOUND });
        Ok(Some(file))
    }

    /// The number of a file on disk: the one that it has, that of the stored file with its name, or a new one.
    fn identify(&mut self, node: Node, old: Option<u64>, tree: &mut Tree) -> u64 {
        let is_same = |file: &u64| self.node(*file).is_some_and(|known| known.kind == node.kind);
        if let Some(file) = self.file_of(node.inode).filter(is_same) {
            return file;
        }
        let is_unclaimed = |file: &u64| {
            !self.nodes.contains_key(file)
                && tree.entries().get(file).is_some_and(|entry| entry.kind() == node.kind)
        };
        let file = old.filter(is_unclaimed).unwrap_or_else(|| tree.new_file());
        self.nodes.insert(file, node);
        if node.watch.is_none() {
            self.by_inode.insert(node.inode, file);
        }
        file
    }

    fn list(&mut self, directory: u64, changes: NameChanges) {
        self.pending.entry(directory).or_default().listing.get_or_insert(changes).merge(changes);
    }

    /// Drops a file's inode and watch. Its names stay.
    pub fn forget(&mut self, file: u64) {
        let Some(node) = self.nodes.remove(&file) else { return };
        if self.file_of(node.inode) == Some(file) {
            self.by_inode.remove(&node.inode);
        }
        if let Some(watch) = node.watch {
            self.by_watch.remove(&watch);
            self.monitor.lock().watcher.unwatch_directory(watch);
        }
    }
}

/// The monitor may serve another namespace next.
impl Drop for Namespace {
    fn drop(&mut self) {
        let mut state = self.monitor.lock();
        self.by_watch.keys().for_each(|watch| state.watcher.unwatch_directory(*watch));
    }
}

/// A socket has none. Its name is of no use once its process has ended, so it is not stored.
pub(crate) fn kind_of(metadata: &Metadata) -> Option<Kind> {
    let kinds = [
        (metadata.is_file(), Kind::File),
        (metadata.is_dir(), Kind::Directory),
        (metadata.is_symlink(), Kind::Link),
        (metadata.file_type().is_fifo(), Kind::Fifo),
    ];
    kinds.into_iter().find_map(|(is_it, kind)| is_it.then_some(kind))
}

/// Waits for a change of names that is under way. Its effect may have been seen already, and its event is queued under the same lock that
/// listing the directory takes.
pub(crate) fn await_name_changes(directory: &File) {
    let mut buffer = [MaybeUninit::uninit(); 64];
    RawDir::new(directory, &mut buffer).next();
}

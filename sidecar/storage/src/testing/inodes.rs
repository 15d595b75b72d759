//! The directory tree, with current and durable names.
//!
//! A journaling file system makes names durable in the order in which they changed, at any time and without a sync. So a power
//! cut leaves a prefix of the changes: a segment may have its new name, and nothing of its header.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind::NotFound};
use std::path::Path;

use super::content::{Content, Fate};
use crate::fs::DirEntry;

/// An inode number; 0 is the root.
pub(super) type Number = usize;
type Entries = BTreeMap<String, Number>;

#[derive(Clone, Debug, Default)]
struct Dir {
    now: Entries,
    durable: Entries,
}

/// A name that was added or removed.
#[derive(Clone, Debug)]
pub(super) struct Change {
    dir: Number,
    name: String,
    to: Option<Number>,
}

impl Change {
    fn apply(&self, entries: &mut Entries) {
        match self.to {
            Some(to) => entries.insert(self.name.clone(), to),
            None => entries.remove(&self.name),
        };
    }
}

#[derive(Clone, Debug)]
pub(super) struct Inodes {
    dirs: BTreeMap<Number, Dir>,
    /// A deleted file stays here for its open handles, and for a power cut that brings its name back.
    files: BTreeMap<Number, Content>,
    last: Number,
    /// The operations on names that are not durable yet, in order. Each is atomic.
    pub(super) unsynced: Vec<Vec<Change>>,
}

impl Default for Inodes {
    fn default() -> Self {
        Self { dirs: [(0, Dir::default())].into(), files: BTreeMap::new(), last: 0, unsynced: Vec::new() }
    }
}

fn names(path: &Path) -> impl Iterator<Item = &str> {
    path.iter().filter_map(|name| name.to_str()).filter(|name| !["/", "."].contains(name))
}

impl Inodes {
    pub(super) fn find(&self, path: &Path) -> io::Result<Number> {
        Ok(names(path).try_fold(0, |at, name| self.dirs.get(&at)?.now.get(name).copied()).ok_or(NotFound)?)
    }

    pub(super) fn file(&mut self, at: Number) -> io::Result<&mut Content> {
        Ok(self.files.get_mut(&at).ok_or(NotFound)?)
    }

    /// Changes names in one operation, which is not durable yet.
    fn link(&mut self, links: &[(&Path, Option<Number>)]) -> io::Result<()> {
        let mut operation = Vec::new();
        for &(path, to) in links {
            let dir = self.find(path.parent().ok_or(NotFound)?)?;
            operation.push(Change { dir, name: names(path).last().ok_or(NotFound)?.to_owned(), to });
        }
        for change in &operation {
            change.apply(&mut self.dirs.get_mut(&change.dir).ok_or(NotFound)?.now);
        }
        self.unsynced.push(operation);
        Ok(())
    }

    fn add(&mut self, path: &Path) -> io::Result<Number> {
        self.link(&[(path, Some(self.last + 1))])?;
        self.last += 1;
        Ok(self.last)
    }

    pub(super) fn create(&mut self, path: &Path) -> io::Result<()> {
        if let Ok(at) = self.find(path) {
            return self.file(at).map(|file| file.resize(0));
        }
        let at = self.add(path)?;
        self.files.insert(at, Content::default());
        Ok(())
    }

    pub(super) fn create_dir(&mut self, dir: &Path) -> io::Result<()> {
        if self.find(dir).is_err() {
            self.create_dir(dir.parent().ok_or(NotFound)?)?;
            let at = self.add(dir)?;
            self.dirs.insert(at, Dir::default());
        }
        Ok(())
    }

    pub(super) fn list(&self, dir: &Path) -> Vec<DirEntry> {
        let Some(dir) = self.find(dir).ok().and_then(|at| self.dirs.get(&at)) else { return Vec::new() };
        let is_dir = |at| self.dirs.contains_key(at);
        dir.now.iter().map(|(name, at)| DirEntry { name: name.clone(), is_dir: is_dir(at) }).collect()
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.link(&[(from, None), (to, Some(self.find(from)?))])
    }

    pub(super) fn remove(&mut self, path: &Path) -> io::Result<()> {
        if self.dirs.get(&self.find(path)?).is_some_and(|dir| !dir.now.is_empty()) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        self.link(&[(path, None)])
    }

    /// Removes every name of an inode, so that no power cut brings one back.
    pub(super) fn lose(&mut self, at: Number) {
        for entries in self.dirs.values_mut().flat_map(|dir| [&mut dir.now, &mut dir.durable]) {
            entries.retain(|_, to| *to != at);
        }
        for change in self.unsynced.iter_mut().flatten() {
            change.to.take_if(|to| *to == at);
        }
    }

    pub(super) fn sync_dir(&mut self, dir: &Path) -> io::Result<()> {
        let at = self.find(dir)?;
        let dir = self.dirs.get_mut(&at).ok_or(NotFound)?;
        dir.durable.clone_from(&dir.now);
        self.unsynced.iter_mut().for_each(|operation| operation.retain(|change| change.dir != at));
        self.unsynced.retain(|operation| !operation.is_empty());
        Ok(())
    }

    pub(super) fn sync_all(&mut self) {
        self.dirs.values_mut().for_each(|dir| dir.durable.clone_from(&dir.now));
        self.files.values_mut().for_each(|file| file.durable.clone_from(&file.now));
        self.unsynced.clear();
    }

    pub(super) fn cut_power(&mut self, names: usize, mut fate: impl FnMut() -> Fate) {
        for change in self.unsynced.drain(..).take(names).flatten() {
            self.dirs.entry(change.dir).and_modify(|dir| change.apply(&mut dir.durable));
        }
        self.dirs.values_mut().for_each(|dir| dir.now.clone_from(&dir.durable));
        self.files.values_mut().for_each(|file| file.cut_power(&mut fate));
        let named = self.named();
        self.dirs.retain(|at, _| named.contains(at));
        self.files.retain(|at, _| named.contains(at));
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.named().iter().filter_map(|at| self.files.get(at)).map(|file| file.now.len()).sum()
    }

    /// The inodes that a path leads to.
    fn named(&self) -> BTreeSet<Number> {
        let (mut named, mut pending) = (BTreeSet::new(), vec![0]);
        while let Some(at) = pending.pop() {
            named.insert(at);
            pending.extend(self.dirs.get(&at).into_iter().flat_map(|dir| dir.now.values()));
        }
        named
    }
}

//! Takes a directory that is known to have one state to a later one. Only the entries that differ are touched.
//!
//! Whatever stays but changes is first linked or moved into the staging directory, and all former names are removed before any new one
//! is made. So the order in which the program has renamed things does not matter.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use outrigger_capture::{Directory, DirectoryError, modified_nanos};
use outrigger_files::{Entry, Kind, Loaded, Name};

use super::{Placement, Staging, calls};
use crate::witness::{Own, Witness};

impl Staging {
    /// Links the files that are about to change. Returns one that is not as it was left.
    pub(crate) fn adopt_changed(
        &self,
        root: &Path,
        loaded: &Loaded,
        witness: &Witness,
    ) -> Result<Option<u64>, DirectoryError> {
        let mut unexpected = None;
        for old in
            loaded.difference.previous.values().filter(|old| old.kind() == Kind::File && stays(loaded, old))
        {
            let (path, staged) =
                (root.join(former_path(loaded, old.file).unwrap_or_default()), self.path(old.file));
            let linked = calls::link(&path, &staged).and_then(|()| staged.symlink_metadata());
            let found = linked.map_err(DirectoryError::io(&path))?;
            if !witness.has_placed(old.file, &found) || found.nlink() > old.names.len() as u64 + 1 {
                return Err(DirectoryError::io(&path)(io::Error::other("it was replaced or linked")));
            }
            // A write through a memory mapping has no event, but it sets the time.
            let is_rounded = found.mtime_nsec() == 0;
            if old.modified_nanos.is_some_and(|stored| stored != modified_nanos(&found) && !is_rounded) {
                unexpected = Some(old.file);
            }
        }
        Ok(unexpected)
    }
}

impl Placement<'_> {
    /// The staging has the files that have changed.
    pub(crate) fn place_changed(mut self) -> Result<(), DirectoryError> {
        let (loaded, root) = (self.loaded, &self.scope.root);
        let failed = |path: &Path| DirectoryError::io_at(root.join(path));
        let mut leaving = BTreeMap::new();
        for old in loaded.difference.previous.values() {
            let kept = loaded
                .tree
                .entries()
                .get(&old.file)
                .filter(|_| stays(loaded, &old))
                .unwrap_or_default()
                .names;
            for name in old.names.iter().filter(|name| kept.binary_search(name).is_err()) {
                let path = name.path(|directory| former_name(loaded, directory)).unwrap_or_default();
                if old.kind() == Kind::Directory {
                    leaving.insert(path, old.clone());
                } else {
                    self.open_parent(&path, name);
                    self.discard(&path, false).map_err(failed(&path))?;
                }
            }
            if kept.is_empty() {
                self.witness.iter_mut().for_each(|witness| witness.forget(old.file));
            }
        }
        // The deepest come first, so the former paths of the others are still right.
        for (path, old) in leaving.into_iter().rev() {
            self.take_away(&path, &old).map_err(failed(&path))?;
        }
        let directories = changed(loaded).filter(|entry| entry.kind() == Kind::Directory);
        let directories: BTreeMap<PathBuf, Entry> =
            directories.filter_map(|entry| Some((loaded.names.path(entry.file)?, entry))).collect();
        for (path, entry) in directories {
            self.bring_directory(&path, &entry).map_err(failed(&path))?;
        }
        for entry in changed(loaded).filter(|entry| entry.kind() != Kind::Directory) {
            for name in &entry.names {
                let path = loaded.names.path_of(name).unwrap_or_default();
                self.open_parent(&path, name);
                self.place(&path, &entry).map_err(failed(&path))?;
            }
        }
        self.finish()
    }

    /// A directory that moves keeps its inode, its watch and its ignored files.
    fn take_away(&mut self, path: &Path, old: &Entry) -> io::Result<()> {
        old.names.iter().for_each(|name| self.open_parent(path, name));
        if !stays(self.loaded, old) {
            return self.remove_directory(path);
        }
        if self.scope.has_reserved_below(path) || self.scope.is_pinned(path) {
            return Err(io::Error::other("it has moved, but another volume is mounted below it"));
        }
        if self.scope.ignore.depends_on_parents() {
            self.note_inexact();
        }
        self.open_up(path);
        calls::move_away(&self.scope.root.join(path), &self.staging.path(old.file))?;
        if Directory::acts_as_owners() {
            self.did(path, Own::Status);
        }
        self.did(path, Own::Name);
        Ok(())
    }

    fn bring_directory(&mut self, path: &Path, entry: &Entry) -> io::Result<()> {
        // Mostly only its time has changed, for which it need not be listed.
        let old = self.loaded.difference.previous.get(&entry.file);
        if old.is_some_and(|old| old.kind == entry.kind && old.names == entry.names)
            && self.witness.as_ref().is_some_and(|witness| witness.namespace.node(entry.file).is_some())
        {
            self.undescribed.insert(path.to_owned(), entry.file);
            return Ok(());
        }
        entry.names.iter().for_each(|name| self.open_parent(path, name));
        let staged = self.staging.path(entry.file);
        if staged.is_dir() && !self.scope.is_reserved(path) {
            calls::move_into_place(&staged, &self.scope.root.join(path))?;
            self.did(path, Own::Name);
        }
        self.place(path, entry)
    }

    /// Precedes a change of a name. That sets the directory's time, even if the stored one stays.
    fn open_parent(&mut self, path: &Path, name: &Name) {
        path.parent().and_then(|parent| self.open_up(parent));
        self.undescribed.extend(self.loaded.names.path(name.parent).map(|latest| (latest, name.parent)));
    }
}

/// The latest entries of the files that have changed or are new.
pub(super) fn changed(loaded: &Loaded) -> impl Iterator<Item = Entry> {
    let (entries, difference) = (loaded.tree.entries(), &loaded.difference);
    let earlier = difference.previous.keys().filter_map(|file| entries.get(&file));
    earlier.chain(entries.range(difference.first_new..).map(|(_, entry)| entry))
}

/// Where a file was in the earlier state.
pub(super) fn former_path(loaded: &Loaded, file: u64) -> Option<PathBuf> {
    former_name(loaded, file)?.path(|directory| former_name(loaded, directory))
}

fn former_name(loaded: &Loaded, file: u64) -> Option<Name> {
    let entry = loaded.difference.previous.get(&file).or_else(|| loaded.tree.entries().get(&file))?;
    entry.names.into_iter().next()
}

/// Whether a changed entry keeps its inode. A symbolic link or a FIFO is always made again.
fn stays(loaded: &Loaded, old: &Entry) -> bool {
    matches!(old.kind(), Kind::File | Kind::Directory)
        && loaded.tree.entries().get(&old.file).is_some_and(|new| new.kind == old.kind)
}

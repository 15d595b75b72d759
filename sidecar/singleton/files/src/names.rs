//! Which file each name of each directory refers to. No directory is ever below itself.

use std::ffi::OsStr;
use std::ops::Bound;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use crate::layout::ChunkId;
use crate::record::{Entry, Kind, Name, ROOT};
use crate::table::Table;

/// What a loader has changed, beside its patches.
#[derive(Debug, Default)]
pub struct Difference {
    /// The files from this number on are new.
    pub first_new: u64,
    /// The former entries of the earlier files that have changed in any way, or were removed.
    pub previous: Table<u64, Entry>,
    /// These chunks of earlier files must be filled with zeros before any patch is applied.
    pub cleared: Table<ChunkId, ()>,
    /// The files that were removed, including new ones.
    pub removed: Table<u64, ()>,
}

/// The names of numbered files. A file that cannot be reached from the root is *detached*.
#[derive(Debug, Default)]
pub struct Names {
    files: Table<Name, u64>,
    /// Sorted, so that an entry does not depend on the order of events.
    names: Table<u64, Vec<Name>>,
}

impl Names {
    /// The names of stored entries.
    ///
    /// # Errors
    /// If they are no tree of directories.
    pub fn of(entries: &Table<u64, Entry>) -> Result<Self, String> {
        let mut names = Self::default();
        names.update(entries, &Difference::default()).map(|()| names)
    }

    /// Takes the names of the entries that differ. They are data, so this makes sure that none can lead out of the directory.
    pub(crate) fn update(
        &mut self,
        entries: &Table<u64, Entry>,
        difference: &Difference,
    ) -> Result<(), String> {
        let invalid = |file: u64| format!("a name of file {file:x} is invalid");
        let is_directory = |file: u64| {
            file == ROOT || entries.get(&file).is_some_and(|entry| entry.kind() == Kind::Directory)
        };
        let is_moved = |old: &Entry| {
            entries.get(&old.file).is_none_or(|new| new.names != old.names || new.kind != old.kind)
        };
        for name in difference.previous.values().filter(is_moved).flat_map(|old| old.names) {
            self.unlink(&name);
        }
        let moved = difference.previous.values().filter(is_moved).filter_map(|old| entries.get(&old.file));
        for entry in moved.chain(entries.range(difference.first_new..).map(|(_, entry)| entry)) {
            let is_valid = |name: &Name| {
                !matches!(name.name.as_slice(), b"" | b"." | b"..")
                    && !name.name.iter().any(|byte| matches!(byte, b'/' | 0))
                    && is_directory(name.parent)
            };
            let most = if entry.kind() == Kind::Directory { 1 } else { usize::MAX };
            let mut link = |name: &Name| {
                is_valid(name) && self.get(name).is_none() && self.link(name.clone(), entry.file)
            };
            if entry.file == ROOT
                || !(1..=most).contains(&entry.names.len())
                || !entry.names.iter().all(&mut link)
            {
                return Err(invalid(entry.file));
            }
        }
        let gone = difference.previous.keys().filter(|file| !is_directory(*file));
        let orphan = gone.filter_map(|file| self.children(file).next()).next();
        match orphan {
            Some((_, file)) => Err(invalid(file)),
            None if self.names.len() != entries.len() => Err("a removed file has come back".to_owned()),
            None => Ok(()),
        }
    }

    /// The file with this name.
    #[must_use]
    pub fn get(&self, name: &Name) -> Option<u64> {
        self.files.get(name)
    }

    /// The names of a file.
    #[must_use]
    pub fn of_file(&self, file: u64) -> Vec<Name> {
        self.names.get(&file).unwrap_or_default()
    }

    /// All names, in no useful order.
    pub fn all(&self) -> impl Iterator<Item = Name> {
        self.files.keys()
    }

    /// The names in a directory, with their files.
    pub fn children(&self, parent: u64) -> impl Iterator<Item = (Name, u64)> {
        self.files
            .range(Name { parent, name: Vec::new() }..)
            .take_while(move |(name, _)| name.parent == parent)
    }

    /// Gives a file a name that is free. Returns false if a directory would then be below itself.
    pub fn link(&mut self, name: Name, file: u64) -> bool {
        if self.ancestors(name.parent).any(|ancestor| ancestor == file) {
            return false;
        }
        self.names.update(file, |names| {
            names.reserve_exact(1);
            names.insert(names.partition_point(|other| *other < name), name.clone());
        });
        self.files.insert(name, file);
        true
    }

    /// Frees a name, and returns its file.
    pub fn unlink(&mut self, name: &Name) -> Option<u64> {
        let file = self.files.remove(name)?;
        let mut names = self.names.remove(&file)?;
        names.retain(|other| other != name);
        if !names.is_empty() {
            self.names.insert(file, names);
        }
        Some(file)
    }

    /// A path of a file from the root, unless it is detached.
    #[must_use]
    pub fn path(&self, file: u64) -> Option<PathBuf> {
        if file == ROOT {
            return Some(PathBuf::new());
        }
        self.of_file(file).iter().find_map(|name| self.path_of(name))
    }

    /// The path of a name, unless its directory is detached.
    #[must_use]
    pub fn path_of(&self, name: &Name) -> Option<PathBuf> {
        name.path(|directory| self.of_file(directory).into_iter().next())
    }

    /// The paths below the root in order, with their files. A directory precedes what it contains.
    pub fn walk(&self) -> impl Iterator<Item = (PathBuf, u64)> {
        let first_in = |parent: u64| Name { parent, name: Vec::new() };
        // Each level has the path of a directory, and the last name that was visited in it.
        let mut levels = vec![(PathBuf::new(), first_in(ROOT))];
        std::iter::from_fn(move || {
            loop {
                let (directory, last) = levels.pop()?;
                let next = self.files.first_in((Bound::Excluded(&last), Bound::Unbounded));
                let Some((name, file)) = next.filter(|(name, _)| name.parent == last.parent) else {
                    continue;
                };
                let path = directory.join(OsStr::from_bytes(&name.name));
                levels.extend([(directory, name), (path.clone(), first_in(file))]);
                return Some((path, file));
            }
        })
    }

    /// A directory, its parent, and so on.
    fn ancestors(&self, directory: u64) -> impl Iterator<Item = u64> {
        std::iter::successors(Some(directory), |child| Some(self.of_file(*child).first()?.parent))
    }
}

impl Name {
    /// Its path from the root, if `name_of` knows the name of each directory above it.
    pub fn path(&self, name_of: impl Fn(u64) -> Option<Self>) -> Option<PathBuf> {
        let mut components = vec![self.clone()];
        while let Some(directory) = components.last().map(|name| name.parent).filter(|parent| *parent != ROOT)
        {
            components.push(name_of(directory)?);
        }
        Some(components.iter().rev().map(|name| OsStr::from_bytes(&name.name)).collect())
    }
}

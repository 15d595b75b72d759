//! Which file each name of each directory refers to. No directory is ever below itself.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use crate::record::{Entry, Kind, Name, ROOT};

/// The names of numbered files. A file that cannot be reached from the root is *detached*.
#[derive(Clone, Debug, Default)]
pub struct Names {
    files: BTreeMap<Name, u64>,
    /// Sorted, so that an entry does not depend on the order of events.
    names: HashMap<u64, Vec<Name>>,
}

impl Names {
    /// The names of stored entries. They are data, so this makes sure that none can lead out of the directory.
    pub(crate) fn of(entries: &BTreeMap<u64, Entry>) -> Result<Self, String> {
        let mut names = Self::default();
        let is_directory = |file: u64| {
            file == ROOT || entries.get(&file).is_some_and(|entry| entry.kind() == Kind::Directory)
        };
        for entry in entries.values() {
            let is_valid = |name: &Name| {
                !matches!(name.name.as_slice(), b"" | b"." | b"..")
                    && !name.name.iter().any(|byte| matches!(byte, b'/' | 0))
                    && is_directory(name.parent)
            };
            let most = if is_directory(entry.file) { 1 } else { usize::MAX };
            let mut link = |name: &Name| {
                is_valid(name) && names.get(name).is_none() && names.link(name.clone(), entry.file)
            };
            if entry.file == ROOT
                || !(1..=most).contains(&entry.names.len())
                || !entry.names.iter().all(&mut link)
            {
                return Err(format!("a name of file {:x} is invalid", entry.file));
            }
        }
        Ok(names)
    }

    /// The file with this name.
    #[must_use]
    pub fn get(&self, name: &Name) -> Option<u64> {
        self.files.get(name).copied()
    }

    /// The names of a file.
    #[must_use]
    pub fn of_file(&self, file: u64) -> &[Name] {
        self.names.get(&file).map_or(&[], Vec::as_slice)
    }

    /// The names in a directory, with their files.
    pub fn children(&self, parent: u64) -> impl Iterator<Item = (&Name, u64)> {
        let from_first = self.files.range(Name { parent, name: Vec::new() }..);
        from_first.take_while(move |(name, _)| name.parent == parent).map(|(name, file)| (name, *file))
    }

    /// Gives a file a name that is free. Returns false if a directory would then be below itself.
    pub fn link(&mut self, name: Name, file: u64) -> bool {
        if self.ancestors(name.parent).any(|ancestor| ancestor == file) {
            return false;
        }
        let names = self.names.entry(file).or_insert_with(|| Vec::with_capacity(1));
        names.insert(names.partition_point(|other| *other < name), name.clone());
        self.files.insert(name, file);
        true
    }

    /// Frees a name, and returns its file.
    pub fn unlink(&mut self, name: &Name) -> Option<u64> {
        let file = self.files.remove(name)?;
        let names = self.names.get_mut(&file)?;
        names.retain(|other| other != name);
        if names.is_empty() {
            self.names.remove(&file);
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
        let mut components = vec![name];
        for directory in self.ancestors(name.parent).take_while(|directory| *directory != ROOT) {
            components.push(self.of_file(directory).first()?);
        }
        Some(components.into_iter().rev().map(|name| OsStr::from_bytes(&name.name)).collect())
    }

    /// The paths below a directory, relative to it and with their files. A directory precedes what it contains.
    #[must_use]
    pub fn walk(&self, directory: u64) -> Vec<(PathBuf, u64)> {
        let mut found = Vec::new();
        let mut unvisited = vec![(PathBuf::new(), directory)];
        while let Some((path, parent)) = unvisited.pop() {
            let children =
                self.children(parent).map(|(name, file)| (path.join(OsStr::from_bytes(&name.name)), file));
            unvisited.extend(children);
            if parent != directory {
                found.push((path, parent));
            }
        }
        found
    }

    /// A directory, its parent, and so on.
    fn ancestors(&self, directory: u64) -> impl Iterator<Item = u64> {
        std::iter::successors(Some(directory), |child| Some(self.of_file(*child).first()?.parent))
    }
}

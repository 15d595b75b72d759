//! Reads a state from the keys of one revision, in their order, without holding more than one value.
//!
//! Anybody who may write the keys could have changed them, so nothing is trusted until [`Loader::finish`] has succeeded.

use std::path::{Path, PathBuf};

use crate::cut::{Cut, Garbage};
use crate::entry::{Entry, Kind};
use crate::layout::{FORMAT, Hash, Head, Key, Keys};
use crate::tree::{MAX_BYTES, Slot, Stored, Tree};

/// Why the keys are no state.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// A later release has written them.
    #[error(
        "the files are stored in format {0}, and this version reads format {FORMAT}: use the version that wrote them"
    )]
    Newer(u64),
    /// Keys were changed or deleted by another client.
    #[error("the stored files are damaged, because {0}: restore a backup, or export an earlier revision")]
    Damaged(String),
}

/// A part of the state.
#[derive(Debug, PartialEq, Eq)]
pub enum Item {
    /// A path. Its parent may come later.
    Entry(PathBuf, Entry),
    /// Bytes of the last entry's file, at an offset.
    Block(u64, Vec<u8>),
}

/// A state whose checksum is right.
#[derive(Debug)]
pub struct Loaded {
    /// The state. Its head's cut is 0 if nothing is stored.
    pub tree: Tree,
    /// Deletes what an interrupted cut has left. It must be carried out before the next cut.
    pub cleanup: Cut,
}

impl Loaded {
    /// Makes the cleanup begin by rewriting the head, as an import must.
    ///
    /// The keys that an import takes for garbage may be those of a large cut that the leader is writing. If the import then died without
    /// having touched the head, the leader could complete that cut.
    #[must_use]
    pub fn for_import(mut self) -> Self {
        self.cleanup.claim = Some(self.tree.head.clone());
        self
    }
}

/// Reads a state.
#[derive(Debug)]
pub struct Loader {
    keys: Keys,
    head: Option<Head>,
    tree: Tree,
    cleanup: Cut,
    /// The latest key of the current slot that is not beyond the head, with its value.
    candidate: Option<(Key, Vec<u8>)>,
    current: Option<(PathBuf, Stored)>,
    /// The last file whose remaining keys are known to be garbage.
    ended: Option<u64>,
}

impl Loader {
    /// `origin` is a random number, which is used if nothing is stored.
    #[must_use]
    pub fn new(keys: Keys, origin: u64) -> Self {
        let tree = Tree::new(Head { origin, ..Head::default() });
        Self { keys, head: None, tree, cleanup: Cut::default(), candidate: None, current: None, ended: None }
    }

    /// The head of a complete cut. It is known before the first item.
    #[must_use]
    pub fn head(&self) -> Option<&Head> {
        self.head.as_ref().filter(|head| head.cut > 0)
    }

    /// Takes the next key under the prefix.
    ///
    /// # Errors
    /// If the keys cannot be a state.
    pub fn push(&mut self, name: &[u8], value: Vec<u8>) -> Result<Option<Item>, LoadError> {
        let Some(rest) = self.keys.strip_slots(name) else {
            if name == self.keys.head().as_bytes() {
                self.head = Some(Head::parse(&value)?);
            }
            return Ok(None);
        };
        let head =
            self.head.as_ref().ok_or_else(|| damaged(format!("the key {} is missing", self.keys.head())))?;
        let key =
            Key::parse(rest).ok_or_else(|| damaged(format!("the key {} is invalid", name.escape_ascii())))?;
        if key.file >= head.next_file {
            let item = self.settle()?;
            self.end_file(key.file, 0);
            return Ok(item);
        }
        if key.cut > head.cut {
            self.cleanup.garbage.push_back(Garbage::Key(key));
            return Ok(None);
        }
        if let Some((older, _)) = self.candidate.take_if(|(it, _)| it.file == key.file && it.slot == key.slot)
        {
            self.cleanup.garbage.push_back(Garbage::Key(older));
        }
        let item = self.settle()?;
        self.candidate = Some((key, value));
        Ok(item)
    }

    /// Returns the last item. Call it after the last key.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn settle(&mut self) -> Result<Option<Item>, LoadError> {
        let Some((Key { file, slot, cut }, value)) = self.candidate.take() else { return Ok(None) };
        let hash = Hash::of(&value);
        if slot == 0 && !value.is_empty() {
            self.close_entry()?;
            let decoded = Entry::decode(&value).filter(|(_, entry)| entry.size <= MAX_BYTES);
            let (path, entry) =
                decoded.ok_or_else(|| damaged(format!("the entry of file {file:x} is invalid")))?;
            self.current =
                Some((path.clone(), Stored { file, entry: entry.clone(), slots: vec![Slot { hash, cut }] }));
            return Ok(Some(Item::Entry(path, entry)));
        }
        match self.current.as_mut().filter(|(_, stored)| stored.file == file) {
            Some((path, stored)) if slot <= stored.entry.blocks() => {
                let offset = u64::from(slot - 1) * u64::from(stored.entry.block_size);
                if slot as usize != stored.slots.len() || value.len() > stored.entry.block_size as usize {
                    return Err(damaged(format!("a block of {path:?} is missing or invalid")));
                }
                stored.slots.push(Slot { hash, cut });
                return Ok(Some(Item::Block(offset, value)));
            }
            Some(_) => self.end_file(file, slot),
            None => self.end_file(file, 0),
        }
        Ok(None)
    }

    /// Verifies the state.
    ///
    /// # Errors
    /// If it is not the one that the head describes.
    pub fn finish(mut self) -> Result<Loaded, LoadError> {
        self.close_entry()?;
        let is_directory =
            |path: &Path| self.tree.entry(path).is_some_and(|entry| entry.kind == Kind::Directory);
        let has_parent =
            |path: &Path| path.parent().is_none_or(|it| it.as_os_str().is_empty() || is_directory(it));
        if let Some(orphan) = self.tree.stored.keys().find(|path| !has_parent(path)) {
            return Err(damaged(format!("the parent of {orphan:?} is not a directory")));
        }
        if let Some(head) = self.head {
            let found = &self.tree.head;
            if (head.checksum, head.bytes, head.count) != (found.checksum, found.bytes, found.count) {
                return Err(damaged("their checksum is wrong".to_owned()));
            }
            self.tree.head = head;
        }
        Ok(Loaded { tree: self.tree, cleanup: self.cleanup })
    }

    fn end_file(&mut self, file: u64, slot: u32) {
        if self.ended.replace(file) != Some(file) {
            self.cleanup.garbage.push_back(Garbage::From { file, slot });
        }
    }

    fn close_entry(&mut self) -> Result<(), LoadError> {
        let Some((path, mut stored)) = self.current.take() else { return Ok(()) };
        if stored.slots.len() != stored.entry.blocks() as usize + 1 || self.tree.stored.contains_key(&path) {
            return Err(damaged(format!("{path:?} is incomplete, or stored twice")));
        }
        let head = &mut self.tree.head;
        let terms = (0..).zip(&stored.slots).map(|(slot, it)| it.hash.term(stored.file, slot));
        head.checksum = terms.fold(head.checksum, u64::wrapping_add);
        head.bytes += stored.entry.size;
        head.count += 1;
        self.tree.slots += stored.slots.len() as u64;
        stored.slots.shrink_to_fit();
        self.tree.stored.insert(path, stored);
        Ok(())
    }
}

impl Head {
    /// Reads the value of the head's key.
    ///
    /// # Errors
    /// If it is invalid, or of a later format.
    pub fn parse(value: &[u8]) -> Result<Self, LoadError> {
        let json: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
        if let Some(format) =
            json.get("format").and_then(serde_json::Value::as_u64).filter(|it| *it > FORMAT.into())
        {
            return Err(LoadError::Newer(format));
        }
        serde_json::from_value(json).map_err(|_| damaged("their head is invalid".to_owned()))
    }
}

const fn damaged(reason: String) -> LoadError {
    LoadError::Damaged(reason)
}

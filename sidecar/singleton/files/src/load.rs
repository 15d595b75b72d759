//! Reads a state from the keys of one revision, in their order, without holding more than one value. It can also bring the tree of an
//! earlier cut up to date, from the keys that were written since.
//!
//! Anybody who may write the keys could have changed them, so nothing is trusted until [`Loader::finish`] has succeeded.

mod resume;

use rangemap::RangeSet;

pub use self::resume::Read;
use crate::cut::Cut;
use crate::hashes::Hashes;
use crate::layout::{CHUNK_BYTES, ChunkId, Head, Key, Keys, LoadError, Stored};
use crate::legacy;
use crate::names::{Difference, Names};
use crate::record::{Entry, Kind, Patch, Record};
use crate::tree::{MAX_SIZE, Tree};
use crate::writer::Operation;

/// A state whose checksum is right.
#[derive(Debug)]
pub struct Loaded {
    /// The entries and the keys. Its head's cut is 0 if nothing is stored. It lacks the [hashes](Tree::set_hashes).
    pub tree: Tree,
    /// Where the entries are.
    pub names: Names,
    /// Deletes what an interrupted cut has left. It must be carried out before the next cut.
    pub cleanup: Cut,
    /// How it differs from the state that the loader began with.
    pub difference: Difference,
}

/// Reads a state. Its patches, applied in order to the files that it began with, give the contents.
#[derive(Debug)]
pub struct Loader {
    keys: Keys,
    has_head: bool,
    tree: Tree,
    names: Names,
    legacy: legacy::Loader,
    cleanup: Cut,
    difference: Difference,
    /// The latest key of the current chunk that is not beyond the head, with its value.
    candidate: Option<(ChunkId, u64, Vec<u8>)>,
    patches: Vec<Patch>,
    /// The cut that it began with.
    since: u64,
    /// These chunks are read from their keys again, and for them the log from the cut `log_from` on.
    stale: RangeSet<ChunkId>,
    log_from: u64,
    listing: resume::Listing,
}

impl Loader {
    /// Begins with no files. `origin` is a random number, which is used if nothing is stored.
    #[must_use]
    pub fn new(keys: Keys, origin: u64) -> Self {
        Self {
            keys,
            has_head: false,
            tree: Tree::after(Head::empty(origin)),
            names: Names::default(),
            legacy: legacy::Loader::default(),
            cleanup: Cut::default(),
            difference: Difference::default(),
            candidate: None,
            patches: Vec::new(),
            since: 0,
            stale: RangeSet::new(),
            log_from: 0,
            listing: resume::Listing::default(),
        }
    }

    /// Takes the hashes of the files that it began with, for whoever applies the patches.
    pub fn take_hashes(&mut self) -> Hashes {
        std::mem::take(&mut self.tree.hashes)
    }

    /// See [`Difference::first_new`].
    #[must_use]
    pub const fn first_new(&self) -> u64 {
        self.difference.first_new
    }

    /// Whether this is a key of a cut that was not complete.
    #[must_use]
    pub fn is_ahead(&self, name: &[u8]) -> bool {
        self.key_of(name).is_some_and(|key| key.cut() > self.tree.head.cut)
    }

    /// Takes the next key under the prefix, and returns the next patches.
    ///
    /// # Errors
    /// If the keys cannot be a state.
    pub fn push(&mut self, name: &[u8], value: Vec<u8>) -> Result<Vec<Patch>, LoadError> {
        let [first, end] = self.keys.generations();
        if name == self.keys.head().as_bytes() {
            self.take_head(Head::parse(&value)?);
        }
        if name < first.as_bytes() || name >= end.as_bytes() {
            return Ok(Vec::new());
        }
        if !self.has_head {
            return Err(LoadError::Damaged(format!("the key {} is missing", self.keys.head())));
        }
        let invalid = || LoadError::Damaged(format!("the key {} is invalid", name.escape_ascii()));
        if self.tree.is_new() {
            let Some(rest) = name.strip_prefix(first.as_bytes()) else { return Ok(Vec::new()) };
            return self.legacy.push(&self.tree.head, legacy::Key::parse(rest).ok_or_else(invalid)?, value);
        }
        if let Some(rest) = name.strip_prefix(self.keys.generation(self.tree.generation).as_bytes()) {
            // A key is never written twice, so one that was loaded before has been changed by somebody else.
            self.take_key(Key::parse(rest).filter(|key| self.is_wanted(*key)).ok_or_else(invalid)?, value)?;
        }
        Ok(std::mem::take(&mut self.patches))
    }

    /// Verifies the state, and returns it with the last patches.
    ///
    /// # Errors
    /// If it is not the one that the head describes.
    pub fn finish(mut self) -> Result<(Loaded, Vec<Patch>), LoadError> {
        let head = self.tree.head.clone();
        if self.tree.is_new() {
            let (entries, patches) = self.legacy.finish(&head)?;
            self.patches = patches;
            for entry in entries {
                self.tree.next_file = self.tree.next_file.max(entry.file + 1);
                self.tree.set_entry(entry);
            }
        } else {
            self.apply_candidate()?;
            let found = (self.tree.checksum, self.tree.bytes, self.tree.entries.len() as u64);
            if found != (head.checksum, head.bytes, head.count) {
                return Err(LoadError::Damaged("their checksum is wrong".to_owned()));
            }
            let [key, _] = self.keys.generations();
            self.cleanup
                .garbage
                .push_back(Operation::Delete { key, end: self.keys.generation(head.generation) });
        }
        self.cleanup.garbage.append(&mut Cut::before_generation(&head, &self.keys).garbage);
        let Self { tree, mut names, cleanup, mut difference, patches, .. } = self;
        difference.removed.retain(|file, ()| !tree.entries.contains_key(file));
        names.update(&tree.entries, &difference).map_err(LoadError::Damaged)?;
        Ok((Loaded { tree, names, cleanup, difference }, patches))
    }

    fn take_head(&mut self, head: Head) {
        self.has_head = true;
        self.tree = Tree::after(head.clone());
        if head.has_generation() {
            self.tree.generation = head.generation;
            self.tree.next_file = head.next_file;
            self.tree.previous_bytes = 0;
            self.tree.root = head.root;
        }
    }

    fn key_of(&self, name: &[u8]) -> Option<Key> {
        name.strip_prefix(self.keys.generation(self.tree.generation).as_bytes()).and_then(Key::parse)
    }

    /// Whether the tree does not count this key yet.
    fn is_wanted(&self, key: Key) -> bool {
        match key {
            Key::Chunk { chunk, cut } => cut > self.since || self.stale.contains(&chunk),
            Key::Log { cut, .. } => cut >= self.log_from,
        }
    }

    fn take_key(&mut self, key: Key, value: Vec<u8>) -> Result<(), LoadError> {
        let head = &self.tree.head;
        if key.cut() > head.cut || matches!(key, Key::Log { cut, .. } if cut < head.log_start) {
            self.discard(key);
            return Ok(());
        }
        match key {
            Key::Chunk { chunk, cut } => {
                if let Some((_, older, _)) = self.candidate.take_if(|(other, ..)| *other == chunk) {
                    self.discard(Key::Chunk { chunk, cut: older });
                }
                self.apply_candidate()?;
                self.candidate = Some((chunk, cut, value));
            }
            Key::Log { cut, .. } => {
                self.apply_candidate()?;
                self.tree.add_record(Stored::new(key, &value));
                let record = self.unpack(key, &value)?;
                self.apply_log(cut, record);
            }
        }
        Ok(())
    }

    /// Its patch replaces the whole chunk.
    fn apply_candidate(&mut self) -> Result<(), LoadError> {
        let Some((chunk, cut, value)) = self.candidate.take() else { return Ok(()) };
        let key = Key::Chunk { chunk, cut };
        self.drop_chunk(chunk);
        self.difference.cleared.remove(&chunk);
        self.tree.add_base(chunk, Stored::new(key, &value));
        let Record { entries, patches, removed: _ } = self.unpack(key, &value)?;
        entries.into_iter().for_each(|entry| self.put_entry(entry));
        let mut whole = Patch::clearing(chunk);
        for Patch { offset, mut data, .. } in patches {
            if offset == whole.offset {
                whole.data = data;
            } else {
                whole.data.resize((offset % CHUNK_BYTES) as usize, 0);
                whole.data.append(&mut data);
            }
        }
        self.patches.push(whole);
        Ok(())
    }

    fn apply_log(&mut self, cut: u64, Record { entries, patches, removed }: Record) {
        for entry in entries {
            let id = ChunkId { file: entry.file, index: 0 };
            if self.is_due(id, cut) {
                self.tree.note_logged(id, cut);
                self.put_entry(entry);
            }
        }
        for patch in patches {
            let id = ChunkId::at(patch.file, patch.offset);
            if !self.is_due(id, cut) {
                continue;
            }
            if patch == Patch::clearing(id) {
                self.drop_chunk(id);
            } else {
                self.touch(id.file);
                self.tree.note_logged(id, cut);
            }
            self.patches.push(patch);
        }
        for file in removed {
            self.remove_entry(file);
            while let Some((id, _)) = self.tree.chunks.first_in(ChunkId::all_of(file)) {
                self.drop_chunk(id);
            }
        }
    }

    /// Whether the chunk lacks this cut's change.
    fn is_due(&self, id: ChunkId, cut: u64) -> bool {
        let base = self.tree.chunks.get(&id).and_then(|chunk| chunk.base);
        (cut > self.since || self.stale.contains(&id)) && base.is_none_or(|base| base.cut < cut)
    }

    /// Precedes every change of a file.
    fn touch(&mut self, file: u64) {
        let Difference { first_new, previous, removed, .. } = &mut self.difference;
        if file < *first_new
            && !previous.contains_key(&file)
            && !removed.contains_key(&file)
            && let Some(entry) = self.tree.entries.get(&file)
        {
            previous.insert(file, entry);
        } else if file < *first_new && !previous.contains_key(&file) {
            // An old record names a file that is gone. Whatever it brings back, a later record removes.
            removed.insert(file, ());
        }
    }

    fn put_entry(&mut self, entry: Entry) {
        self.touch(entry.file);
        self.tree.put_entry(entry);
    }

    fn remove_entry(&mut self, file: u64) {
        self.touch(file);
        self.tree.take_entry(file);
        self.difference.removed.insert(file, ());
    }

    fn drop_chunk(&mut self, id: ChunkId) {
        if let Some(base) = self.forget_chunk(id) {
            self.discard(Key::Chunk { chunk: id, cut: base.cut });
        }
    }

    fn forget_chunk(&mut self, id: ChunkId) -> Option<Stored> {
        self.touch(id.file);
        let base = self.tree.take_base(id);
        self.tree.chunks.remove(&id);
        base
    }

    fn discard(&mut self, key: Key) {
        let key = self.keys.name(self.tree.generation, key);
        self.cleanup.garbage.push_back(Operation::Delete { key, end: String::new() });
    }

    fn unpack(&self, key: Key, value: &[u8]) -> Result<Record, LoadError> {
        let is_valid_patch = |patch: &Patch| {
            patch.offset < MAX_SIZE
                && patch.length <= CHUNK_BYTES - patch.offset % CHUNK_BYTES
                && patch.data.len() as u64 <= patch.length
        };
        let is_valid_entry = |entry: &Entry| {
            entry.size <= MAX_SIZE && entry.file < self.tree.next_file && Kind::is_valid(entry.kind)
        };
        let is_valid = |record: &Record| {
            record.patches.iter().all(is_valid_patch) && record.entries.iter().all(is_valid_entry)
        };
        Record::unpack(value).filter(is_valid).ok_or_else(|| {
            LoadError::Damaged(format!(
                "the value of {} is invalid",
                self.keys.name(self.tree.generation, key)
            ))
        })
    }
}

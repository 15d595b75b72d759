//! Reads a state from the keys of one revision, in their order, without holding more than one value.
//!
//! Anybody who may write the keys could have changed them, so nothing is trusted until [`Loader::finish`] has succeeded.

use crate::cut::Cut;
use crate::layout::{CHUNK_BYTES, ChunkId, FORMAT, Head, Key, Keys, LoadError, Stored};
use crate::legacy;
use crate::names::Names;
use crate::record::{Entry, Patch, Record};
use crate::tree::{MAX_SIZE, Tree};
use crate::writer::Operation;

/// A state whose checksum is right.
#[derive(Debug)]
pub struct Loaded {
    /// The entries and the keys. Its head's cut is 0 if nothing is stored. Unless it [is new](Tree::is_new), it must still
    /// [learn](Tree::learn) the contents.
    pub tree: Tree,
    /// Where the entries are.
    pub names: Names,
    /// Deletes what an interrupted cut has left. It must be carried out before the next cut.
    pub cleanup: Cut,
}

/// Reads a state. Its patches, applied in order to empty files, give the contents.
#[derive(Debug)]
pub struct Loader {
    keys: Keys,
    has_head: bool,
    tree: Tree,
    legacy: legacy::Loader,
    cleanup: Cut,
    /// The latest key of the current chunk that is not beyond the head, with its value.
    candidate: Option<(ChunkId, u64, Vec<u8>)>,
    patches: Vec<Patch>,
}

impl Loader {
    /// `origin` is a random number, which is used if nothing is stored.
    #[must_use]
    pub fn new(keys: Keys, origin: u64) -> Self {
        Self {
            keys,
            has_head: false,
            tree: Tree::after(Head::empty(origin)),
            legacy: legacy::Loader::default(),
            cleanup: Cut::default(),
            candidate: None,
            patches: Vec::new(),
        }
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
            self.take_key(Key::parse(rest).ok_or_else(invalid)?, value)?;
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
            self.tree.bytes = self.tree.entries.values().map(|entry| entry.size).sum();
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
        let names = Names::of(&self.tree.entries).map_err(LoadError::Damaged)?;
        Ok((Loaded { tree: self.tree, names, cleanup: self.cleanup }, self.patches))
    }

    fn take_head(&mut self, head: Head) {
        self.has_head = true;
        self.tree = Tree::after(head.clone());
        if head.format == FORMAT {
            self.tree.generation = head.generation;
            self.tree.next_file = head.next_file;
            self.tree.previous_bytes = 0;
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

    fn apply_candidate(&mut self) -> Result<(), LoadError> {
        let Some((chunk, cut, value)) = self.candidate.take() else { return Ok(()) };
        let key = Key::Chunk { chunk, cut };
        self.tree.add_base(chunk, Stored::new(key, &value));
        let Record { entries, mut patches, removed: _ } = self.unpack(key, &value)?;
        self.tree.entries.extend(entries.into_iter().map(|entry| (entry.file, entry)));
        self.patches.append(&mut patches);
        Ok(())
    }

    fn apply_log(&mut self, cut: u64, Record { entries, patches, removed }: Record) {
        for entry in entries {
            let id = ChunkId { file: entry.file, index: 0 };
            if self.is_later_than_base(id, cut) {
                self.tree.note_logged(id, cut);
                self.tree.entries.insert(entry.file, entry);
            }
        }
        for patch in patches {
            let id = ChunkId::at(patch.file, patch.offset);
            if !self.is_later_than_base(id, cut) {
                continue;
            }
            if patch == Patch::clearing(id) {
                self.drop_chunk(id);
            } else {
                self.tree.note_logged(id, cut);
            }
            self.patches.push(patch);
        }
        for file in removed {
            self.tree.entries.remove(&file);
            let chunks: Vec<ChunkId> =
                self.tree.chunks.range(ChunkId::all_of(file)).map(|(id, _)| *id).collect();
            for id in chunks {
                self.drop_chunk(id);
            }
        }
    }

    fn is_later_than_base(&self, id: ChunkId, cut: u64) -> bool {
        self.tree.chunks.get(&id).and_then(|chunk| chunk.base).is_none_or(|base| base.cut < cut)
    }

    fn drop_chunk(&mut self, id: ChunkId) {
        if let Some(base) = self.tree.take_base(id) {
            self.discard(Key::Chunk { chunk: id, cut: base.cut });
        }
        self.tree.chunks.remove(&id);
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
        let is_valid_entry = |entry: &Entry| entry.size <= MAX_SIZE && entry.file < self.tree.next_file;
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

//! Reads format 1, which has a key for each page of a database and for each 64 KiB of another file.
//!
//! Its keys are `slots/FILE/SLOT/CUT`. Slot 0 is a file's entry, or empty if the file was removed, and slot `n + 1` is its block `n`. Of
//! the keys of one slot, the one with the highest `CUT` that is not beyond the head counts.
//!
//! An entry is big-endian: kind (1 byte), mode, user, group (4 each), time (8), size (8), block size (4), the path's length (4), the path,
//! and a link's target. A block that is shorter than the block size is filled with zeros.

use std::collections::HashMap;

use ring::digest::{SHA256, digest};

use crate::layout::{Head, LoadError};
use crate::record::{Entry, Kind, Name, Patch, ROOT};

/// The limit of format 1.
const MAX_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    file: u64,
    slot: u64,
    cut: u64,
}

impl Key {
    /// Reads what follows `slots/`.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let parts: Vec<&str> = str::from_utf8(text).ok()?.split('/').collect();
        let [file, slot, cut] = *parts else { return None };
        Some(Self { file: hex(file, 12)?, slot: hex(slot, 6)?, cut: hex(cut, 12)? })
    }
}

#[derive(Debug)]
struct File {
    path: Vec<u8>,
    /// Its number is one higher than in the keys, because 0 is now the directory itself.
    entry: Entry,
    block_size: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Loader {
    /// The latest key of the current slot that is not beyond the head, with its value.
    candidate: Option<(Key, Vec<u8>)>,
    files: Vec<File>,
    checksum: u64,
}

impl Loader {
    pub(crate) fn push(&mut self, head: &Head, key: Key, value: Vec<u8>) -> Result<Vec<Patch>, LoadError> {
        if key.file >= head.next_file || key.cut > head.cut {
            return Ok(Vec::new());
        }
        self.candidate.take_if(|(older, _)| (older.file, older.slot) == (key.file, key.slot));
        let patches = self.apply_candidate()?;
        self.candidate = Some((key, value));
        Ok(patches)
    }

    /// Verifies the state, and returns its entries with the last patches.
    pub(crate) fn finish(&mut self, head: &Head) -> Result<(Vec<Entry>, Vec<Patch>), LoadError> {
        let patches = self.apply_candidate()?;
        let bytes: u64 = self.files.iter().map(|file| file.entry.size).sum();
        if (self.checksum, bytes, self.files.len() as u64) != (head.checksum, head.bytes, head.count) {
            return Err(LoadError::Damaged("their checksum is wrong".to_owned()));
        }
        let numbers: HashMap<&[u8], u64> =
            self.files.iter().map(|file| (file.path.as_slice(), file.entry.file)).collect();
        let with_name = |file: &File| {
            let mut parts = file.path.rsplitn(2, |byte| *byte == b'/');
            let name = parts.next().unwrap_or_default().to_vec();
            let parent = parts.next().map_or(Some(ROOT), |parent| numbers.get(parent).copied());
            let orphan = || LoadError::Damaged(format!("\"{}\" has no parent", file.path.escape_ascii()));
            Ok(Entry { names: vec![Name { parent: parent.ok_or_else(orphan)?, name }], ..file.entry.clone() })
        };
        Ok((self.files.iter().map(with_name).collect::<Result<_, _>>()?, patches))
    }

    fn apply_candidate(&mut self) -> Result<Vec<Patch>, LoadError> {
        let Some((key, value)) = self.candidate.take() else { return Ok(Vec::new()) };
        let (file, term) = (key.file + 1, term(key, &value));
        let mut patches = Vec::new();
        if key.slot == 0 && !value.is_empty() {
            let invalid = || LoadError::Damaged(format!("the entry of file {:x} is invalid", key.file));
            self.files.push(decode(file, &value).ok_or_else(invalid)?);
        } else {
            // The blocks of a removed file and those beyond a file's end are garbage.
            let current = self.files.last().filter(|last| last.entry.file == file);
            let Some(offset) = current.and_then(|current| {
                Some((key.slot - 1) * current.block_size).filter(|offset| *offset < current.entry.size)
            }) else {
                return Ok(patches);
            };
            patches.push(Patch { file, offset, length: value.len() as u64, data: value });
        }
        self.checksum = self.checksum.wrapping_add(term);
        Ok(patches)
    }
}

/// What a slot with this content adds to the checksum.
fn term(key: Key, value: &[u8]) -> u64 {
    let content: [u8; 16] = digest(&SHA256, value).as_ref().first_chunk().copied().unwrap_or_default();
    let placed = [&key.file.to_be_bytes()[..], &(key.slot as u32).to_be_bytes(), &content].concat();
    u64::from_be_bytes(digest(&SHA256, &placed).as_ref().first_chunk().copied().unwrap_or_default())
}

fn decode(file: u64, mut bytes: &[u8]) -> Option<File> {
    let kind = match take(&mut bytes)? {
        [b'd'] => Kind::Directory,
        [b'f'] => Kind::File,
        [b'l'] => Kind::Link,
        _ => return None,
    };
    let entry = Entry {
        file,
        kind: kind.into(),
        mode: u32::from_be_bytes(take(&mut bytes)?),
        user: u32::from_be_bytes(take(&mut bytes)?),
        group: u32::from_be_bytes(take(&mut bytes)?),
        modified_nanos: Some(i64::from_be_bytes(take(&mut bytes)?)).filter(|nanos| *nanos != 0),
        size: Some(u64::from_be_bytes(take(&mut bytes)?)).filter(|size| *size <= MAX_BYTES)?,
        ..Entry::default()
    };
    let block_size = u32::from_be_bytes(take(&mut bytes)?).into();
    let length = u32::from_be_bytes(take(&mut bytes)?);
    let (path, target) = bytes.split_at_checked(length as usize)?;
    Some(File { path: path.to_vec(), entry: Entry { target: target.to_vec(), ..entry }, block_size })
}

fn hex(text: &str, width: usize) -> Option<u64> {
    u64::from_str_radix(text, 16).ok().filter(|_| text.len() == width)
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

//! Keeps the changed bytes until they are stored: in memory, and beyond that in an unnamed file.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use outrigger_files::{Extent, Names, Spool};
use rustix::fs::OFlags;

use crate::contents::{as_owner_of, open};

const MEMORY_BYTES: usize = 8 << 20;

/// The staged bytes of one cut.
#[derive(Debug)]
pub struct FileSpool {
    /// Without one it keeps nothing, and a [`Reread`] takes its place.
    pub(crate) directory: Option<PathBuf>,
    /// It has the first `spilled` bytes, and `memory` the rest.
    file: Option<File>,
    spilled: u64,
    memory: Vec<u8>,
}

impl FileSpool {
    /// What does not fit in memory goes to an unnamed file in this directory.
    pub const fn new(directory: PathBuf) -> Self {
        Self { directory: Some(directory), file: None, spilled: 0, memory: Vec::new() }
    }

    pub(crate) fn clear(&mut self) {
        self.file = None;
        self.spilled = 0;
        self.memory.clear();
    }
}

impl Spool for FileSpool {
    fn keep(&mut self, bytes: &[u8]) -> io::Result<Extent> {
        let Some(directory) = &self.directory else { return Ok(Extent { offset: 0, length: bytes.len() }) };
        if self.memory.len() + bytes.len() > MEMORY_BYTES {
            let file = self
                .file
                .take()
                .map_or_else(|| as_owner_of(directory, || tempfile::tempfile_in(directory)), Ok)?;
            self.file.insert(file).write_all_at(&self.memory, self.spilled)?;
            self.spilled += self.memory.len() as u64;
            self.memory.clear();
        }
        let offset = self.spilled + self.memory.len() as u64;
        self.memory.extend_from_slice(bytes);
        Ok(Extent { offset, length: bytes.len() })
    }

    fn read(&self, _: u64, _: u64, Extent { offset, length }: Extent, to: &mut Vec<u8>) -> io::Result<()> {
        if let Some(start) = offset.checked_sub(self.spilled) {
            let kept = self.memory.get(start as usize..start as usize + length);
            to.extend_from_slice(kept.ok_or(io::ErrorKind::UnexpectedEof)?);
            return Ok(());
        }
        let mut bytes = vec![0; length];
        self.file.as_ref().ok_or(io::ErrorKind::UnexpectedEof)?.read_exact_at(&mut bytes, offset)?;
        to.append(&mut bytes);
        Ok(())
    }
}

/// Reads the staged bytes from their files again, so that an import needs no room for a copy.
pub(crate) struct Reread<'a> {
    pub(crate) root: &'a Path,
    pub(crate) names: &'a Names,
    /// The file that was read last.
    pub(crate) current: RefCell<(u64, Option<File>)>,
}

impl Spool for Reread<'_> {
    fn keep(&mut self, bytes: &[u8]) -> io::Result<Extent> {
        Ok(Extent { offset: 0, length: bytes.len() })
    }

    fn read(
        &self,
        file: u64,
        offset: u64,
        Extent { length, .. }: Extent,
        to: &mut Vec<u8>,
    ) -> io::Result<()> {
        let mut current = self.current.borrow_mut();
        if current.0 != file {
            *current = (file, None);
            let path = self.root.join(self.names.path(file).unwrap_or_default());
            current.1 = open(&path, OFlags::empty())?.map(|(handle, _)| handle);
        }
        let start = to.len();
        to.resize(start + length, 0);
        // If the file is gone or shorter, the hash differs.
        current.1.as_ref().map_or(Ok(0), |handle| handle.read_at(to.split_at_mut(start).1, offset)).map(drop)
    }

    fn reads_again(&self) -> bool {
        true
    }
}

//! Keeps the changed bytes until they are stored: in memory, and beyond that in an unnamed file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use outrigger_files::{Extent, Spool};

const MEMORY_BYTES: usize = 8 << 20;

/// The staged bytes of one cut.
#[derive(Debug)]
pub struct FileSpool {
    directory: PathBuf,
    /// It has the first `spilled` bytes, and `memory` the rest.
    file: Option<File>,
    spilled: u64,
    memory: Vec<u8>,
}

impl FileSpool {
    pub(crate) const fn new(directory: PathBuf) -> Self {
        Self { directory, file: None, spilled: 0, memory: Vec::new() }
    }

    pub(crate) fn clear(&mut self) {
        self.file = None;
        self.spilled = 0;
        self.memory.clear();
    }
}

impl Spool for FileSpool {
    fn keep(&mut self, bytes: &[u8]) -> io::Result<Extent> {
        if self.memory.len() + bytes.len() > MEMORY_BYTES {
            let file = self.file.take().map_or_else(|| tempfile::tempfile_in(&self.directory), Ok)?;
            self.file.insert(file).write_all_at(&self.memory, self.spilled)?;
            self.spilled += self.memory.len() as u64;
            self.memory.clear();
        }
        let offset = self.spilled + self.memory.len() as u64;
        self.memory.extend_from_slice(bytes);
        Ok(Extent { offset, length: bytes.len() })
    }

    fn read(&self, Extent { offset, length }: Extent, to: &mut Vec<u8>) -> io::Result<()> {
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

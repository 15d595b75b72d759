//! Keeps the content of changed blocks until they are stored: in memory, and beyond that in an unnamed file.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use outrigger_files::{Block, Draft, Entry, Extent, Hash, Kind, LimitError, MAX_BYTES, Tree};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use crate::error::CaptureError;

const MEMORY_BYTES: usize = 2 << 20;
/// How much of a file is read at once. It is a multiple of every block size.
const READ_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) tree: Tree,
    /// A directory for temporary files.
    pub(crate) scratch: PathBuf,
    /// It has the first `spilled` bytes, and `memory` the rest.
    file: Option<File>,
    spilled: u64,
    memory: Vec<u8>,
}

impl Stage {
    pub(crate) const fn new(tree: Tree, scratch: PathBuf) -> Self {
        Self { tree, scratch, file: None, spilled: 0, memory: Vec::new() }
    }

    /// Keeps a block, unless it is stored with this content.
    pub(crate) fn keep(
        &mut self,
        path: &Path,
        block_size: u32,
        number: u32,
        content: &[u8],
    ) -> io::Result<Option<Block>> {
        let hash = Hash::of(content);
        if self.tree.has_block(path, block_size, number, hash) {
            return Ok(None);
        }
        if self.memory.len() + content.len() > MEMORY_BYTES {
            let file = match self.file.take() {
                Some(file) => file,
                None => {
                    fs::create_dir_all(&self.scratch).and_then(|()| tempfile::tempfile_in(&self.scratch))?
                }
            };
            self.file.insert(file).write_all_at(&self.memory, self.spilled)?;
            self.spilled = self.end();
            self.memory.clear();
        }
        let extent = Extent { offset: self.end(), length: u32::try_from(content.len()).unwrap_or(u32::MAX) };
        self.memory.extend_from_slice(content);
        Ok(Some(Block { hash, extent }))
    }

    /// Compares the first `entry.size` bytes of a file with the stored blocks. The draft is shorter if the file has become so.
    pub(crate) fn compare(&mut self, path: &Path, file: &File, entry: Entry) -> Result<Draft, CaptureError> {
        if entry.size > MAX_BYTES {
            return Err(LimitError::Bytes { bytes: entry.size, largest: path.to_owned() }.into());
        }
        let length = entry.size;
        let mut draft = Draft { entry: Entry { size: 0, ..entry }, blocks: [].into() };
        let block_size = draft.entry.block_size;
        let mut buffer = vec![0; READ_BYTES.min(usize::try_from(length).unwrap_or(usize::MAX))];
        while draft.entry.size < length {
            buffer.truncate(usize::try_from(length - draft.entry.size).unwrap_or(usize::MAX));
            let read = read_at(file, &mut buffer, draft.entry.size).map_err(CaptureError::io(path))?;
            for (number, content) in (draft.entry.blocks()..).zip(read.chunks(block_size as usize)) {
                let block = self.keep(path, block_size, number, content).map_err(CaptureError::io(path))?;
                draft.blocks.extend(block.map(|block| (number, block)));
            }
            draft.entry.size += read.len() as u64;
            if read.len() < buffer.len() {
                break;
            }
        }
        Ok(draft)
    }

    pub(crate) fn read(&self, Extent { offset, length }: Extent) -> io::Result<Vec<u8>> {
        if let Some(start) = offset.checked_sub(self.spilled) {
            let rest = self.memory.get(usize::try_from(start).unwrap_or(usize::MAX)..);
            return Ok(rest
                .and_then(|rest| rest.get(..length as usize))
                .ok_or(io::ErrorKind::UnexpectedEof)?
                .to_vec());
        }
        let mut content = vec![0; length as usize];
        self.file.as_ref().ok_or(io::ErrorKind::UnexpectedEof)?.read_exact_at(&mut content, offset)?;
        Ok(content)
    }

    /// Where the next block will be.
    pub(crate) const fn end(&self) -> u64 {
        self.spilled + self.memory.len() as u64
    }

    /// Drops the blocks from an earlier [`Self::end`] on.
    pub(crate) fn rewind(&mut self, end: u64) {
        self.memory.truncate(usize::try_from(end.saturating_sub(self.spilled)).unwrap_or(usize::MAX));
        self.spilled = self.spilled.min(end);
        self.file.take_if(|_| end == 0);
    }
}

/// The entry for a file's metadata, without a time.
pub(crate) fn entry(kind: Kind, metadata: &Metadata, block_size: u32) -> Entry {
    let size = if kind == Kind::File { metadata.len() } else { 0 };
    let mode = metadata.mode() & 0o7777;
    Entry { kind, mode, user: metadata.uid(), group: metadata.gid(), modified_nanos: 0, size, block_size }
}

/// Opens a regular file for reading. Returns `None` if there is none, as when it was just replaced by a link or a FIFO.
pub(crate) fn open(path: &Path) -> io::Result<Option<File>> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match rustix::fs::open(path, flags, Mode::empty()) {
        Ok(file) => File::from(file),
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NXIO | Errno::NAMETOOLONG) => {
            return Ok(None);
        }
        Err(error) => return Err(error.into()),
    };
    Ok(file.metadata()?.is_file().then_some(file))
}

/// Fills the buffer, or reads up to the end of the file.
pub(crate) fn read_at<'a>(file: &File, buffer: &'a mut [u8], offset: u64) -> io::Result<&'a [u8]> {
    let mut filled = 0;
    while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + filled as u64)? {
            0 => break,
            read => filled += read,
        }
    }
    Ok(buffer.get(..filled).unwrap_or_default())
}

/// The first bytes of a file, if it has that many.
pub(crate) fn first_bytes<const N: usize>(file: &File) -> io::Result<Option<[u8; N]>> {
    Ok(read_at(file, &mut [0; N], 0)?.first_chunk().copied())
}

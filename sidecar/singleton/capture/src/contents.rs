//! Reads ranges of a file in pieces of at most a chunk, and skips its holes.

use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use outrigger_files::{BLOCK_BYTES, CHUNK_BYTES, ChunkId, Entry, Hashes, Inode, Piece};
use outrigger_seccomp::as_user;
use rustix::fs::{Mode, OFlags, SeekFrom};
use rustix::io::Errno;

/// A regular file that is open for reading.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source<'a> {
    pub(crate) handle: &'a File,
    /// Its number.
    pub(crate) file: u64,
    /// What lies beyond counts as zeros, even if the file has grown since.
    pub(crate) size: u64,
}

#[derive(Debug)]
pub(crate) enum Part<'a> {
    Data(Piece<'a>),
    /// Whole chunks of zeros.
    Hole(Range<u64>),
}

impl Source<'_> {
    /// Visits the blocks that overlap a range. One that reaches the file's end includes all that lies beyond.
    pub(crate) fn read(
        self,
        range: &Range<u64>,
        buffer: &mut Vec<u8>,
        mut visit: impl FnMut(Part<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let last_end = self.size.next_multiple_of(CHUNK_BYTES);
        let end = if range.end < self.size { range.end.next_multiple_of(BLOCK_BYTES) } else { last_end };
        let mut offset = range.start - range.start % BLOCK_BYTES;
        while offset < end {
            let chunk_end = (offset + 1).next_multiple_of(CHUNK_BYTES);
            if offset.is_multiple_of(CHUNK_BYTES) && chunk_end < end {
                let data = self.next_data(offset).min(end);
                if data >= chunk_end {
                    let hole = offset..data - data % CHUNK_BYTES;
                    offset = hole.end;
                    visit(Part::Hole(hole))?;
                    continue;
                }
            }
            let range = offset..chunk_end.min(end);
            offset = range.end;
            visit(Part::Data(self.piece(range, buffer)?))?;
        }
        if range.end < self.size { Ok(()) } else { visit(Part::Hole(last_end..u64::MAX)) }
    }

    pub(crate) fn piece<'b>(self, range: Range<u64>, buffer: &'b mut Vec<u8>) -> io::Result<Piece<'b>> {
        let length = range.end.min(self.size).saturating_sub(range.start) as usize;
        buffer.resize(buffer.len().max(length), 0);
        let mut filled = 0;
        while let Some(rest) = buffer.get_mut(filled..length).filter(|rest| !rest.is_empty()) {
            match self.handle.read_at(rest, range.start + filled as u64)? {
                0 => break,
                read => filled += read,
            }
        }
        Ok(Piece { file: self.file, range, data: buffer.get(..filled).unwrap_or_default() })
    }

    /// Waits for a write or a truncation that is under way. It has the inode's lock, which XFS takes for a read, and the other file
    /// systems for `SEEK_DATA`.
    pub(crate) fn await_writes(self) {
        self.next_data(0);
        drop(self.handle.read_at(&mut [0], 0));
    }

    fn next_data(self, offset: u64) -> u64 {
        match rustix::fs::seek(self.handle, SeekFrom::Data(offset)) {
            Ok(data) => data,
            Err(Errno::NXIO) => u64::MAX,
            Err(_) => offset,
        }
    }
}

/// Makes the hashes describe a file as it is on disk. `note` gets each chunk, and whether it has differed.
///
/// # Errors
/// If the file cannot be read, or has more links than its entry.
pub fn compare_file(
    path: &Path,
    entry: &Entry,
    (hashes, buffer): (&mut Hashes, &mut Vec<u8>),
    note: &mut impl FnMut(ChunkId, bool),
) -> io::Result<()> {
    let opened = open(path, OFlags::empty())?.filter(|(_, found)| found.nlink() <= entry.names.len() as u64);
    let (handle, _) = opened.ok_or_else(|| io::Error::other("it was removed or linked"))?;
    Source { handle: &handle, file: entry.file, size: entry.size }.read(&(0..u64::MAX), buffer, |part| {
        match part {
            Part::Data(piece) => {
                note(ChunkId::at(entry.file, piece.range.start), !hashes.learn(&piece).is_empty())
            }
            Part::Hole(range) => {
                while let Some(chunk) = hashes.clear_first(ChunkId::within(entry.file, &range)) {
                    note(chunk, true);
                }
            }
        }
        Ok(())
    })
}

/// Opens a path for reading, without following a link at its end or waiting for a FIFO's writer. Returns `None` if no such thing is there.
pub(crate) fn open(path: &Path, flags: OFlags) -> io::Result<Option<(File, Metadata)>> {
    let flags = flags | OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    match as_owner_of(path, || Ok(File::from(rustix::fs::open(path, flags, Mode::empty())?))) {
        Ok(file) => file.metadata().map(|metadata| Some((file, metadata))),
        Err(error) if is_gone(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Repeats a denied access as the user who owns the path, or the directory that hides it.
///
/// A container's root may lack `CAP_DAC_OVERRIDE`. It then cannot read what the program has written as another user.
///
/// # Errors
/// Those of the access.
pub fn as_owner_of<T>(path: &Path, mut access: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    match access() {
        Err(denied)
            if denied.kind() == io::ErrorKind::PermissionDenied && rustix::process::geteuid().is_root() =>
        {
            let nearest = path.ancestors().find_map(|path| path.metadata().ok()).ok_or(denied)?;
            as_user([nearest.uid(), nearest.gid()], access)
        }
        result => result,
    }
}

/// The device and the inode number of a file.
pub fn inode_of(metadata: &Metadata) -> Inode {
    Inode { device: metadata.dev(), number: metadata.ino() }
}

/// The time of a file's last change in nanoseconds since 1970.
pub fn modified_nanos(metadata: &Metadata) -> i64 {
    metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec())
}

/// Precedes a lookup in the directory, and makes it fail at random in a test. The kernel never says wrongly that a name is missing.
pub(crate) fn lookup() -> io::Result<()> {
    outrigger_seccomp::observation().map_err(|_| Errno::MFILE.into())
}

/// Whether the error says that the path names nothing, or something of another kind.
pub(crate) fn is_gone(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NXIO))
}

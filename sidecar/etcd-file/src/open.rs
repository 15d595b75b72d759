//! Opens a snapshot file: decompresses it if necessary, gives access to its buckets, and verifies its checksum.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::panic::resume_unwind;
use std::path::Path;
use std::thread;
use std::time::Instant;

use outrigger_bolt::{ReadAt, Reader};
use outrigger_text::LogThrottle;
use rustix::fs::FallocateFlags;

use super::errors::{FileError, Problem};
use super::unpack::{Compression, Unpacker, head};
use super::{CHECKSUM_BYTES, MAX_QUOTA_BYTES, SECTOR_BYTES, longest};

/// The name that `--log-level` directives use for this module.
const LOG_TARGET: &str = "outrigger_sidecar::etcd_file::open";

/// The first bytes of a file that age has encrypted. Importing them from `outrigger-backup` would make the server wait for that crate.
const AGE_MAGIC: &[u8] = b"age-encryption.org/";

/// A bbolt file that only [`Self::verify`] can read.
#[derive(Debug)]
pub(super) struct Unverified<'a> {
    opened: Opened<'a>,
    /// The length that the checksum covers; `None` if there is none, or it is known to be right.
    covered_bytes: Option<u64>,
}

/// A bbolt file whose checksum, if it has one, is correct or is being verified.
#[derive(Debug)]
pub(super) struct Opened<'a> {
    pub(super) path: &'a Path,
    file: Source,
    /// The length of the file at `path`.
    pub(super) bytes: u64,
    /// The length after decompression; `None` if the file is not compressed.
    pub(super) unpacked_bytes: Option<u64>,
    pub(super) has_checksum: bool,
}

impl<'a> Unverified<'a> {
    /// A compressed file is decompressed into an unlinked file in `work_dir`, up to the length that the quota allows.
    pub(super) fn open(path: &'a Path, quota_bytes: u64, work_dir: &Path) -> Result<Self, FileError> {
        let failed = |source| FileError::Io { path: path.to_owned(), source };
        // Opening a pipe would wait for its other end.
        if !std::fs::metadata(path).map_err(failed)?.is_file() {
            return Err(Problem::Content("it is not a regular file").at(path));
        }
        let mut file = File::open(path).map_err(failed)?;
        let bytes = file.metadata().map_err(failed)?.len();
        let head = head(&mut file).map_err(failed)?;
        file.rewind().map_err(failed)?;
        if head.starts_with(AGE_MAGIC) {
            return Err(Problem::Content("it is encrypted; decrypt it with `age --decrypt` first").at(path));
        }
        let mut unpacked_bytes = None;
        if !outrigger_bolt::begins_as_one(&head) {
            let unknown = Problem::Content("it does not begin as one; `etcdctl snapshot save` writes them");
            let compression = Compression::detect(&head).ok_or_else(|| unknown.at(path))?;
            let limit_bytes = longest(quota_bytes.min(MAX_QUOTA_BYTES));
            file = Unpacker { path, compression, work_dir, limit_bytes }.unpack(file)?;
            unpacked_bytes = Some(file.metadata().map_err(failed)?.len());
        }
        let length = unpacked_bytes.unwrap_or(bytes);
        let has_checksum = length % SECTOR_BYTES == CHECKSUM_BYTES;
        // A file of pages alone is a multiple of them: anything else was cut.
        if !has_checksum && length % SECTOR_BYTES != 0 {
            return Err(FileError::Checksum { path: path.to_owned() });
        }
        let opened = Opened { path, file: Source::new(file), bytes, unpacked_bytes, has_checksum };
        Ok(Self { opened, covered_bytes: has_checksum.then(|| length - CHECKSUM_BYTES) })
    }

    /// Opens a file that this process has just saved. Saving read it back for its checksum, which is not computed again.
    pub(super) fn just_saved(path: &'a Path) -> Result<Self, FileError> {
        let failed = |source| FileError::Io { path: path.to_owned(), source };
        let file = File::open(path).map_err(failed)?;
        let bytes = file.metadata().map_err(failed)?.len();
        let opened =
            Opened { path, file: Source::new(file), bytes, unpacked_bytes: None, has_checksum: true };
        Ok(Self { opened, covered_bytes: None })
    }

    /// Runs `pass` while another thread verifies the checksum. A wrong checksum overrides the pass's result.
    pub(super) fn verify<T>(
        self,
        pass: impl FnOnce(&Opened<'a>) -> Result<T, Problem>,
    ) -> Result<(Opened<'a>, T), FileError> {
        let Self { opened, covered_bytes } = self;
        let (path, file) = (opened.path, &opened.file.file);
        let failed = |source| FileError::Io { path: path.to_owned(), source };
        let found = thread::scope(|scope| {
            let check = move || covered_bytes.map_or(Ok(true), |length| is_whole(file, length));
            let check = thread::Builder::new().spawn_scoped(scope, check).map_err(failed)?;
            let found = pass(&opened);
            if !check.join().unwrap_or_else(|panic| resume_unwind(panic)).map_err(failed)? {
                return Err(FileError::Checksum { path: path.to_owned() });
            }
            found.map_err(|problem| problem.at(path))
        })?;
        Ok((opened, found))
    }
}

impl Opened<'_> {
    /// Makes the file writable, so that [`Buckets::consuming`] can free its pages.
    pub(super) fn make_writable(&mut self) -> io::Result<()> {
        if self.unpacked_bytes.is_none() {
            self.file = Source::new(File::options().read(true).write(true).open(self.path)?);
        }
        Ok(())
    }

    pub(super) fn buckets(&self) -> Result<Buckets<'_>, Problem> {
        let reader = Reader::open(&self.file, self.unpacked_bytes.unwrap_or(self.bytes))?;
        Ok(Buckets { reader, source: &self.file, consumes: false })
    }
}

/// How much that was read in order is freed at once.
const FREED_BYTES: u64 = 8 << 20;

/// The pages of a file. It logs the progress of long passes.
#[derive(Debug)]
struct Source {
    file: File,
    /// While pages are consumed, those that were read and are not freed yet.
    spent: RefCell<Option<Range<u64>>>,
    lines: Cell<LogThrottle>,
}

impl Source {
    fn new(file: File) -> Self {
        Self { file, spent: RefCell::default(), lines: Cell::new(LogThrottle::for_progress()) }
    }

    /// On a file system without holes the space stays taken, and the restore fails if it needs that space.
    fn free(&self, spent: Range<u64>) {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        rustix::fs::fallocate(&self.file, flags, spent.start, spent.end - spent.start).unwrap_or_default();
    }
}

impl ReadAt for Source {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        self.file.read_at(buffer, at)?;
        if let Some(spent) = &mut *self.spent.borrow_mut() {
            if spent.end != at || spent.end - spent.start >= FREED_BYTES {
                self.free(std::mem::replace(spent, at..at));
            }
            spent.end += buffer.len() as u64;
        }
        let mut lines = self.lines.get();
        if lines.admit(Instant::now()).is_some() {
            let total_mib = self.file.metadata()?.len() >> 20;
            tracing::info!(target: LOG_TARGET, at_mib = at >> 20, total_mib, "reading a snapshot file");
        }
        self.lines.set(lines);
        Ok(())
    }
}

/// Only this uses the file's position: pages are read at their offsets.
fn is_whole(mut file: &File, length: u64) -> io::Result<bool> {
    file.rewind()?;
    let checksum = super::checksum(file.take(length))?;
    let mut expected = Vec::new();
    file.seek(SeekFrom::Start(length))?;
    file.read_to_end(&mut expected)?;
    Ok(checksum.as_ref() == expected)
}

/// The buckets of a file, by name. A missing bucket reads as empty.
#[derive(Debug)]
pub(super) struct Buckets<'a> {
    reader: Reader<'a, Source>,
    source: &'a Source,
    consumes: bool,
}

impl Buckets<'_> {
    /// With `consumes`, a bucket's pages are freed as they are read, so it can be read only once.
    pub(super) const fn consuming(self, consumes: bool) -> Self {
        Self { consumes, ..self }
    }

    pub(super) fn has(&self, name: &str) -> Result<bool, Problem> {
        Ok(self.reader.bucket(name)?.is_some())
    }

    /// Passes each key and value to `take`, in key order, with one page in memory at a time.
    pub(super) fn each(
        &self,
        name: &str,
        take: impl FnMut(&[u8], &[u8]) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        let Some(bucket) = self.reader.bucket(name)? else { return Ok(()) };
        self.source.spent.replace(self.consumes.then_some(0..0));
        let taken = self.reader.pairs(&bucket, take);
        if let Some(spent) = self.source.spent.take() {
            self.source.free(spent);
        }
        taken
    }

    /// Looks up a key in a small bucket.
    pub(super) fn get(&self, name: &str, wanted: &[u8]) -> Result<Option<Vec<u8>>, Problem> {
        let mut found = None;
        self.each(name, |key, value| {
            if key == wanted {
                found = Some(value.to_vec());
            }
            Ok(())
        })?;
        Ok(found)
    }
}

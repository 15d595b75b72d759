//! Reads SQLite's write-ahead log (<https://sqlite.org/fileformat2.html#walformat>) and its index (<https://sqlite.org/walformat.html>).
//!
//! SQLite appends each changed page to the WAL as a *frame*. A checkpoint copies the frames into the database file, and the WAL then
//! starts again from its beginning, with a new *salt*. The frames of one salt are a *generation*. A reader that holds no lock can miss
//! the end of a generation, or a whole one. [`Position::is_continued`] decides whether it has.

/// The length of the WAL's header.
pub const HEADER_BYTES: usize = 32;
/// The length of the two copies of the index's header.
pub const INDEX_BYTES: usize = 96;
/// The length of the database's header.
pub const DATABASE_HEADER_BYTES: usize = 100;
const FRAME_HEADER_BYTES: usize = 24;

type Checksum = [u32; 2];

/// The beginning of a database file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseHeader {
    /// The page size.
    pub page_size: u32,
    /// Otherwise it has a rollback journal.
    pub uses_wal: bool,
    /// With a rollback journal, each commit changes this.
    pub change_counter: u32,
    /// The length that the file should have; 0 if the header does not say.
    pub length: u64,
}

impl DatabaseHeader {
    /// Returns `None` for any other kind of file.
    #[must_use]
    pub fn parse(bytes: &[u8; DATABASE_HEADER_BYTES]) -> Option<Self> {
        let page_size = match u16::from_be_bytes([bytes[16], bytes[17]]) {
            1 => 65_536,
            size => size.into(),
        };
        let change_counter = big_endian(bytes, 24);
        let pages = if big_endian(bytes, 92) == change_counter { big_endian(bytes, 28) } else { 0 };
        let length = u64::from(pages) * u64::from(page_size);
        let header = Self { page_size, uses_wal: bytes[19] == 2, change_counter, length };
        (bytes.starts_with(b"SQLite format 3\0") && is_page_size(page_size)).then_some(header)
    }
}

/// The header of the `-shm` file. A transaction is committed once this includes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Index {
    /// It rises by one with each commit, also across generations. It starts again when the index is rebuilt.
    pub commits: u32,
    /// The number of committed frames in this generation.
    pub frames: u32,
    salt: [u8; 8],
    checksum: Checksum,
}

impl Index {
    /// Returns `None` while SQLite builds the index or rewrites this header.
    #[must_use]
    pub fn parse(bytes: &[u8; INDEX_BYTES]) -> Option<Self> {
        let native = |at: usize| u32::from_ne_bytes(array(bytes, at));
        let sum = checksum([0, 0], &bytes[..40], cfg!(target_endian = "big"));
        let is_valid = bytes[..48] == bytes[48..] && bytes[12] == 1 && sum == [native(40), native(44)];
        let checksum = [native(24), native(28)];
        is_valid.then(|| Self { commits: native(8), frames: native(16), salt: array(bytes, 32), checksum })
    }
}

/// One page in the WAL.
#[derive(Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The page's number, from 0.
    pub block: u32,
    /// In the last frame of a transaction: the database's length in pages.
    pub commit: Option<u32>,
    /// The page.
    pub content: &'a [u8],
}

/// A place between two frames of a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The page size.
    pub page_size: u32,
    /// The number of frames before it.
    pub frames: u32,
    salt: [u8; 8],
    is_big_endian: bool,
    checksum: Checksum,
}

impl Cursor {
    /// The beginning of the generation with this header, if that is valid.
    #[must_use]
    pub fn start(header: &[u8; HEADER_BYTES]) -> Option<Self> {
        let magic = big_endian(header, 0);
        let is_big_endian = magic & 1 == 1;
        let checksum = checksum([0, 0], &header[..24], is_big_endian);
        let page_size = big_endian(header, 8);
        let is_valid = magic & !1 == 0x377f_0682
            && is_page_size(page_size)
            && checksum == [big_endian(header, 24), big_endian(header, 28)];
        is_valid.then(|| Self { page_size, frames: 0, salt: array(header, 16), is_big_endian, checksum })
    }

    /// The length of a frame.
    #[must_use]
    pub const fn frame_bytes(&self) -> usize {
        FRAME_HEADER_BYTES + self.page_size as usize
    }

    /// Where the next frame begins.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        HEADER_BYTES as u64 + self.frames as u64 * self.frame_bytes() as u64
    }

    /// Whether both are in one generation.
    #[must_use]
    pub fn shares_generation(&self, other: &Self) -> bool {
        self.salt == other.salt
    }

    /// Whether the index describes this generation.
    #[must_use]
    pub fn is_indexed_by(&self, index: &Index) -> bool {
        self.salt == index.salt && index.frames > 0
    }

    /// Whether this is the end of the last transaction of the index.
    #[must_use]
    pub fn is_at(&self, index: &Index) -> bool {
        self.is_indexed_by(index) && self.frames == index.frames && self.checksum == index.checksum
    }

    /// Moves over the next frame, unless that is torn or of another generation. Each frame's checksum includes the previous one's.
    pub fn advance<'a>(&mut self, frame: &'a [u8]) -> Option<Frame<'a>> {
        let (header, content) = frame.split_first_chunk::<FRAME_HEADER_BYTES>()?;
        if content.len() != self.page_size as usize || header[8..16] != self.salt {
            return None;
        }
        let block = big_endian(header, 0).checked_sub(1)?;
        let sum =
            checksum(checksum(self.checksum, &header[..8], self.is_big_endian), content, self.is_big_endian);
        if sum != [big_endian(header, 16), big_endian(header, 20)] {
            return None;
        }
        self.checksum = sum;
        self.frames += 1;
        Some(Frame { block, commit: Some(big_endian(header, 4)).filter(|pages| *pages > 0), content })
    }
}

/// How far a database has been read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The end of the last transaction that was read from the current generation, if it has one.
    pub cursor: Option<Cursor>,
    /// [`Index::commits`] at that time, unless the index may have been rebuilt since.
    pub commits: Option<u32>,
    /// The database file was written since it was last read in full.
    pub is_file_written: bool,
}

impl Position {
    /// Whether `next` was reached from here without missing a commit. `seen` transactions were read on the way.
    ///
    /// The index and the file must be described as they were *after* that reading.
    #[must_use]
    pub fn is_continued(&self, next: &Self, seen: u32) -> bool {
        let is_same_generation =
            self.cursor.zip(next.cursor).is_some_and(|(old, new)| old.shares_generation(&new));
        let is_counted =
            self.commits.zip(next.commits).is_some_and(|(old, new)| new.wrapping_sub(old) == seen);
        // A generation ends only after a checkpoint has written the file.
        let is_first_generation = self.cursor.is_none() && !next.is_file_written;
        is_same_generation || is_counted || is_first_generation
    }
}

const fn is_page_size(size: u32) -> bool {
    size.is_power_of_two() && size >= 512 && size <= 65_536
}

fn checksum([mut first, mut second]: Checksum, bytes: &[u8], is_big_endian: bool) -> Checksum {
    let word = if is_big_endian { u32::from_be_bytes } else { u32::from_le_bytes };
    for &[a, b, c, d, e, f, g, h] in bytes.as_chunks::<8>().0 {
        first = first.wrapping_add(word([a, b, c, d])).wrapping_add(second);
        second = second.wrapping_add(word([e, f, g, h])).wrapping_add(first);
    }
    [first, second]
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes.get(at..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
}

fn big_endian(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(array(bytes, at))
}

//! Finds databases that were damaged on their way to an import. It writes to none of their files.
//!
//! A database as a crash has left it must pass. The offsets are those of <https://sqlite.org/fileformat.html>.

use std::collections::HashSet;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, ffi};

use super::{
    HEADER, INDEX, JOURNAL, JOURNAL_MAGIC, WAL, database_of, first_bytes, is_database, open, sibling,
};

const HEADER_BYTES: usize = 100;
const CHANGE_COUNTER: usize = 24;
const PAGE_COUNT: usize = 28;
const SCHEMA_COOKIE: usize = 40;
/// It is zero unless the database has `auto_vacuum`.
const LARGEST_ROOT: usize = 52;
const VALID_FOR: usize = 92;
const LEAF_TABLE: u8 = 13;
/// SQLite never writes the page that begins here.
const LOCK_OFFSET: u64 = 1 << 30;
/// Its last bit is the byte order of the checksums.
const WAL_MAGIC: u32 = 0x377f_0683;
const WAL_HEADER_BYTES: usize = 32;
const FRAME_HEADER_BYTES: usize = 24;
/// In a WAL's index: the number of committed frames, and of those that the database's file has.
const COMMITTED_FRAMES: usize = 16;
const COPIED_FRAMES: usize = 96;

/// Why a program would not find all its data in a database.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The file is shorter than its header says.
    #[error("the database {path:?} is cut off, with {bytes} of at least {expected} bytes")]
    CutOff {
        /// The database.
        path: PathBuf,
        /// Its length.
        bytes: u64,
        /// The length that it must have.
        expected: u64,
    },
    /// SQLite would discard the WAL.
    #[error("{0:?} has transactions, but its database is missing or empty")]
    Orphan(PathBuf),
    /// The index of the WAL has been copied without it.
    #[error(
        "{0:?} is missing or empty, but the -shm file shows that it had transactions which the database lacks"
    )]
    MissingWal(PathBuf),
    /// SQLite would mix the pages of the two.
    #[error("{0:?} is the WAL of another database, or was copied at another time than its database")]
    ForeignWal(PathBuf),
    /// SQLite's own check has failed.
    #[error("the database {path:?}{} is damaged ({finding})", if *has_wal { " with its WAL" } else { "" })]
    Malformed {
        /// The database.
        path: PathBuf,
        /// Whether it was read with a WAL, which may be another database's.
        has_wal: bool,
        /// SQLite's message.
        finding: String,
    },
}

/// Checks each database among these paths.
///
/// # Errors
/// The first damage.
pub fn check_all(root: &Path, paths: impl IntoIterator<Item = PathBuf>) -> Result<(), Damage> {
    for path in paths {
        let file = root.join(&path);
        if is_database(&file) {
            check(&file, &path)?;
        } else if let Some(database) = database_of(&file)
            && database.symlink_metadata().ok().is_none_or(|found| found.len() == 0)
            && Wal::read(&file, &[]).is_some()
        {
            return Err(Damage::Orphan(path));
        }
    }
    Ok(())
}

fn check(file: &Path, path: &Path) -> Result<(), Damage> {
    let bytes = file.metadata().map_or(0, |found| found.len());
    let cut_off = |expected| Damage::CutOff { path: path.to_owned(), bytes, expected };
    let header: [u8; HEADER_BYTES] = first_bytes(file).ok_or_else(|| cut_off(512))?;
    // The file only begins like a database.
    let Some(page_bytes) = page_bytes(&header) else { return Ok(()) };
    let mut first_page = vec![0; page_bytes as usize];
    open(file).and_then(|file| file.read_exact_at(&mut first_page, 0)).map_err(|_| cut_off(page_bytes))?;
    let is_count_valid = word(&header, CHANGE_COUNTER) == word(&header, VALID_FOR);
    let pages = if is_count_valid { word(&header, PAGE_COUNT).into() } else { bytes.div_ceil(page_bytes) };
    let check_length =
        |pages: u64| if bytes < pages * page_bytes { Err(cut_off(pages * page_bytes)) } else { Ok(()) };

    // A commit was interrupted. SQLite could check the database only after a rollback, and the journal has its former size.
    if let Some(journal) =
        first_bytes::<20>(&sibling(file, JOURNAL)).filter(|it| it.starts_with(&JOURNAL_MAGIC))
    {
        return check_length(pages.min(word(&journal, 16).into()));
    }
    let wal = Wal::read(&sibling(file, WAL), &first_page);
    if wal.as_ref().is_some_and(|wal| !wal.continues(&first_page)) {
        return Err(Damage::ForeignWal(sibling(path, WAL)));
    }
    if wal.is_none()
        && first_bytes::<100>(&sibling(file, INDEX))
            .is_some_and(|index| word(&index, COMMITTED_FRAMES) != word(&index, COPIED_FRAMES))
    {
        return Err(Damage::MissingWal(sibling(path, WAL)));
    }
    // A checkpoint writes the first page before it extends the file.
    let checkpointed = wal.as_ref().filter(|wal| wal.has_same_first_page);
    check_length(checkpointed.map_or(pages, |wal| wal.last_absent(pages.min(wal.page_count))))?;
    if wal.as_ref().is_some_and(|wal| bytes < wal.last_absent(wal.page_count) * page_bytes) {
        return Err(Damage::ForeignWal(sibling(path, WAL)));
    }
    let has_wal = wal.is_some();
    malformation(file, has_wal)
        .map_or(Ok(()), |finding| Err(Damage::Malformed { path: path.to_owned(), has_wal, finding }))
}

/// The committed frames of a WAL.
#[derive(Debug, Default)]
struct Wal {
    page_bytes: usize,
    pages: HashSet<u64>,
    /// The size of the database after the last commit.
    page_count: u64,
    /// Its earliest version of the database's first page.
    first_page: Option<Vec<u8>>,
    /// One of its versions is the one in the database's file.
    has_same_first_page: bool,
}

impl Wal {
    /// `None` if the file is no WAL, or has no commit.
    fn read(path: &Path, first_page: &[u8]) -> Option<Self> {
        let header: [u8; WAL_HEADER_BYTES] =
            first_bytes(path).filter(|header| word(header, 0) | 1 == WAL_MAGIC)?;
        let page_bytes = Some(word(&header, 8) as usize).filter(|bytes| (512..=65_536).contains(bytes))?;
        let (file, mut frame) = (open(path).ok()?, vec![0; FRAME_HEADER_BYTES + page_bytes]);
        let (mut wal, mut pages, mut uncommitted) =
            (Self { page_bytes, ..Self::default() }, Vec::new(), None);
        for index in 0.. {
            let offset = WAL_HEADER_BYTES as u64 + index * frame.len() as u64;
            // Frames with other salts are left from before the WAL started over.
            if file.read_exact_at(&mut frame, offset).is_err() || frame.get(8..16) != header.get(16..24) {
                break;
            }
            pages.push(u64::from(word(&frame, 0)));
            if word(&frame, 0) == 1 {
                uncommitted = frame.get(FRAME_HEADER_BYTES..).map(<[u8]>::to_vec);
            }
            if word(&frame, 4) != 0 {
                wal.pages.extend(pages.drain(..));
                wal.page_count = word(&frame, 4).into();
                wal.has_same_first_page |= uncommitted.as_deref() == Some(first_page);
                wal.first_page = wal.first_page.or(uncommitted.take());
            }
        }
        (!wal.pages.is_empty()).then_some(wal)
    }

    /// The last page up to this one that only the database's file can have.
    fn last_absent(&self, last: u64) -> u64 {
        let unused = LOCK_OFFSET / self.page_bytes as u64 + 1;
        (1..=last).rfind(|page| !self.pages.contains(page) && *page != unused).unwrap_or(0)
    }

    /// A WAL does not name its database. But the file's first page is either one that a checkpoint has copied from the WAL, or the
    /// predecessor of the WAL's earliest one.
    fn continues(&self, page: &[u8]) -> bool {
        let is_in_wal_mode = page.get(19) == Some(&2);
        is_in_wal_mode
            && self.page_bytes == page.len()
            && (self.has_same_first_page || self.first_page.as_ref().is_none_or(|next| follows(next, page)))
    }
}

/// Whether one transaction can turn a first page into the next.
fn follows(next: &[u8], page: &[u8]) -> bool {
    let increase = |offset| word(next, offset).wrapping_sub(word(page, offset)).cast_signed();
    // The rest of a leaf is the schema, up to the bytes that are reserved for extensions.
    let schema = HEADER_BYTES..page.len() - page.get(20).map_or(0, |reserved| usize::from(*reserved));
    let has_same_schema =
        page.get(HEADER_BYTES) != Some(&LEAF_TABLE) || next.get(schema.clone()) == page.get(schema);
    // Only `VACUUM`, which raises the cookie, and `auto_vacuum` move pages or remove them.
    let may_move_pages = increase(SCHEMA_COOKIE) > 0 || word(page, LARGEST_ROOT) != 0;
    (0..=1).contains(&increase(CHANGE_COUNTER))
        && increase(SCHEMA_COOKIE) >= 0
        && (may_move_pages || (has_same_schema && increase(PAGE_COUNT) >= 0))
}

/// What SQLite finds wrong with the pages. A database that it cannot check, as without the program's functions, passes.
fn malformation(file: &Path, has_wal: bool) -> Option<String> {
    let path = file.canonicalize().ok()?;
    let escaped =
        Vec::from_iter(path.as_os_str().as_bytes().iter().map(|byte| format!("%{byte:02x}"))).concat();
    // Without locks, and in exclusive mode, SQLite keeps the WAL's index in memory.
    let uri = format!("file:{escaped}?{}", if has_wal { "vfs=unix-none" } else { "immutable=1" });
    let checked =
        Connection::open_with_flags(uri, OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI)
            .and_then(|connection| {
                // Any order will do, because only findings about pages count.
                connection
                    .collation_needed(|connection, name| connection.create_collation(name, str::cmp))?;
                connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
                connection
                    .execute_batch("PRAGMA locking_mode=EXCLUSIVE; PRAGMA ignore_check_constraints=ON")?;
                connection.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0))
            });
    match checked {
        // Other findings are about the values, which no copy has changed.
        Ok(finding) => finding.strip_prefix("*** in database main ***\n").map(str::to_owned),
        Err(error) => {
            let code = error.sqlite_error().map(|error| error.extended_code.get());
            matches!(code, Some(ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB)).then(|| error.to_string())
        }
    }
}

/// `None` unless the header has the constants of every database.
fn page_bytes(header: &[u8; HEADER_BYTES]) -> Option<u64> {
    let [high, low, _, 1 | 2, _, 64, 32, 32, ..] = *header.get(HEADER.len()..)? else { return None };
    // 1 stands for 65,536.
    let bytes = (u64::from(high) << 8) | (u64::from(low) << 16);
    (bytes.is_power_of_two() && (512..=65_536).contains(&bytes)).then_some(bytes)
}

fn word(bytes: &[u8], offset: usize) -> u32 {
    bytes.get(offset..).and_then(<[u8]>::first_chunk).map_or(0, |word| u32::from_be_bytes(*word))
}

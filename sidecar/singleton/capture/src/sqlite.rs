//! The little that must be known about SQLite. Storing a database needs none of it.

mod check;

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use outrigger_files::{Name, Names};

pub use self::check::{Damage, check_all};
use crate::contents::as_owner_of;
use crate::error::DirectoryError;

/// What SQLite appends to a database's name for its other files.
const WAL: &str = "-wal";
const INDEX: &str = "-shm";
const JOURNAL: &str = "-journal";
/// Random digits follow it.
const SUPER_JOURNAL: &[u8] = b"-mj";
const HEADER: &[u8; 16] = b"SQLite format 3\0";
/// The first field of a WAL's index (<https://sqlite.org/walformat.html>).
const INDEX_VERSION: u32 = 3_007_000;
/// It ends a journal that names a super-journal (<https://sqlite.org/fileformat.html#the_rollback_journal>).
const JOURNAL_MAGIC: [u8; 8] = [0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7];

/// Whether another process has a lock on this file, as most databases take one.
#[must_use]
pub fn is_locked(path: &Path) -> bool {
    let is_held = |path: &Path| {
        let mut lock =
            libc::flock { l_type: libc::F_WRLCK as _, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
        open(path).is_ok_and(|file| {
            let is_known = fcntl(&file, FcntlArg::F_OFD_GETLK(&mut lock)).is_ok();
            (is_known && i32::from(lock.l_type) != libc::F_UNLCK)
                || matches!(file.try_lock_shared(), Err(fs::TryLockError::WouldBlock))
        })
    };
    is_held(path) || is_held(&sibling(path, INDEX))
}

/// The paths that may be a WAL, a journal or a super-journal.
pub fn companions(names: &Names) -> Vec<PathBuf> {
    let is_companion = |Name { name, .. }: &Name| {
        database_of(Path::new(OsStr::from_bytes(name))).is_some()
            || name.windows(3).any(|part| part == SUPER_JOURNAL)
    };
    names.all().filter(is_companion).filter_map(|name| names.path_of(&name)).collect()
}

/// Makes each database among these paths of an export one file, as it is after SQLite's recovery from a crash.
///
/// # Errors
/// If the files cannot be written. A database that SQLite refuses keeps its other files, so that nothing is lost.
pub fn recover_all(root: &Path, paths: &[PathBuf]) -> Result<(), DirectoryError> {
    adopt_journals(root, paths)?;
    for path in paths {
        let Some(database) = database_of(path).map(|database| root.join(database)) else { continue };
        let is_file = |path: &Path| path.symlink_metadata().is_ok_and(|found| found.is_file());
        if !is_file(&database) || !is_file(&root.join(path)) || !is_database(&database) {
            continue;
        }
        // The first read recovers. This one does not parse the schema, which may need the program's extensions.
        let recovered = rusqlite::Connection::open(&database).and_then(|connection| {
            connection.query_row("PRAGMA schema_version", [], |_| Ok(()))?;
            connection.close().map_err(|(_, error)| error)
        });
        // SQLite leaves a journal that it does not need.
        let journal = sibling(&database, JOURNAL);
        if recovered.is_ok() && is_file(&journal) && first_bytes(&journal).is_none_or(|[first]| first == 0) {
            fs::remove_file(&journal).map_err(DirectoryError::io(&journal))?;
        }
    }
    Ok(())
}

/// Settles the transactions over attached databases that were interrupted in another directory than this one.
///
/// Their journals name a super-journal by its absolute path, and count only while that exists. SQLite would not find it here, and would
/// keep half of such a transaction.
///
/// # Errors
/// If a journal cannot be changed.
pub fn adopt_journals(root: &Path, paths: &[PathBuf]) -> Result<(), DirectoryError> {
    for relative in paths.iter().filter(|path| path.as_os_str().as_bytes().ends_with(JOURNAL.as_bytes())) {
        let path = root.join(relative);
        let Some((name, end)) = super_journal(&path).filter(|(name, _)| !name.starts_with(root)) else {
            continue;
        };
        // Without the magic number it is an ordinary journal, which is played back. Without its first byte it counts as committed.
        let is_unfinished = paths.iter().any(|other| other.file_name() == name.file_name());
        as_owner_of(&path, || OpenOptions::new().write(true).custom_flags(libc::O_NOFOLLOW).open(&path))
            .and_then(|journal| journal.write_all_at(&[0], if is_unfinished { end - 1 } else { 0 }))
            .map_err(DirectoryError::io(&path))?;
    }
    Ok(())
}

/// The database to which a file of this name would belong.
#[must_use]
pub fn database_of(path: &Path) -> Option<&Path> {
    let bytes = path.as_os_str().as_bytes();
    let stem = [WAL, INDEX, JOURNAL].into_iter().find_map(|suffix| bytes.strip_suffix(suffix.as_bytes()))?;
    let name = stem.rsplit(|byte| *byte == b'/').next()?;
    (!matches!(name, b"" | b"." | b"..")).then(|| Path::new(OsStr::from_bytes(stem)))
}

/// Whether this is the index of a WAL. It is written through a mapping, and SQLite builds it again after a crash, so it is not stored.
pub(crate) fn is_index(path: &Path) -> bool {
    let has_wal = |wal: &Path| as_owner_of(wal, || wal.metadata()).is_ok();
    let is_short = |error: io::Error| error.kind() == io::ErrorKind::UnexpectedEof;
    path.as_os_str().as_bytes().ends_with(INDEX.as_bytes())
        && database_of(path).is_some_and(|database| has_wal(&sibling(database, WAL)))
        && read_start(path)
            .map_or_else(is_short, |first| matches!(u32::from_ne_bytes(first), 0 | INDEX_VERSION))
}

pub(crate) fn is_database(path: &Path) -> bool {
    first_bytes(path).as_ref() == Some(HEADER)
}

/// The super-journal that a journal names, and the journal's length. It ends with the name, its length, its checksum and the magic number.
fn super_journal(path: &Path) -> Option<(PathBuf, u64)> {
    let journal = open(path).ok()?;
    let end = journal.metadata().ok()?.len();
    let mut trailer = [0; 16];
    journal.read_exact_at(&mut trailer, end.checked_sub(16)?).ok()?;
    let length = u32::from_be_bytes(*trailer.first_chunk()?);
    if !trailer.ends_with(&JOURNAL_MAGIC) || length > libc::PATH_MAX.unsigned_abs() {
        return None;
    }
    let mut name = vec![0; length as usize];
    journal.read_exact_at(&mut name, end.checked_sub(16 + u64::from(length))?).ok()?;
    Some((OsStr::from_bytes(&name).into(), end))
}

fn sibling(database: &Path, suffix: &str) -> PathBuf {
    let mut name = database.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn open(path: &Path) -> io::Result<File> {
    as_owner_of(path, || {
        // Opening a FIFO would wake a process that waits to write to it.
        if !path.symlink_metadata()?.is_file() {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        OpenOptions::new().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path)
    })
}

fn first_bytes<const N: usize>(path: &Path) -> Option<[u8; N]> {
    read_start(path).ok()
}

fn read_start<const N: usize>(path: &Path) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    open(path).and_then(|file| file.read_exact_at(&mut bytes, 0)).map(|()| bytes)
}

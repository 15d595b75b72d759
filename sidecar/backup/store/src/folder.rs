//! A folder as a store, as a claim that is mounted.
//!
//! The claim may be written by others, too: every folder on the way to a file is opened by itself, and a symbolic link is never followed.

use std::ffi::CStr;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use rustix::fs::{
    AtFlags, Dir, FileType, Mode, OFlags, RenameFlags, mkdirat, openat, renameat, renameat_with, statat,
    unlinkat,
};
use rustix::io::Errno;

use crate::{StoreError, Stored, parts};

/// Folders within each other that are looked into.
const MAX_DEPTH: usize = 16;
const PIECE_BYTES: usize = 256 << 10;
/// What a file is called until it is whole.
const DRAFT: &str = ".part";
/// After so long without a write, a draft is one of an attempt that was killed.
const ABANDONED_SECONDS: i64 = 86_400;
/// The group may read them, because a claim's files belong to it (`fsGroup`): a restore may run under another user.
const FILE_MODE: Mode = Mode::from_raw_mode(0o640);
const FOLDER_MODE: Mode = Mode::from_raw_mode(0o750);
const FOLDER: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

#[derive(Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    root: OwnedFd,
    /// The folder of the last upload. An archive has too many files to search it for drafts at each one.
    cleared: Mutex<Option<String>>,
}

impl Folder {
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        // How the folder itself is reached is the caller's own business: only what is below it may be others'.
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let root = rustix::fs::open(path, flags, Mode::empty());
        let failed =
            |error: Errno| StoreError::Folder { path: path.to_owned(), done: "opened", source: error.into() };
        Ok(Self { path: path.to_owned(), root: root.map_err(failed)?, cleared: Mutex::default() })
    }

    pub(crate) fn put(&self, key: &str, from: &Path) -> Result<(), StoreError> {
        let local = |source| StoreError::Local { path: from.to_owned(), source };
        let mut from = File::open(from).map_err(local)?;
        let (folder, name) = self.folder_of(key, true)?;
        // Two processes may store the same record or segment at once, and neither may publish the other's draft.
        let draft = format!("{:016x}{DRAFT}", rand::random::<u64>());
        let path = key.strip_suffix(name).unwrap_or_default();
        let cleared = self.cleared.lock().unwrap_or_else(PoisonError::into_inner).replace(path.to_owned());
        let clears = name.ends_with(".db") || cleared.as_deref() != Some(path);
        let written = Self::write(&folder, &draft, &mut from, clears)
            .map_err(|source| self.failed(key, "written", source));
        let written = written.and_then(|()| self.publish(&folder, &draft, name, key));
        if written.is_err() {
            // The first error is the one to report.
            unlinkat(&folder, &draft, AtFlags::empty()).unwrap_or_default();
        }
        written
    }

    fn write(folder: &OwnedFd, draft: &str, from: &mut File, clears: bool) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mut file = File::from(openat(folder, draft, flags, FILE_MODE)?);
        // Each attempt has a name of its own, so nobody else would delete them.
        if clears {
            clear_drafts(folder, &file);
        }
        io::copy(from, &mut file)?;
        file.flush().and_then(|()| file.sync_all())
    }

    /// Gives a whole file its name, unless there is one with it.
    fn publish(&self, folder: &OwnedFd, draft: &str, name: &str, key: &str) -> Result<(), StoreError> {
        let renamed = match renameat_with(folder, draft, folder, name, RenameFlags::NOREPLACE) {
            // Some file systems of networks cannot do both at once. Another writer of this name has the same content.
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
                match statat(folder, name, AtFlags::SYMLINK_NOFOLLOW) {
                    Err(Errno::NOENT) => renameat(folder, draft, folder, name),
                    Ok(_) => Err(Errno::EXIST),
                    Err(error) => Err(error),
                }
            }
            renamed => renamed,
        };
        match renamed.and_then(|()| rustix::fs::fsync(folder)) {
            Ok(()) => Ok(()),
            Err(Errno::EXIST) => Err(StoreError::Exists(key.to_owned())),
            Err(error) => Err(self.failed(key, "written", error.into())),
        }
    }

    pub(crate) fn read(
        &self,
        key: &str,
        take: &mut impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), StoreError> {
        let failed = |source: io::Error| {
            let is_missing = source.kind() == io::ErrorKind::NotFound;
            if is_missing { StoreError::Missing(key.to_owned()) } else { self.failed(key, "read", source) }
        };
        let (folder, name) = self.folder_of(key, false)?;
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = openat(&folder, name, flags, Mode::empty()).map_err(|error| failed(error.into()))?;
        let mut file = File::from(file);
        if !file.metadata().map_err(failed)?.is_file() {
            return Err(StoreError::Missing(key.to_owned()));
        }
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match file.read(&mut piece).map_err(failed)? {
                0 => return Ok(()),
                read => take(piece.get(..read).unwrap_or_default()).map_err(StoreError::Kept)?,
            }
        }
    }

    pub(crate) fn each(&self, folder: &str, visit: &mut impl FnMut(Stored)) -> Result<(), StoreError> {
        let folder = folder.trim_matches('/');
        let opened = if folder.is_empty() {
            self.root.try_clone().map_err(|source| self.failed(folder, "listed", source))
        } else {
            self.walk(&parts(folder)?, false)
        };
        match opened {
            Ok(opened) => self.list_in(&opened, folder, MAX_DEPTH, visit),
            Err(StoreError::Missing(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn list_in(
        &self,
        folder: &OwnedFd,
        path: &str,
        depth: usize,
        visit: &mut impl FnMut(Stored),
    ) -> Result<(), StoreError> {
        let failed = |error: Errno| self.failed(path, "listed", error.into());
        for entry in Dir::read_from(folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            // Every key is text: this program cannot have written another name.
            let Ok(name) = entry.file_name().to_str() else { continue };
            if name == "." || name == ".." || name.ends_with(DRAFT) {
                continue;
            }
            let key = crate::name::under(path, name);
            let about = match statat(folder, name, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(about) => about,
                // It was deleted meanwhile.
                Err(Errno::NOENT) => continue,
                Err(error) => return Err(failed(error)),
            };
            match FileType::from_raw_mode(about.st_mode) {
                FileType::RegularFile => visit(Stored {
                    key,
                    bytes: u64::try_from(about.st_size).unwrap_or(0),
                    modified: about.st_mtime,
                }),
                // A disk's own `lost+found` may not be read.
                FileType::Directory if depth > 0 && name != "lost+found" => {
                    let below = openat(folder, name, FOLDER, Mode::empty()).map_err(failed)?;
                    self.list_in(&below, &key, depth - 1, visit)?;
                }
                FileType::Directory
                | FileType::Symlink
                | FileType::Fifo
                | FileType::Socket
                | FileType::CharacterDevice
                | FileType::BlockDevice
                | FileType::Unknown => {}
            }
        }
        Ok(())
    }

    pub(crate) fn delete(&self, key: &str) -> Result<(), StoreError> {
        let (folder, name) = self.folder_of(key, false)?;
        match unlinkat(&folder, name, AtFlags::empty()).and_then(|()| rustix::fs::fsync(&folder)) {
            Ok(()) => Ok(()),
            Err(Errno::NOENT) => Err(StoreError::Missing(key.to_owned())),
            Err(error) => Err(self.failed(key, "deleted", error.into())),
        }
    }

    /// The opened folder of a file, and the file's name in it.
    fn folder_of<'a>(&self, key: &'a str, create: bool) -> Result<(OwnedFd, &'a str), StoreError> {
        let parts = parts(key)?;
        let (name, folders) = parts.split_last().ok_or_else(|| StoreError::Key(key.to_owned()))?;
        Ok((self.walk(folders, create)?, name))
    }

    fn walk(&self, folders: &[&str], create: bool) -> Result<OwnedFd, StoreError> {
        let path = || folders.join("/");
        let mut at = self.root.try_clone().map_err(|source| self.failed("", "opened", source))?;
        for name in folders {
            if create {
                match mkdirat(&at, *name, FOLDER_MODE).and_then(|()| rustix::fs::fsync(&at)) {
                    Ok(()) | Err(Errno::EXIST) => {}
                    Err(error) => return Err(self.failed(&path(), "created", error.into())),
                }
            }
            at = match openat(&at, *name, FOLDER, Mode::empty()) {
                Ok(below) => below,
                Err(Errno::NOENT) => return Err(StoreError::Missing(path())),
                // What Linux says of a link that must be a folder and may not be followed.
                Err(Errno::NOTDIR) if is_link(&at, name) => {
                    return Err(StoreError::Link { path: self.path.join(path()) });
                }
                Err(error) => return Err(self.failed(&path(), "opened", error.into())),
            };
        }
        Ok(at)
    }

    fn failed(&self, key: &str, done: &'static str, source: io::Error) -> StoreError {
        if matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
            return StoreError::Full { path: self.path.clone() };
        }
        let path = self.path.join(key);
        // What Linux says of a link where a file is to be read.
        let is_link = source.raw_os_error() == Some(Errno::LOOP.raw_os_error());
        if is_link { StoreError::Link { path } } else { StoreError::Folder { path, done, source } }
    }
}

/// Deletes what killed attempts left in a folder, by the clock that `newest` was written by. Best effort: they only take room.
fn clear_drafts(folder: &OwnedFd, newest: &File) {
    let modified = |name: &CStr| statat(folder, name, AtFlags::SYMLINK_NOFOLLOW).map(|about| about.st_mtime);
    let (Ok(now), Ok(entries)) = (rustix::fs::fstat(newest), Dir::read_from(folder)) else { return };
    for entry in entries.flatten().filter(|entry| entry.file_name().to_bytes().ends_with(DRAFT.as_bytes())) {
        let name = entry.file_name();
        if modified(name).is_ok_and(|modified| now.st_mtime - modified > ABANDONED_SECONDS) {
            unlinkat(folder, name, AtFlags::empty()).unwrap_or_default();
        }
    }
}

fn is_link(folder: &OwnedFd, name: &str) -> bool {
    statat(folder, name, AtFlags::SYMLINK_NOFOLLOW)
        .is_ok_and(|about| FileType::from_raw_mode(about.st_mode) == FileType::Symlink)
}

#[cfg(test)]
mod tests {
    impl Folder {
        fn list(&self, folder: &str) -> Result<Vec<Stored>, StoreError> {
            let mut found = Vec::new();
            self.each(folder, &mut |file| found.push(file)).map(|()| found)
        }
    }

    use std::os::unix::fs::symlink;

    use super::*;

    fn setup() -> (tempfile::TempDir, Folder, PathBuf) {
        let here = tempfile::tempdir().unwrap();
        std::fs::create_dir(here.path().join("claim")).unwrap();
        let from = here.path().join("from");
        std::fs::write(&from, "keys").unwrap();
        let folder = Folder::open(&here.path().join("claim")).unwrap();
        (here, folder, from)
    }

    fn text(folder: &Folder, key: &str) -> Result<String, StoreError> {
        let mut text = Vec::new();
        folder.read(key, &mut |piece| {
            text.extend(piece);
            Ok(())
        })?;
        Ok(String::from_utf8(text).unwrap())
    }

    fn keys(folder: &Folder, below: &str) -> Vec<String> {
        let mut keys: Vec<_> = folder.list(below).unwrap().into_iter().map(|file| file.key).collect();
        keys.sort_unstable();
        keys
    }

    #[test]
    fn a_file_is_there_whole_and_never_written_over() {
        let (_here, folder, from) = setup();
        folder.put("a/b/x.db", &from).unwrap();
        std::fs::write(&from, "others").unwrap();
        assert!(matches!(folder.put("a/b/x.db", &from), Err(StoreError::Exists(_))));
        assert_eq!(text(&folder, "a/b/x.db").unwrap(), "keys");
        folder.put("a/y.db", &from).unwrap();
        assert_eq!(keys(&folder, ""), ["a/b/x.db", "a/y.db"], "and no draft is left");
        assert_eq!(keys(&folder, "a/b"), ["a/b/x.db"]);
        assert_eq!(keys(&folder, "none"), [""; 0]);
        let stored = folder.list("a/b").unwrap();
        assert!(stored[0].bytes == 4 && stored[0].modified > 1_700_000_000);
        folder.delete("a/b/x.db").unwrap();
        assert!(matches!(folder.delete("a/b/x.db"), Err(StoreError::Missing(_))));
        assert!(matches!(text(&folder, "a/b/x.db"), Err(StoreError::Missing(_))));
    }

    /// An archiver and a backup Job may store the same record at once, and two archivers the same segment.
    #[test]
    fn one_of_two_concurrent_writers_of_a_key_stores_its_whole_file() {
        let (here, folder, from) = setup();
        let pipe = here.path().join("pipe");
        rustix::fs::mknodat(rustix::fs::CWD, &pipe, FileType::Fifo, Mode::RWXU, 0).unwrap();
        std::thread::scope(|scope| {
            let slow = scope.spawn(|| folder.put("a/x.json", &pipe));
            let mut input = File::options().write(true).open(&pipe).unwrap();
            // This is more than a pipe holds, so the slow writer has begun its copy.
            input.write_all(&vec![0; 2 << 20]).unwrap();
            folder.put("a/x.json", &from).unwrap();
            drop(input);
            let refused = slow.join().unwrap().unwrap_err();
            assert!(matches!(refused, StoreError::Exists(_)), "{refused}");
        });
        assert_eq!(text(&folder, "a/x.json").unwrap(), "keys");
        assert_eq!(std::fs::read_dir(here.path().join("claim/a")).unwrap().count(), 1);
    }

    #[test]
    fn no_link_leads_out_of_the_folder() {
        let (here, folder, from) = setup();
        let outside = here.path().join("outside");
        std::fs::create_dir(&outside).unwrap();
        std::fs::write(outside.join("x.db"), "secret").unwrap();
        symlink(&outside, here.path().join("claim/a")).unwrap();
        symlink(outside.join("x.db"), here.path().join("claim/x.db")).unwrap();
        for refused in [
            folder.put("a/y.db", &from).unwrap_err(),
            text(&folder, "a/x.db").unwrap_err(),
            text(&folder, "x.db").unwrap_err(),
            folder.delete("a/x.db").unwrap_err(),
        ] {
            assert!(matches!(refused, StoreError::Link { .. }), "{refused}");
        }
        assert!(matches!(folder.put("x.db", &from), Err(StoreError::Exists(_))));
        assert_eq!(keys(&folder, ""), [""; 0]);
        for key in ["../from", "a/../../from", "/etc/passwd", "a//b", "", "."] {
            assert!(matches!(text(&folder, key), Err(StoreError::Key(_))), "{key}");
        }
        assert_eq!(std::fs::read_dir(&outside).unwrap().count(), 1);
    }

    #[test]
    fn what_killed_attempts_left_is_deleted_after_a_day() {
        let (here, folder, from) = setup();
        folder.put("a/1.db", &from).unwrap();
        let drafts = ["2.db.part", "3.db.part"].map(|name| here.path().join("claim/a").join(name));
        for (draft, hours) in drafts.iter().zip([25, 23]) {
            let written = std::time::SystemTime::now() - std::time::Duration::from_secs(hours * 3_600);
            File::create(draft).unwrap().set_modified(written).unwrap();
        }
        folder.put("a/4.db", &from).unwrap();
        assert_eq!(drafts.map(|draft| draft.exists()), [false, true]);
        assert_eq!(keys(&folder, ""), ["a/1.db", "a/4.db"]);
    }

    #[test]
    fn a_full_disk_is_named() {
        let (_here, folder, _) = setup();
        let full = folder.failed("x", "written", io::Error::from(Errno::NOSPC));
        assert!(full.to_string().contains("is full"), "{full}");
    }
}

//! A local file that appears complete or not at all.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use outrigger_text::PathError;

use super::error::RestoreError;

const SUFFIX: &str = ".part";

/// The file under a temporary name until it is complete and synced.
///
/// If this is dropped before, the temporary file is removed. Its name is random, because another command may write the same target.
#[derive(Debug)]
pub(super) struct Draft {
    file: File,
    draft: PathBuf,
    target: PathBuf,
    written: u64,
    finished: bool,
}

impl Draft {
    /// Creates `TARGET.RANDOM.part`.
    ///
    /// # Errors
    /// When the target is not a regular file, or the disk fails.
    pub(super) fn create(target: &Path) -> Result<Self, RestoreError> {
        let target = &regular_file(target)?;
        let mut name = target.file_name().map(ToOwned::to_owned).unwrap_or_default();
        if name.is_empty() {
            return Err(RestoreError::Usage(format!(
                "{target:?} is not a file name: name the file to write"
            )));
        }
        name.push(".");
        remove_abandoned(directory(target), &name);
        name.push(format!("{:016x}{SUFFIX}", rand::random::<u64>()));
        let draft = target.with_file_name(name);
        // It has every key: for its owner alone, from the beginning.
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&draft);
        let file = file.map_err(PathError::of(&draft, "created"))?;
        // On a file system without locks, no draft counts as abandoned either.
        drop(file.try_lock());
        Ok(Self { file, draft, target: target.to_owned(), written: 0, finished: false })
    }

    /// Appends a chunk.
    ///
    /// # Errors
    /// When the disk fails.
    pub(super) fn write(&mut self, chunk: &[u8]) -> Result<(), RestoreError> {
        self.append(chunk).map_err(|source| self.failed(source))
    }

    pub(super) fn append(&mut self, chunk: &[u8]) -> std::io::Result<()> {
        self.file.write_all(chunk)?;
        self.written += chunk.len() as u64;
        Ok(())
    }

    /// Lets `write` fill the empty file.
    ///
    /// # Errors
    /// When `write` or the disk fails.
    pub(super) fn fill<T>(
        &mut self,
        write: impl FnOnce(&mut File) -> std::io::Result<T>,
    ) -> Result<T, RestoreError> {
        let result = write(&mut self.file).map_err(|source| self.failed(source))?;
        self.written = self.file.metadata().map_err(|source| self.failed(source))?.len();
        Ok(result)
    }

    /// Where it is until it is finished.
    pub(super) fn path(&self) -> &Path {
        &self.draft
    }

    /// How much was written.
    #[must_use]
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Syncs the file, gives it its name, and returns its length.
    ///
    /// # Errors
    /// When it is empty or does not have `total` bytes, or the disk fails.
    pub(super) fn finish(mut self, total: u64) -> Result<u64, RestoreError> {
        if self.written != total || total == 0 {
            return Err(RestoreError::CutShort { path: self.target.clone(), got: self.written, total });
        }
        self.file.sync_all().map_err(|source| self.failed(source))?;
        std::fs::rename(&self.draft, &self.target).map_err(|source| self.failed(source))?;
        // Until the directory is synced, a power cut could undo the rename.
        let synced = File::open(directory(&self.target)).and_then(|directory| directory.sync_all());
        synced.map_err(|source| self.failed(source))?;
        self.finished = true;
        Ok(self.written)
    }

    fn failed(&self, source: std::io::Error) -> RestoreError {
        PathError::of(&self.draft, "written")(source).into()
    }
}

fn directory(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Removes the drafts that killed commands have left. A running command locks its draft before it writes to it.
fn remove_abandoned(directory: &Path, prefix: &OsStr) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let random =
            name.as_bytes().strip_prefix(prefix.as_bytes()).and_then(|it| it.strip_suffix(SUFFIX.as_bytes()));
        if random.is_some_and(|random| random.len() == 16 && random.iter().all(u8::is_ascii_hexdigit))
            && entry.metadata().is_ok_and(|found| found.is_file() && found.len() > 0)
            && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok())
        {
            drop(std::fs::remove_file(entry.path()));
        }
    }
}

/// The file to write: a symbolic link stays, and its target is replaced.
///
/// Anything but a regular file (a device, a pipe) is refused.
fn regular_file(path: &Path) -> Result<PathBuf, RestoreError> {
    let refused = |problem: &str| RestoreError::Usage(format!("{path:?} {problem}: name a file to write"));
    match std::fs::metadata(path) {
        Ok(found) if found.is_file() => Ok(std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())),
        Ok(found) if found.is_dir() => Err(refused("is a directory")),
        Ok(_) => Err(refused("is not a regular file and would be replaced by one")),
        Err(_) if path.is_symlink() => Err(refused("is a dangling symbolic link")),
        // If no file can be created there, creating it fails later.
        Err(_) => Ok(path.to_owned()),
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.finished {
            // Best effort: the first error is the one to report.
            drop(std::fs::remove_file(&self.draft));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_whole_snapshot_takes_the_place_of_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup");
        std::fs::write(&path, "old").unwrap();
        let mut draft = Draft::create(&path).unwrap();
        draft.write(b"abc").unwrap();
        draft.write(b"def").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"old");
        assert_eq!(draft.finish(6).unwrap(), 6);
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(std::fs::read(&path).unwrap(), b"abcdef");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn two_drafts_of_one_file_do_not_mix_and_an_abandoned_one_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup");
        std::fs::write(dir.path().join("backup.0123456789abcdef.part"), "killed").unwrap();
        let mut first = Draft::create(&path).unwrap();
        first.write(b"one").unwrap();
        let mut second = Draft::create(&path).unwrap();
        second.write(b"two").unwrap();
        for (draft, expected) in [(first, b"one"), (second, b"two")] {
            draft.finish(3).unwrap();
            assert_eq!(&std::fs::read(&path).unwrap(), expected);
        }
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_snapshot_that_ends_early_leaves_what_was_there() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup");
        std::fs::write(&path, "old").unwrap();
        let mut draft = Draft::create(&path).unwrap();
        draft.write(b"abc").unwrap();
        assert!(matches!(draft.finish(6), Err(RestoreError::CutShort { got: 3, total: 6, .. })));
        assert_eq!(std::fs::read(&path).unwrap(), b"old");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
        assert!(matches!(Draft::create(Path::new("/")), Err(RestoreError::Usage(_))));
    }

    #[test]
    fn a_link_stays_and_what_is_no_file_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link, socket) =
            (dir.path().join("backup"), dir.path().join("link"), dir.path().join("socket"));
        std::fs::write(&path, "old").unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let mut draft = Draft::create(&link).unwrap();
        draft.write(b"abc").unwrap();
        draft.finish(3).unwrap();
        assert!(link.is_symlink());
        assert_eq!(std::fs::read(&path).unwrap(), b"abc");
        let _listening = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        std::fs::remove_file(&path).unwrap();
        for (given, problem) in [
            (socket, "not a regular file"),
            (link, "dangling symbolic link"),
            (dir.path().to_owned(), "a directory"),
        ] {
            let refusal = Draft::create(&given).unwrap_err().to_string();
            assert!(refusal.contains(problem), "{refusal}");
        }
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}

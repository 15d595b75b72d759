//! Which paths of a directory are stored, and which files belong to a database.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use outrigger_settings::files::Ignore;

use crate::error::DirectoryError;

/// The wrapper's subdirectory.
pub(crate) const OWN: &str = ".outrigger";
/// What SQLite appends to a database's name for its other files.
pub(crate) const WAL: &str = "-wal";
pub(crate) const INDEX: &str = "-shm";
pub(crate) const JOURNAL: &str = "-journal";

/// Which paths of a directory are stored.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub(crate) root: PathBuf,
    ignore: Ignore,
    /// Paths that belong to somebody else: other volumes that are mounted below the root, and those of the wrapper and of ext4.
    reserved: Vec<PathBuf>,
}

impl Scope {
    pub(crate) fn new(root: &Path, ignore: Ignore) -> io::Result<Self> {
        let root = root.canonicalize()?;
        let table = fs::read("/proc/self/mountinfo")?;
        let mounts =
            table.split(|byte| *byte == b'\n').filter_map(|line| line.split(|byte| *byte == b' ').nth(4));
        let nested = mounts.filter_map(|mount| Some(unescape(mount).strip_prefix(&root).ok()?.to_owned()));
        let reserved = nested
            .filter(|path| path.parent().is_some())
            .chain([OWN, "lost+found"].map(PathBuf::from))
            .collect();
        Ok(Self { root, ignore, reserved })
    }

    pub(crate) fn includes(&self, path: &Path) -> bool {
        let is_ignored =
            self.ignore.matches(path) || database_of(path).is_some_and(|it| self.ignore.matches(it));
        !is_ignored && !self.is_reserved(path)
    }

    pub(crate) fn is_reserved(&self, path: &Path) -> bool {
        self.reserved.iter().any(|reserved| path.starts_with(reserved))
    }

    /// Removes everything below a directory but the reserved paths.
    pub(crate) fn empty(&self, directory: &Path) -> Result<(), DirectoryError> {
        let full_path = self.root.join(directory);
        for child in fs::read_dir(&full_path).map_err(DirectoryError::io(&full_path))? {
            let child = child.map_err(DirectoryError::io(&full_path))?;
            let path = directory.join(child.file_name());
            let child_path = child.path();
            let failed = DirectoryError::io(&child_path);
            if self.is_reserved(&path) {
                continue;
            }
            if !child.file_type().map_err(&failed)?.is_dir() {
                fs::remove_file(&child_path).map_err(&failed)?;
                continue;
            }
            // A program can make a directory read-only. If it is another user's, the removal reports that.
            fs::set_permissions(&child_path, Permissions::from_mode(0o755)).unwrap_or_default();
            self.empty(&path)?;
            if !self.reserved.iter().any(|reserved| reserved.starts_with(&path)) {
                fs::remove_dir(&child_path).map_err(&failed)?;
            }
        }
        Ok(())
    }
}

/// The kernel writes a space, a tab, a newline and a backslash in octal.
fn unescape(mount_point: &[u8]) -> PathBuf {
    let mut parts = mount_point.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(<[u8]>::split_first_chunk::<3>) {
        path.extend(str::from_utf8(digits).ok().and_then(|digits| u8::from_str_radix(digits, 8).ok()));
        path.extend(rest);
    }
    OsStr::from_bytes(&path).into()
}

/// The database to which a file of this name would belong.
pub(crate) fn database_of(path: &Path) -> Option<&Path> {
    let bytes = path.as_os_str().as_bytes();
    let stem = [WAL, INDEX, JOURNAL].into_iter().find_map(|suffix| bytes.strip_suffix(suffix.as_bytes()))?;
    let name = stem.rsplit(|byte| *byte == b'/').next()?;
    (!matches!(name, b"" | b"." | b"..")).then(|| Path::new(OsStr::from_bytes(stem)))
}

/// A database's other file.
pub(crate) fn sibling(database: &Path, suffix: &str) -> PathBuf {
    let mut name = database.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

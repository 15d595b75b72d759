//! Which paths of a directory are stored.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use outrigger_settings::files::Ignore;

use crate::sqlite;

/// The wrapper's subdirectory.
pub(crate) const OWN: &str = ".outrigger";

/// Which paths of a directory are stored.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub(crate) root: PathBuf,
    pub(crate) ignore: Ignore,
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

    /// Whether a path in a stored directory is neither stored nor replaced.
    pub(crate) fn excludes(&self, path: &Path, is_directory: bool) -> bool {
        if self.is_reserved(path) {
            return true;
        }
        if self.ignore.is_empty() {
            return false;
        }
        // A database without its journal would be corrupt, so the two are stored together or not at all.
        let database = sqlite::database_of(path).filter(|database| self.root.join(database).is_file());
        self.ignore.matches(database.filter(|_| !is_directory).unwrap_or(path), is_directory)
    }

    /// Whether this absolute path is the root, or is stored.
    pub(crate) fn stores(&self, path: &Path, is_directory: bool) -> bool {
        path.strip_prefix(&self.root).is_ok_and(|relative| {
            let mut paths = relative.ancestors().filter(|path| !path.as_os_str().is_empty());
            !paths.any(|path| self.excludes(path, is_directory || path != relative))
        })
    }

    pub(crate) fn has_reserved_below(&self, directory: &Path) -> bool {
        self.reserved.iter().any(|reserved| reserved.starts_with(directory))
    }

    pub(crate) fn is_reserved(&self, path: &Path) -> bool {
        self.reserved.iter().any(|reserved| path.starts_with(reserved))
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

//! Which paths of a directory are stored.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use outrigger_settings::files::Ignore;

use crate::mounts::{self, Views};
use crate::sqlite;

/// The wrapper's subdirectory.
pub const OWN: &str = ".outrigger";
/// The subdirectories of the wrapper and of ext4.
const ALWAYS_RESERVED: [&str; 2] = [OWN, "lost+found"];

/// Which paths of a directory are stored.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The directory's canonical path.
    pub root: PathBuf,
    /// The patterns of the paths that are not stored.
    pub ignore: Ignore,
    /// Paths that belong to somebody else: other volumes that are mounted below the root, and those of the wrapper and of ext4.
    reserved: Vec<PathBuf>,
    views: Views,
    /// The program can write to a volume that may outlive its node.
    pub(crate) has_other_volume: bool,
}

impl Scope {
    /// Reads the mount table for this directory.
    pub fn new(root: &Path, ignore: Ignore) -> io::Result<Self> {
        let root = root.canonicalize()?;
        let table = fs::read("/proc/self/mountinfo")?;
        let mounts = mounts::parse(&table);
        let nested = mounts.iter().filter_map(|mount| Some(mount.point.strip_prefix(&root).ok()?.to_owned()));
        let reserved =
            nested.filter(|path| path.parent().is_some()).chain(ALWAYS_RESERVED.map(PathBuf::from)).collect();
        let views = Views::of(&root, &mounts);
        let mut others =
            mounts.iter().filter(|mount| mount.may_outlive_node && !root.starts_with(&mount.point));
        let has_other_volume = others.any(|mount| mount.point.is_dir());
        Ok(Self { root, ignore, reserved, views, has_other_volume })
    }

    /// Whether a path in a stored directory is neither stored nor replaced.
    pub fn excludes(&self, path: &Path, is_directory: bool) -> bool {
        self.is_reserved(path) || self.ignores(path, is_directory)
    }

    /// Whether a pattern matches a path, given that none matches its directory.
    pub fn ignores(&self, path: &Path, is_directory: bool) -> bool {
        if self.ignore.is_empty() {
            return false;
        }
        // A database without its journal would be corrupt, so the two are stored together or not at all.
        let database = sqlite::database_of(path).filter(|database| self.root.join(database).is_file());
        self.ignore.matches(database.filter(|_| !is_directory).unwrap_or(path), is_directory)
    }

    /// Whether this absolute path is the root, or is stored.
    pub(crate) fn stores(&self, path: &Path, is_directory: bool) -> bool {
        self.views.locate(path).is_some_and(|relative| {
            let mut paths = relative.ancestors().filter(|path| !path.as_os_str().is_empty());
            !paths.any(|path| self.excludes(path, is_directory || path != relative))
        })
    }

    /// Whether this absolute path leads into the directory.
    pub(crate) fn contains(&self, path: &Path) -> bool {
        self.views.locate(path).is_some()
    }

    /// Whether a mount would keep showing the old one if this path were removed or replaced.
    pub fn is_pinned(&self, path: &Path) -> bool {
        self.views.pinned.iter().any(|pinned| pinned.starts_with(path))
    }

    pub(crate) fn unignored_mount_point(&self) -> Option<&Path> {
        let is_left_out = |path: &Path| {
            ALWAYS_RESERVED.iter().any(|name| path == Path::new(name))
                || (path.parent().is_some() && self.ignores(path, self.root.join(path).is_dir()))
        };
        self.reserved.iter().map(PathBuf::as_path).find(|path| !path.ancestors().any(is_left_out))
    }

    /// Whether a reserved path is this directory or lies below it.
    pub fn has_reserved_below(&self, directory: &Path) -> bool {
        self.reserved.iter().any(|reserved| reserved.starts_with(directory))
    }

    /// Whether this is exactly a reserved path.
    pub fn is_mount_point(&self, path: &Path) -> bool {
        self.reserved.iter().any(|reserved| path == reserved)
    }

    /// Whether this path is in another volume, or in the subdirectory of the wrapper or of ext4.
    pub fn is_reserved(&self, path: &Path) -> bool {
        self.reserved.iter().any(|reserved| path.starts_with(reserved))
    }
}

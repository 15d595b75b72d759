//! Which paths of a directory are stored.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use outrigger_settings::files::Ignore;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

use crate::contents::as_owner_of;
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
    /// The mount and the device that the root was on at the start.
    disk: [u64; 3],
    /// Each mount point, and whether what is written there *lasts*: it may still be there when a run has replaced the directory.
    mounts: Vec<(PathBuf, bool)>,
    /// The program can make a lasting change outside the directory.
    pub has_lasting: bool,
    /// Another container can do so too, on a volume that the program has.
    pub(crate) shares_volume: bool,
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
        let mounts = mounts.into_iter().map(|mount| (mount.point, mount.may_outlive_node)).collect();
        Ok(Self {
            disk: disk_of(&root)?,
            root,
            ignore,
            reserved,
            views,
            mounts,
            has_lasting: false,
            shares_volume: false,
        })
    }

    /// Prepares for a program that runs on the directory. A container's own file system is dropped with it.
    pub(crate) fn for_program(mut self, is_in_container: bool, shares_volume: bool) -> Self {
        for (point, lasts) in &mut self.mounts {
            *lasts &= !is_in_container || point.parent().is_some();
        }
        // The kubelet mounts single files, such as /etc/hosts, into every container.
        let is_file = |point: &Path| point.metadata().is_ok_and(|found| !found.is_dir());
        self.has_lasting = self.mounts.iter().any(|(point, _)| self.is_lasting(point) && !is_file(point));
        Self { shares_volume, ..self }
    }

    /// Whether this real, absolute path is outside the directory, on a disk that outlasts it.
    pub(crate) fn is_lasting(&self, path: &Path) -> bool {
        let around = self.mounts.iter().filter(|(point, _)| path.starts_with(point));
        // Most calls are about stored files, for which the mounts need not be searched.
        self.views.locate(path).is_none_or(|relative| self.is_reserved(&relative))
            && around.max_by_key(|(point, _)| point.as_os_str().len()).is_none_or(|(_, lasts)| *lasts)
    }

    /// The same for any absolute path. If it ends in a symbolic link, both the link and its target count.
    pub(crate) fn leads_to_lasting(&self, path: &Path) -> io::Result<bool> {
        // The other disk is not asked if that can be avoided, because it may hang.
        let is_on_other_volume =
            |(point, _): &(PathBuf, bool)| path.starts_with(point) && !self.root.starts_with(point);
        if self.is_lasting(path) && self.mounts.iter().any(is_on_other_volume) {
            return Ok(true);
        }
        let resolve = |path: &Path| as_owner_of(path, || path.canonicalize());
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Ok(self.is_lasting(&resolve(path)?));
        };
        let real = resolve(parent)?.join(name);
        let is_link = || match as_owner_of(&real, || real.symlink_metadata()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            found => found.map(|found| found.is_symlink()),
        };
        Ok(self.is_lasting(&real) || (is_link()? && self.is_lasting(&resolve(&real)?)))
    }

    /// Fails if the root's path leads to another disk now. What is found there is not the program's doing, and must not be stored.
    pub(crate) fn check_mount(&self) -> io::Result<()> {
        let found = self.root.ancestors().find_map(|path| disk_of(path).ok());
        let text = "its disk is no longer mounted there; mount it again, and restart outrigger elect";
        if found == Some(self.disk) { Ok(()) } else { Err(io::Error::other(text)) }
    }

    /// Whether every hard link to a stored file is stored too. No link can lead out of a mount.
    pub(crate) fn has_all_links(&self) -> bool {
        self.ignore.is_empty() && self.mounts.iter().any(|(point, _)| *point == self.root)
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
        let is_file =
            |path: PathBuf| as_owner_of(&path, || path.metadata()).is_ok_and(|found| found.is_file());
        let database = sqlite::database_of(path).filter(|database| is_file(self.root.join(database)));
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

fn disk_of(path: &Path) -> io::Result<[u64; 3]> {
    let found = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID)?;
    Ok([found.stx_mnt_id, found.stx_dev_major.into(), found.stx_dev_minor.into()])
}

//! Lets a root without `CAP_DAC_OVERRIDE` or `CAP_FOWNER` change what it has given to the program's user.
//!
//! **A call that is denied is repeated through a handle, as the owner of what the handle names.** For a call that makes, removes or looks
//! up a name, that is the name's directory. The handle is opened one component at a time, by the same rule, and no symbolic link is
//! followed on the way. So a link that the program has left gains it no other user's rights.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::LazyLock;

use outrigger_seccomp::as_user;
use rustix::fs::{Mode, OFlags};

use super::Directory;
use crate::scope::OWN;
use crate::watcher::own_path;

/// The capabilities that matter here, with their numbers in `linux/capability.h`.
const CAPABILITIES: [(&str, u32); 5] =
    [("CHOWN", 0), ("DAC_OVERRIDE", 1), ("FOWNER", 3), ("SETGID", 6), ("SETUID", 7)];

/// Those that this process lacks although it is root. The effective set is not asked, because [`as_user`] changes it.
static MISSING: LazyLock<Vec<&str>> = LazyLock::new(|| {
    if !rustix::process::geteuid().is_root() {
        return Vec::new();
    }
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let permitted = status.lines().find_map(|line| line.strip_prefix("CapPrm:"));
    let permitted = permitted.and_then(|set| u64::from_str_radix(set.trim(), 16).ok()).unwrap_or(0);
    CAPABILITIES.into_iter().filter(|(_, bit)| permitted & (1 << bit) == 0).map(|(name, _)| name).collect()
});

impl Directory {
    /// Whether this process is root, but lacks a capability such as `CHOWN`.
    #[must_use]
    pub fn root_lacks(capability: &str) -> bool {
        MISSING.contains(&capability)
    }

    /// Whether a denied call is repeated as an owner.
    #[must_use]
    pub fn acts_as_owners() -> bool {
        Self::root_lacks("DAC_OVERRIDE") || Self::root_lacks("FOWNER")
    }

    /// Makes a call on the file at a canonical path. A repeated call gets a link in `/proc/self/fd` instead, which it must follow.
    ///
    /// # Errors
    /// Those of the call. A denial names the missing capabilities.
    pub fn on_file<T>(path: &Path, mut call: impl FnMut(&Path) -> io::Result<T>) -> io::Result<T> {
        match call(path) {
            Err(error) if is_curable(&error) => as_owner(&reach(path)?, call),
            result => result,
        }
    }

    /// Makes a call that creates, removes or looks up the last name of a canonical path.
    ///
    /// # Errors
    /// As for [`Self::on_file`].
    pub fn on_name<T>(path: &Path, mut call: impl FnMut(&Path) -> io::Result<T>) -> io::Result<T> {
        match (call(path), path.parent(), path.file_name()) {
            (Err(error), Some(parent), Some(name)) if is_curable(&error) => {
                as_owner(&reach(parent)?, |parent| call(&parent.join(name)))
            }
            (result, _, _) => result,
        }
    }

    /// The status of a file, or of a symbolic link itself.
    ///
    /// # Errors
    /// If there is none.
    pub fn status_of(path: &Path) -> io::Result<Metadata> {
        Self::on_name(path, Path::symlink_metadata)
    }

    /// Creates a directory in an existing one, unless it is there.
    ///
    /// # Errors
    /// If something else has its name, such as a symbolic link.
    pub fn ensure(path: &Path) -> io::Result<()> {
        match Self::on_name(path, |path| fs::create_dir(path)) {
            Err(_) if Self::status_of(path).is_ok_and(|found| found.is_dir()) => Ok(()),
            created => created,
        }
    }

    /// Removes a directory with its contents.
    ///
    /// # Errors
    /// If some of it stays.
    pub fn remove_all(path: &Path) -> io::Result<()> {
        match fs::remove_dir_all(path) {
            Err(error) if is_curable(&error) => {}
            removed => return removed,
        }
        if !Self::status_of(path)?.is_dir() {
            return Self::on_name(path, |path| fs::remove_file(path));
        }
        for child in Self::on_file(path, |path| path.read_dir())? {
            let child = path.join(child?.file_name());
            if Self::status_of(&child)?.is_dir() {
                Self::remove_all(&child)?;
            } else {
                Self::on_name(&child, |child| fs::remove_file(child))?;
            }
        }
        Self::on_name(path, |path| fs::remove_dir(path))
    }
}

/// Makes a call with a path of `.outrigger` that stays right even if the program replaces that directory meanwhile.
pub(super) fn in_own<T>(root: &Path, call: impl FnMut(&Path) -> io::Result<T>) -> io::Result<T> {
    let own = reach(&root.join(OWN))?;
    if !own.metadata()?.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    as_owner(&own, call)
}

/// Opens a handle that only names the file. The path may begin with another handle.
fn reach(path: &Path) -> io::Result<File> {
    let open = |path: &Path, flags: OFlags| -> io::Result<File> {
        Ok(rustix::fs::open(path, flags | OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?.into())
    };
    match path.parent().filter(|parent| *parent != Path::new("/proc/self/fd")).zip(path.file_name()) {
        Some((parent, name)) => {
            as_owner(&reach(parent)?, |parent| open(&parent.join(name), OFlags::NOFOLLOW))
        }
        None => open(path, OFlags::empty()),
    }
}

/// Root has the first try, because the way to the file may have been all that was denied, and only root can change an owner.
fn as_owner<T>(handle: &File, mut call: impl FnMut(&Path) -> io::Result<T>) -> io::Result<T> {
    let path = own_path(handle);
    match call(&path) {
        Err(error) if is_curable(&error) => {
            let found = handle.metadata()?;
            as_user([found.uid(), found.gid()], || call(&path)).map_err(name_capabilities)
        }
        result => result,
    }
}

fn is_curable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied && Directory::acts_as_owners()
}

fn name_capabilities(error: io::Error) -> io::Error {
    // An error without a number names them already.
    if !is_curable(&error) || error.raw_os_error().is_none() {
        return error;
    }
    let advice = format!("{error}; add the capabilities {} to the program's container", MISSING.join(", "));
    io::Error::new(error.kind(), advice)
}

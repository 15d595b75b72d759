//! The calls on the directory for which a handle or an owner makes a difference. See [`Directory::on_file`].

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown, fchown, lchown,
};
use std::path::{Path, PathBuf};

use outrigger_capture::{Directory, read_attributes};
use outrigger_files::Attributes;
use rustix::fs::{
    AtFlags, CWD, Timespec, Timestamps, UTIME_NOW, XattrFlags, linkat, lremovexattr, lsetxattr, removexattr,
    setxattr, utimensat,
};

const NANOS: i64 = 1_000_000_000;

/// Creates the staging's directory. Returns the path for its files, and the handle that this path needs.
///
/// A file moves between there and the program's directories in one call, so each of their owners must be able to write to both. The files
/// are then kept in an open directory within the closed one. Only this process's handle leads there.
pub(super) fn create_private(directory: &Path) -> io::Result<(PathBuf, Option<File>)> {
    Directory::on_name(directory, |path| DirBuilder::new().mode(0o700).create(path))?;
    if !Directory::acts_as_owners() {
        return Ok((directory.to_owned(), None));
    }
    let path_of = |handle: &File| PathBuf::from(format!("/proc/self/fd/{}", handle.as_raw_fd()));
    let closed = Directory::on_name(directory, |path| {
        OpenOptions::new().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(path)
    })?;
    // It may have been created as the program's user.
    fchown(&closed, Some(0), None).map_err(lacking("CHOWN"))?;
    closed.set_permissions(Permissions::from_mode(0o700))?;
    let inner = path_of(&closed).join("files");
    fs::create_dir(&inner)?;
    let open = File::open(inner)?;
    // The bit that passes on a volume's group stays.
    open.set_permissions(Permissions::from_mode(open.metadata()?.mode() | 0o777))?;
    Ok((path_of(&open), Some(open)))
}

/// Gives a file a name in the staging. With `fs.protected_hardlinks`, that is up to the file's owner.
pub(super) fn link(file: &Path, staged: &Path) -> io::Result<()> {
    Directory::on_file(file, |path| {
        let flags = if path == file { AtFlags::empty() } else { AtFlags::SYMLINK_FOLLOW };
        Ok(linkat(CWD, path, CWD, staged, flags)?)
    })
}

/// Gives a staged file a further name in the directory.
pub(super) fn link_into_place(staged: &Path, path: &Path) -> io::Result<()> {
    match fs::hard_link(staged, path) {
        // The file and the directory may have different owners, so each takes one step.
        Err(error) if is_denied(&error) => {
            let spare = staged.with_extension("link");
            link(staged, &spare).and_then(|()| move_into_place(&spare, path))
        }
        linked => linked,
    }
}

pub(super) fn move_into_place(staged: &Path, path: &Path) -> io::Result<()> {
    move_name(path, staged, |path| fs::rename(staged, path))
}

pub(super) fn move_away(path: &Path, to: &Path) -> io::Result<()> {
    move_name(path, path, |path| fs::rename(path, to))
}

/// Moves a file of the directory to the same relative path below `aside`, in one call, because it may be the only copy.
pub(super) fn move_aside(root: &Path, relative: &Path, aside: &Path) -> io::Result<()> {
    let (path, kept) = (root.join(relative), aside.join(relative));
    let mut parent = aside.to_owned();
    Directory::ensure(&parent)?;
    for name in relative.parent().into_iter().flatten() {
        parent.push(name);
        Directory::ensure(&parent)?;
    }
    match move_away(&path, &kept) {
        Err(error) if is_denied(&error) && Directory::acts_as_owners() => {
            let source = Directory::status_of(path.parent().unwrap_or(root))?;
            set_owner(&parent, source.uid(), source.gid())?;
            Directory::on_name(&kept, |kept| move_away(&path, kept))
        }
        moved => moved,
    }
}

/// The path must not be that of a symbolic link.
pub(super) fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    Directory::on_file(path, |path| fs::set_permissions(path, Permissions::from_mode(mode)))
}

pub(super) fn attributes(file: &Path) -> io::Result<Attributes> {
    Directory::on_file(file, |path| read_attributes(path, path != file))
}

/// Without a value, it removes the attribute.
pub(super) fn set_attribute(file: &Path, name: &[u8], value: Option<&[u8]>) -> io::Result<()> {
    Directory::on_file(file, |path| {
        Ok(match (value, path == file) {
            (Some(value), true) => lsetxattr(path, name, value, XattrFlags::empty()),
            (Some(value), false) => setxattr(path, name, value, XattrFlags::empty()),
            (None, true) => lremovexattr(path, name),
            (None, false) => removexattr(path, name),
        }?)
    })
}

pub(super) fn set_time(file: &Path, nanos: i64) -> io::Result<()> {
    let last_modification = Timespec { tv_sec: nanos.div_euclid(NANOS), tv_nsec: nanos.rem_euclid(NANOS) };
    // Setting only one of the two times would cause the event of a write.
    let times = Timestamps { last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_NOW }, last_modification };
    Directory::on_file(file, |path| {
        let flags = if path == file { AtFlags::SYMLINK_NOFOLLOW } else { AtFlags::empty() };
        Ok(utimensat(CWD, path, &times, flags)?)
    })
}

pub(super) fn set_owner(file: &Path, user: u32, group: u32) -> io::Result<()> {
    let (user, group) = (Some(user), Some(group));
    Directory::on_file(
        file,
        |path| if path == file { lchown(path, user, group) } else { chown(path, user, group) },
    )
}

/// Whether this process can never set the file's mode and time, so that it must replace the file instead.
pub(super) fn is_foreign(found: &Metadata) -> bool {
    let user = rustix::process::geteuid();
    found.uid() != user.as_raw()
        && (!user.is_root() || (Directory::root_lacks("FOWNER") && Directory::root_lacks("SETUID")))
}

pub(super) fn is_denied(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}

/// Makes a denial name the capability that would have prevented it, unless it names some already.
pub(super) fn lacking(capability: &'static str) -> impl Fn(io::Error) -> io::Error {
    move |error| {
        if !is_denied(&error) || error.raw_os_error().is_none() {
            return error;
        }
        io::Error::new(error.kind(), format!("{error}; that needs the capability {capability}"))
    }
}

/// Renames `moved` to or from a name in the directory.
///
/// A directory that gets another parent is written to itself, so one user must be able to write to both. It is therefore given to the
/// owner of the name's parent. Placing it sets its own owner again.
fn move_name(name: &Path, moved: &Path, mut rename: impl FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    match Directory::on_name(name, &mut rename) {
        Err(error)
            if is_denied(&error) && Directory::acts_as_owners() && Directory::status_of(moved)?.is_dir() =>
        {
            let parent = Directory::status_of(name.parent().unwrap_or(name))?;
            set_owner(moved, parent.uid(), parent.gid())?;
            Directory::on_name(name, rename)
        }
        renamed => renamed,
    }
}

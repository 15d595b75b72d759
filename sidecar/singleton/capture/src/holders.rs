//! Finds the files that other processes hold while no program runs on the directory.
//!
//! Such a process can do harm without an event, or later: it can write to a mapping, and a forgotten `sqlite3` deletes the program's WAL
//! when it exits. So a held file is never used again. It gets a new inode, and the process keeps the old one.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use outrigger_files::Inode;
use procfs::FromBufRead as _;
use procfs::process::{MMPermissions, MMapPath, MemoryMaps};

use crate::scope::Scope;
use crate::sqlite;
use crate::threads::{Thread, inode_of};

/// The bit of a link in `/proc/PID/fd` that is set if the descriptor can write.
const WRITABLE: u32 = 0o200;

/// The files of a directory that another process has open or mapped for writing, and all locked files. Only locks are visible for all users.
pub fn held_files(scope: &Scope) -> HashSet<Inode> {
    let locked = procfs::locks().unwrap_or_default().into_iter();
    let locked = locked
        .map(|lock| Inode { device: rustix::fs::makedev(lock.devmaj, lock.devmin), number: lock.inode });
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let others = processes
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(|id| *id != std::process::id());
    let written = others.flat_map(|id| Thread(id).as_owner(|| writable_in(id, scope)).unwrap_or_default());
    locked.chain(written).collect()
}

fn writable_in(process: u32, scope: &Scope) -> io::Result<Vec<Inode>> {
    // Any other file is left alone, because its file system may hang.
    let inode = |entry: fs::DirEntry| {
        let is_wanted = scope.contains(&fs::read_link(entry.path()).ok()?)
            && entry.metadata().ok()?.permissions().mode() & WRITABLE != 0;
        is_wanted.then(|| fs::metadata(entry.path()).ok().as_ref().map(inode_of))?
    };
    let mut found = mapped_files(&fs::read(format!("/proc/{process}/maps"))?, |path| scope.contains(path));
    found.extend(fs::read_dir(format!("/proc/{process}/fd"))?.flatten().filter_map(inode));
    Ok(found)
}

/// The files among some that are mapped shared and writable.
///
/// On overlayfs and Btrfs, the numbers in `maps` are not those of `stat`, so the files are found by their paths.
pub(crate) fn mapped_files(maps: &[u8], is_among: impl Fn(&Path) -> bool) -> Vec<Inode> {
    let is_shared = |line: &&str| line.split(' ').nth(1).is_some_and(|mode| mode.ends_with('s'));
    let shared = String::from_utf8_lossy(maps).lines().filter(is_shared).collect::<Vec<_>>().join("\n");
    let all = MemoryMaps::from_buf_read(shared.as_bytes()).map(|maps| maps.0).unwrap_or_default();
    let inode = |map: procfs::process::MemoryMap| {
        let MMapPath::Path(path) = map.pathname else { return None };
        let (major, minor) = (map.dev.0.unsigned_abs(), map.dev.1.unsigned_abs());
        let listed = Inode { device: rustix::fs::makedev(major, minor), number: map.inode };
        let is_wanted =
            map.perms.contains(MMPermissions::WRITE) && is_among(&path) && !sqlite::is_index(&path);
        is_wanted.then(|| path.metadata().as_ref().map_or(listed, inode_of))
    };
    all.into_iter().filter_map(inode).collect()
}

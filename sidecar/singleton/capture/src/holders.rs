//! Finds the files that a process can write to, through its descriptors and its mappings.
//!
//! While no program runs on the directory, such a process can do harm without an event, or later: it can write to a mapping, and a
//! forgotten `sqlite3` deletes the program's WAL when it exits. So a held file is never used again. It gets a new inode, and the process
//! keeps the old one.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use outrigger_files::Inode;
use outrigger_seccomp::Thread;

use crate::contents::inode_of;
use crate::scope::Scope;
use crate::sqlite;

/// The bit of a link in `/proc/PID/fd` that is set if the descriptor can write.
const WRITABLE: u32 = 0o200;

/// A shared mapping of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Mapping {
    pub(crate) addresses: Range<u64>,
    pub(crate) is_writable: bool,
    pub(crate) path: PathBuf,
    /// On overlayfs and Btrfs, this is not what `stat` says.
    listed: Inode,
}

impl Mapping {
    /// What the file may be known as. There is nothing for the index of a WAL, which is not stored.
    pub(crate) fn inodes(&self) -> Vec<Inode> {
        if sqlite::is_index(&self.path) {
            return Vec::new();
        }
        self.path.metadata().iter().map(inode_of).chain([self.listed]).collect()
    }
}

/// The files of a directory that another process has open or mapped for writing, and all locked files. Only locks are visible for all users.
pub fn held_files(scope: &Scope) -> HashSet<Inode> {
    let locked = procfs::locks().unwrap_or_default().into_iter();
    let locked = locked
        .map(|lock| Inode { device: rustix::fs::makedev(lock.devmaj, lock.devmin), number: lock.inode });
    locked.chain(other_processes().flat_map(|process| writable_in(process, scope)).flatten()).collect()
}

/// All that `/proc` shows, but this one.
pub(crate) fn other_processes() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(|id| *id != std::process::id())
}

/// The files of a directory that a process has open or mapped for writing.
pub(crate) fn writable_in(process: u32, scope: &Scope) -> io::Result<Vec<Inode>> {
    let Some((thread, mappings)) = mappings_in(process)? else { return Ok(Vec::new()) };
    // Any other file is left alone, because its file system may hang.
    let inode = |link: PathBuf| {
        let is_wanted = scope.contains(&fs::read_link(&link)?)
            && link.symlink_metadata()?.permissions().mode() & WRITABLE != 0;
        is_wanted.then(|| link.metadata().map(|file| inode_of(&file))).transpose()
    };
    let open = thread.as_owner(|| {
        let inodes = fs::read_dir(format!("/proc/{}/fd", thread.0))?.map(|entry| inode(entry?.path()));
        // The directory could be read, so what is missing now has been closed.
        let is_closed = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
        inodes.filter(|inode| !inode.as_ref().is_err_and(is_closed)).collect::<io::Result<Vec<_>>>()
    })?;
    let mapped = mappings.iter().filter(|it| it.is_writable && scope.contains(&it.path));
    Ok(mapped.flat_map(Mapping::inodes).chain(open.into_iter().flatten()).collect())
}

/// The shared mappings of a process, and the thread that has shown them. Returns `None` if all its threads have exited.
pub(crate) fn mappings_in(process: u32) -> io::Result<Option<(Thread, Vec<Mapping>)>> {
    for thread in Thread(process).siblings()? {
        if let Some(mappings) = mappings_of(thread)? {
            return Ok(Some((thread, mappings)));
        }
    }
    Ok(None)
}

/// Returns `None` for a thread that has exited. The other threads of its process may live on, even if it was the main one.
pub(crate) fn mappings_of(thread: Thread) -> io::Result<Option<Vec<Mapping>>> {
    match thread.as_owner(|| fs::read(format!("/proc/{}/maps", thread.0))) {
        Ok(maps) if !maps.is_empty() => {
            parse(&maps).map(Some).ok_or_else(|| io::ErrorKind::InvalidData.into())
        }
        _ if matches!(thread.state(), Ok(b'Z' | b'X')) => Ok(None),
        read => Err(read.err().unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into())),
    }
}

/// procfs takes the text as UTF-8, which a path need not be.
fn parse(maps: &[u8]) -> Option<Vec<Mapping>> {
    let mapping = |line: &[u8]| {
        let mut fields = line.splitn(6, |byte| *byte == b' ');
        let mut word = || str::from_utf8(fields.next()?).ok();
        let (addresses, mode, _offset, device, number) = (word()?, word()?, word()?, word()?, word()?);
        let pair = |text: &str, separator: char| {
            let (first, second) = text.split_once(separator)?;
            u64::from_str_radix(first, 16).ok().zip(u64::from_str_radix(second, 16).ok())
        };
        let ((start, end), (major, minor)) = (pair(addresses, '-')?, pair(device, ':')?);
        Some(Mapping {
            addresses: start..end,
            is_writable: mode.contains('w'),
            path: OsStr::from_bytes(fields.next().unwrap_or_default().trim_ascii_start()).into(),
            listed: Inode {
                device: rustix::fs::makedev(major as u32, minor as u32),
                number: number.parse().ok()?,
            },
        })
    };
    let is_shared =
        |line: &&[u8]| line.split(|byte| *byte == b' ').nth(1).is_some_and(|it| it.ends_with(b"s"));
    maps.split(|byte| *byte == b'\n').filter(is_shared).map(mapping).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_mappings_are_read_whatever_their_path_and_a_damaged_line_is_no_answer() {
        let maps =
            b"1000-2000 rw-p 00000000 00:00 0 \n2000-a000 r--s 00000000 fe:01 77      /data/caf\xe9 2\n";
        let path = OsStr::from_bytes(b"/data/caf\xe9 2").into();
        let listed = Inode { device: rustix::fs::makedev(0xfe, 1), number: 77 };
        assert_eq!(
            parse(maps),
            Some(vec![Mapping { addresses: 0x2000..0xa000, is_writable: false, path, listed }])
        );
        assert_eq!(parse(b"2000-a000 rw-s 00000000 fe:01"), None);
    }
}

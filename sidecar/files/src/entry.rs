//! What is stored about a path beside its contents.
//!
//! The encoding is big-endian: kind (1 byte), mode, user, group (4 each), time (8), size (8), block size (4), the path's length (4),
//! the path, and a link's target. It is not JSON, because a path need not be UTF-8.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// The type of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A directory.
    Directory,
    /// A regular file. A database includes the transactions of its WAL.
    File,
    /// A symbolic link, with its target.
    Link(Box<Path>),
}

/// A file, directory or link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its type.
    pub kind: Kind,
    /// The permission bits.
    pub mode: u32,
    /// The owner.
    pub user: u32,
    /// The group.
    pub group: u32,
    /// The time of the last change in nanoseconds since 1970, or 0 if it is not kept.
    pub modified_nanos: i64,
    /// The length of a file.
    pub size: u64,
    /// A database's page size. A block that is shorter than this is filled with zeros.
    pub block_size: u32,
}

impl Entry {
    /// The number of blocks.
    #[must_use]
    pub fn blocks(&self) -> u32 {
        u32::try_from(self.size.div_ceil(self.block_size.max(1).into())).unwrap_or(u32::MAX)
    }

    pub(crate) fn encode(&self, path: &Path) -> Vec<u8> {
        let path = path.as_os_str().as_bytes();
        let (kind, target) = match &self.kind {
            Kind::Directory => (b'd', &[][..]),
            Kind::File => (b'f', &[][..]),
            Kind::Link(target) => (b'l', target.as_os_str().as_bytes()),
        };
        [
            &[kind][..],
            &self.mode.to_be_bytes(),
            &self.user.to_be_bytes(),
            &self.group.to_be_bytes(),
            &self.modified_nanos.to_be_bytes(),
            &self.size.to_be_bytes(),
            &self.block_size.to_be_bytes(),
            &u32::try_from(path.len()).unwrap_or(u32::MAX).to_be_bytes(),
            path,
            target,
        ]
        .concat()
    }

    /// Fails too if the path could lead out of the directory.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<(PathBuf, Self)> {
        let [kind] = take(&mut bytes)?;
        let mut entry = Self {
            kind: Kind::Directory,
            mode: u32::from_be_bytes(take(&mut bytes)?),
            user: u32::from_be_bytes(take(&mut bytes)?),
            group: u32::from_be_bytes(take(&mut bytes)?),
            modified_nanos: i64::from_be_bytes(take(&mut bytes)?),
            size: u64::from_be_bytes(take(&mut bytes)?),
            block_size: u32::from_be_bytes(take(&mut bytes)?),
        };
        let length = u32::from_be_bytes(take(&mut bytes)?);
        let (path, target) = bytes.split_at_checked(length.try_into().ok()?)?;
        entry.kind = match kind {
            b'd' if entry.size == 0 => Kind::Directory,
            b'f' if entry.block_size > 0 => Kind::File,
            b'l' if entry.size == 0 => Kind::Link(Path::new(OsStr::from_bytes(target)).into()),
            _ => return None,
        };
        let is_inside = path.split(|byte| *byte == b'/').all(|name| !matches!(name, b"" | b"." | b".."));
        is_inside.then(|| (OsStr::from_bytes(path).into(), entry))
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

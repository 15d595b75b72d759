//! Unpacks a tar archive for an import. What it cannot reproduce exactly, it refuses.
//!
//! Only root can create another user's file, and the import must be able to read all of them. So the owners, modes and extended
//! attributes are recorded instead of being set.

use std::ffi::OsStr;
use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use outrigger_files::{Attributes, MAX_COUNT, Table};
use outrigger_settings::files::MAX_BYTES;
use outrigger_text::error_chain;
use rustix::fs::{CWD, FileType, Mode, mknodat};
use serde::{Deserialize, Serialize};
use tar::{EntryType, Header};

use super::pax::{Records, Tap};

const BLOCK_BYTES: u64 = 512;
const GZIP: &[u8] = b"\x1f\x8b";
/// The first bytes of formats that are recognized only to name them, and the remedy for each.
const UNREADABLE: [(&[u8], &str); 11] = [
    (b"SQLite format 3\0", "a database: pass the directory that it is in"),
    (GZIP, "compressed twice: pipe it through `gzip -dc`"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd: pipe it through `zstd -dc`"),
    (b"\x50\x2a\x4d\x18", "compressed with zstd: pipe it through `zstd -dc`"),
    (b"\xfd7zXZ\0", "compressed with xz: pipe it through `xz -dc`"),
    (b"BZh", "compressed with bzip2: pipe it through `bzip2 -dc`"),
    (b"\x04\x22\x4d\x18", "compressed with lz4: pipe it through `lz4 -dc`"),
    (b"PK\x03\x04", "a zip archive: unpack it, and archive the files with `tar c -C DIR .`"),
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive: unpack it, and archive the files with `tar c -C DIR .`"),
    (b"Rar!\x1a\x07", "a RAR archive: unpack it, and archive the files with `tar c -C DIR .`"),
    (b"\xff\xfe", "UTF-16 text, as PowerShell's > writes it: create it again from another shell"),
];
const FILE_TYPES: [EntryType; 9] = [
    EntryType::Regular,
    EntryType::Continuous,
    EntryType::GNUSparse,
    EntryType::Directory,
    EntryType::Link,
    EntryType::Symlink,
    EntryType::Fifo,
    EntryType::Block,
    EntryType::Char,
];
/// The first bytes of an AppleDouble file (RFC 1740).
const APPLE_DOUBLE: [u8; 4] = [0, 5, 0x16, 7];

/// What the archive says about a path, and the unpacked file does not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Access {
    pub(super) user: u32,
    pub(super) group: u32,
    pub(super) mode: u32,
    pub(super) modified_nanos: Option<i64>,
    pub(super) attributes: Attributes,
    /// An empty file stands in for it, so that the import is refused only if no pattern ignores it.
    pub(super) is_device: bool,
    /// Otherwise it is a directory that only the paths of other entries imply.
    pub(super) has_entry: bool,
}

/// Every unpacked path. The empty one is there if the archive has an entry for the directory itself, `.`.
pub(super) type Listing = Table<Vec<OsString>, Access>;

/// A path as the listing has it.
pub(super) fn components(path: &Path) -> Vec<OsString> {
    path.iter().map(OsString::from).collect()
}

/// Unpacks an archive, which may be compressed with gzip. It fails unless the whole archive has arrived.
pub(super) fn unpack(input: impl Read, directory: &Path) -> io::Result<Listing> {
    let tap = Tap::default();
    let mut archive = tar::Archive::new(tap.reader(decompress(input)?));
    let mut unpacker = Unpacker { directory, listing: Listing::default(), previous: PathBuf::new() };
    let mut bytes = 0_u64;
    let mut entries = archive.entries()?;
    for (count, (entry, header)) in (0..).zip(std::iter::from_fn(|| tap.next(&mut entries))) {
        let mut entry = entry.map_err(|error| damaged(&error))?;
        let is_sparse = entry.header().entry_type().is_gnu_sparse();
        bytes = bytes.saturating_add(if is_sparse { entry.header().entry_size()? } else { entry.size() });
        // Ignored files do not count toward the real limits.
        if bytes > 2 * MAX_BYTES || count > 4 * MAX_COUNT {
            return Err(io::Error::other("it is far over the limit of 25 GiB and 1,250,000 files"));
        }
        unpacker.take(&mut entry, &header)?;
        io::copy(&mut entry, &mut io::sink()).map_err(|error| damaged(&error))?;
    }
    check_end(archive.into_inner()).map(|()| unpacker.listing)
}

/// Removes `.` and a leading slash, as tar does.
pub(super) fn relative(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|part| part == Component::ParentDir) {
        return Err(io::Error::other(format!("{path:?} leads out of the directory")));
    }
    Ok(path.components().filter(|part| matches!(part, Component::Normal(_))).collect())
}

struct Unpacker<'a> {
    directory: &'a Path,
    listing: Listing,
    previous: PathBuf,
}

impl Unpacker<'_> {
    fn take(&mut self, entry: &mut tar::Entry<'_, impl Read>, pax_header: &[u8]) -> io::Result<()> {
        let kind = entry.header().entry_type();
        if kind.is_pax_global_extensions() {
            return Ok(());
        }
        if !FILE_TYPES.contains(&kind) {
            return Err(io::Error::other(format!(
                "{:?} has the type {:?}: create a plain archive, without increments, volumes or a label",
                entry.path()?,
                char::from(kind.as_byte())
            )));
        }
        let records = Records::of(entry, pax_header)?;
        if records.is_incremental() {
            return Err(io::Error::other(
                "it is incremental, so it may lack files: unpack all its levels, and archive the result with `tar c -C DIR .`",
            ));
        }
        let path = relative(&records.sparse_name().map_or_else(|| entry.path(), |name| Ok(name.into()))?)?;
        let is_directory = kind.is_dir() || (kind.is_file() && entry.path_bytes().ends_with(b"/"));
        let mut access =
            access(entry.header(), &records, if is_directory { EntryType::Directory } else { kind })
                .map_err(|error| io::Error::other(format!("{path:?} cannot be imported, because {error}")))?;
        // Only the entry of a file's first name is sure to describe all of it.
        if let Some(first) = entry.link_name()?.filter(|_| kind.is_hard_link()) {
            access = self.listing.get(&components(&relative(&first)?)).unwrap_or(access);
        }
        self.drop_apple_double(&path, entry.header())?;
        let to = self.create_parents(&path, &access)?;
        if is_directory {
            create_directory(&to, &path)?;
        } else {
            // `tar --append` adds a later version of a file.
            fs::remove_file(&to).unwrap_or_default();
            self.write(entry, &records, &to).map_err(|error| {
                io::Error::other(format!(
                    "{path:?} is cut off, or cannot be unpacked: {}",
                    error_chain(&error)
                ))
            })?;
        }
        self.listing.insert(components(&path), access);
        self.previous = path;
        Ok(())
    }

    fn write(
        &mut self,
        entry: &mut tar::Entry<'_, impl Read>,
        records: &Records,
        to: &Path,
    ) -> io::Result<()> {
        let kind = entry.header().entry_type();
        if kind.is_hard_link() {
            let first = relative(&entry.link_name()?.unwrap_or_default())?;
            if !self.listing.contains_key(&components(&first)) {
                return Err(io::Error::other(format!("it is a hard link to {first:?}, which is missing")));
            }
            return fs::hard_link(self.directory.join(first), to);
        } else if kind.is_symlink() {
            return entry.unpack(to).map(drop);
        } else if kind.is_fifo() {
            return Ok(mknodat(CWD, to, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?);
        } else if matches!(kind, EntryType::Block | EntryType::Char) {
            return File::create_new(to).map(drop);
        }
        if records.is_sparse() {
            records.expand(entry.by_ref(), &File::create_new(to)?)?;
        } else {
            entry.unpack(to)?;
        }
        fs::set_permissions(to, Permissions::from_mode(0o600))?;
        File::open(to)?.set_modified(records.modified(entry.header())?)
    }

    /// Returns where the path is unpacked. A directory without an entry gets the owner of the first entry in it.
    fn create_parents(&mut self, path: &Path, &Access { user, group, .. }: &Access) -> io::Result<PathBuf> {
        let mut parent = PathBuf::new();
        for name in path.parent().into_iter().flatten() {
            parent.push(name);
            create_directory(&self.directory.join(&parent), &parent)?;
            if !self.listing.contains_key(&components(&parent)) {
                self.listing
                    .insert(components(&parent), Access { user, group, mode: 0o755, ..Access::default() });
            }
        }
        Ok(self.directory.join(path))
    }

    /// The tar of macOS puts a file's extended attributes into an entry `._NAME` just before it. Any other such file may be the program's.
    ///
    /// GNU tar, BusyBox and an export write another kind of header, so their files always stay.
    fn drop_apple_double(&mut self, path: &Path, header: &Header) -> io::Result<()> {
        let described = self.previous.file_name().and_then(|name| name.as_bytes().strip_prefix(b"._"));
        let described =
            described.map(|name| relative(&self.previous.with_file_name(OsStr::from_bytes(name))));
        if header.as_ustar().is_none() || !described.is_some_and(|found| found.is_ok_and(|it| it == path)) {
            return Ok(());
        }
        let file = self.directory.join(&self.previous);
        if file.symlink_metadata()?.is_file() && head(&mut File::open(&file)?)?.starts_with(&APPLE_DOUBLE) {
            fs::remove_file(file)?;
            self.listing.remove(&components(&self.previous));
        }
        Ok(())
    }
}

/// It never follows a link, which could lead anywhere.
fn create_directory(to: &Path, path: &Path) -> io::Result<()> {
    match to.symlink_metadata() {
        Ok(found) if found.is_dir() => Ok(()),
        Ok(_) => Err(io::Error::other(format!("it has {path:?} both as a directory and as a file or link"))),
        Err(_) => fs::create_dir(to),
    }
}

fn access(header: &Header, records: &Records, kind: EntryType) -> io::Result<Access> {
    let id =
        |id: u64| u32::try_from(id).map_err(|_| io::Error::other(format!("the owner {id} is too large")));
    let ([user, group], mode) = (records.owner(header)?, header.mode()?);
    let (attributes, permissions) = records.attributes(kind)?;
    let nanos = |distance: Duration| i64::try_from(distance.as_nanos()).unwrap_or(i64::MAX);
    let since = records.modified(header)?.duration_since(UNIX_EPOCH);
    Ok(Access {
        user: id(user)?,
        group: id(group)?,
        mode: (mode & 0o7000) | permissions.unwrap_or(mode & 0o777),
        modified_nanos: Some(since.map_or_else(|before| -nanos(before.duration()), nanos)),
        attributes,
        is_device: matches!(kind, EntryType::Block | EntryType::Char),
        has_entry: true,
    })
}

fn decompress<'a>(mut input: impl Read + 'a) -> io::Result<impl Read + 'a> {
    let first = head(&mut input)?;
    let is_gzip = first.starts_with(GZIP);
    let input = io::BufReader::new(io::Cursor::new(first).chain(input));
    let mut input: Box<dyn Read> =
        if is_gzip { Box::new(flate2::bufread::MultiGzDecoder::new(input)) } else { Box::new(input) };
    let first = head(&mut input).map_err(|error| damaged(&error))?;
    // A tar archive begins with a file's name, which can be anything.
    let is_tar = first.get(257..262).is_some_and(|magic| magic == b"ustar");
    match UNREADABLE.iter().find(|(magic, _)| !is_tar && first.starts_with(magic)) {
        Some((_, what)) => Err(io::Error::other(format!("it is {what}"))),
        None => Ok(io::Cursor::new(first).chain(input)),
    }
}

/// The next block, or what is left of it.
fn head(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut block = Vec::new();
    input.take(BLOCK_BYTES).read_to_end(&mut block).map(|_| block)
}

/// An archive ends with two or more blocks of zeros, of which the first has been read. Reading them all verifies the checksum of gzip.
fn check_end(mut rest: impl Read) -> io::Result<()> {
    let mut has_end = false;
    loop {
        let block = head(&mut rest).map_err(|error| damaged(&error))?;
        let problem = match block.len() as u64 {
            0 if has_end => return Ok(()),
            _ if block.iter().any(|byte| *byte != 0) => {
                "it goes on after its end: pass one archive, and nothing else"
            }
            0 => "it is empty or cut off; with kubectl exec, pass -i",
            BLOCK_BYTES => {
                has_end = true;
                continue;
            }
            _ => {
                "it is cut off, or a terminal has changed it: create it again, and do not pass -t to kubectl exec"
            }
        };
        return Err(io::Error::other(problem));
    }
}

fn damaged(error: &io::Error) -> io::Error {
    // After a colon, the library quotes the bytes that it could not parse.
    let cause = error.to_string();
    io::Error::other(format!(
        "it is cut off, damaged or of another format ({}): create it with `tar c -C DIR .`, and do not pass -t to kubectl exec",
        cause.split(':').next().unwrap_or_default()
    ))
}

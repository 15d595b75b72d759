//! The records of a PAX header that the tar library does not apply: exact times, extended attributes and sparse files.
//!
//! GNU tar's manual describes the versions 0.0, 0.1 and 1.0 of sparse files, under "Storing Sparse Files". bsdtar writes 1.0 by default.

mod acl;
mod attributes;
mod tap;

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, BufRead, BufReader, Read, Seek as _, SeekFrom, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use outrigger_files::{Attribute, Attributes, Entry};

pub(crate) use self::tap::Tap;

const NANOS: i128 = 1_000_000_000;
const SPARSE: &str = "GNU.sparse.";
/// The map of this many regions takes 128 MiB. A file within the limit has fewer if they are whole blocks.
const MAX_REGIONS: u64 = 8 << 20;
/// The digits of the largest number, and a newline.
const MAX_LINE_BYTES: u64 = 21;

/// The keys and values of one entry, in their order. Version 0.0 repeats keys.
#[derive(Debug, Default)]
pub(super) struct Records(Vec<(Vec<u8>, Vec<u8>)>);

impl Records {
    /// `header` is the entry's PAX header, from the [`Tap`].
    pub(super) fn of(entry: &mut tar::Entry<'_, impl Read>, mut header: &[u8]) -> io::Result<Self> {
        let name = entry.path()?.into_owned();
        let mut records = Self::default();
        while header.first().is_some_and(|byte| *byte != 0) {
            let invalid = || {
                io::Error::other(format!("the PAX header of {name:?} is damaged: create the archive again"))
            };
            records.0.push(take_record(&mut header).ok_or_else(invalid)?);
        }
        // The library splits the header into lines. It looks for a name in all of them, and for the size up to the first bad one.
        for key in ["path", "linkpath", "size"] {
            let lines = entry.pax_extensions()?.into_iter().flatten();
            let mut read = lines.take_while(|line| key != "size" || line.is_ok()).flatten();
            if read.find(|line| line.key_bytes() == key.as_bytes()).map(|line| line.value_bytes())
                != records.get(key)
            {
                return Err(io::Error::other(format!(
                    "{name:?} has a newline in its name or attributes: import the directory itself, or create the archive with \
                     --format=gnutar (bsdtar) or --format=gnu, which leave out extended attributes"
                )));
            }
        }
        Ok(records)
    }

    /// The owner and the group. The library misses their records if an earlier one has a newline.
    pub(super) fn owner(&self, header: &tar::Header) -> io::Result<[u64; 2]> {
        Ok([
            self.get("uid").map_or_else(|| header.uid(), number)?,
            self.get("gid").map_or_else(|| header.gid(), number)?,
        ])
    }

    /// The time of the last change, with the fraction of a second if the archive has it.
    pub(super) fn modified(&self, header: &tar::Header) -> io::Result<SystemTime> {
        let Some(text) = self.get("mtime").map(String::from_utf8_lossy) else {
            // GNU tar writes a time before 1970 in two's complement.
            let seconds = header.mtime()?.cast_signed();
            return time(seconds < 0, Duration::from_secs(seconds.unsigned_abs()));
        };
        let digits = text.trim_start_matches('-');
        let (seconds, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let nanos = number(format!("{fraction:0<9.9}").as_bytes())?;
        time(
            text.starts_with('-'),
            Duration::from_secs(number(seconds.as_bytes())?) + Duration::from_nanos(nanos),
        )
    }

    /// GNU tar marks the directories of an incremental archive, which lacks the files that have not changed.
    pub(super) fn is_incremental(&self) -> bool {
        self.get("GNU.dumpdir").is_some()
    }

    pub(super) fn is_sparse(&self) -> bool {
        self.0.iter().any(|(key, _)| key.starts_with(SPARSE.as_bytes()))
    }

    /// The real name of a sparse file. Its entry has a made-up one.
    pub(super) fn sparse_name(&self) -> Option<&Path> {
        self.sparse("name").map(|name| Path::new(OsStr::from_bytes(name)))
    }

    /// Writes a sparse file from the contents of its entry, which has only the regions with data.
    pub(super) fn expand(&self, contents: impl Read, mut file: &File) -> io::Result<()> {
        let mut contents = BufReader::new(contents);
        let size = number(self.sparse("realsize").or(self.sparse("size")).unwrap_or_default())?;
        let map = self.map(&mut contents)?;
        let (regions, rest) = map.as_chunks();
        let mut end = 0;
        for [offset, length] in regions.iter().copied() {
            if offset < end || offset.saturating_add(length) > size {
                return Err(invalid_map());
            }
            file.seek(SeekFrom::Start(offset))?;
            if io::copy(&mut contents.by_ref().take(length), &mut file)? < length {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            end = offset + length;
        }
        if rest.is_empty() && contents.fill_buf()?.is_empty() {
            file.set_len(size)
        } else {
            Err(invalid_map())
        }
    }

    /// The offset and the length of each region.
    fn map(&self, contents: &mut impl BufRead) -> io::Result<Vec<u64>> {
        match (self.sparse("major").unwrap_or(b"0"), self.sparse("minor"), self.sparse("map")) {
            (b"0", _, None) => {
                let is_bound =
                    |key: &[u8]| matches!(key.strip_prefix(SPARSE.as_bytes()), Some(b"offset" | b"numbytes"));
                self.0.iter().filter(|(key, _)| is_bound(key)).map(|(_, value)| number(value)).collect()
            }
            (b"0", _, Some(map)) => map.split(|byte| *byte == b',').map(number).collect(),
            (b"1", Some(b"0"), _) => leading_map(contents),
            _ => Err(io::Error::other(
                "it is a sparse file of an unknown version: create the archive without --sparse",
            )),
        }
    }

    fn sparse(&self, key: &str) -> Option<&[u8]> {
        self.get(&format!("{SPARSE}{key}"))
    }

    fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.iter().rfind(|(found, _)| found == key.as_bytes()).map(|(_, value)| value.as_slice())
    }
}

/// Appends the PAX header for a file, with its exact time, and with the owner and the extended attributes of its entry.
pub(super) fn append(
    archive: &mut tar::Builder<impl Write>,
    metadata: &Metadata,
    entry: &Entry,
) -> io::Result<()> {
    let nanos = i128::from(metadata.mtime()) * NANOS + i128::from(metadata.mtime_nsec());
    let sign = if nanos < 0 { "-" } else { "" };
    let time = format!("{sign}{}.{:09}", nanos.abs() / NANOS, nanos.abs() % NANOS);
    let numbers = [("mtime", time), ("uid", entry.user.to_string()), ("gid", entry.group.to_string())];
    let mut records = numbers.map(|(key, value)| record(key.as_bytes(), value.as_bytes())).concat();
    for Attribute { name, value } in entry.attributes.iter().flat_map(Attributes::iter) {
        records.append(&mut record(&attributes::key_of(name), value));
    }
    // The library's own PAX header has no name, which BusyBox takes for the end of the archive.
    let mut header = tar::Header::new_ustar();
    header.set_metadata(metadata);
    header.set_entry_type(tar::EntryType::XHeader);
    header.set_mtime(0);
    header.set_size(records.len() as u64);
    archive.append_data(&mut header, "PaxHeader", records.as_slice())
}

/// A record is `LENGTH KEY=VALUE` and a newline. The length includes its own digits.
fn record(key: &[u8], value: &[u8]) -> Vec<u8> {
    let rest = [b" ", key, b"=", value, b"\n"].concat();
    let with_digits_of = |length: usize| rest.len() + length.to_string().len();
    [with_digits_of(with_digits_of(rest.len())).to_string().as_bytes(), &rest].concat()
}

fn take_record(header: &mut &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let digits = header.iter().position(|byte| *byte == b' ')?;
    let length = usize::try_from(number(header.get(..digits)?).ok()?).ok()?;
    let text = header.split_off(..length)?.get(digits + 1..)?.strip_suffix(b"\n")?;
    let mut parts = text.splitn(2, |byte| *byte == b'=');
    Some((parts.next()?.to_vec(), parts.next()?.to_vec()))
}

/// In version 1.0, the contents begin with the number of regions and their bounds, one a line, padded to whole blocks.
fn leading_map(contents: &mut impl BufRead) -> io::Result<Vec<u64>> {
    let mut bytes = 0_u64;
    let mut next = || {
        let mut line = Vec::new();
        bytes += contents.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? as u64;
        number(line.trim_ascii_end())
    };
    let count = Some(next()?).filter(|count| *count <= MAX_REGIONS).ok_or_else(invalid_map)?;
    let map = (0..2 * count).map(|_| next()).collect::<io::Result<_>>()?;
    io::copy(&mut contents.take(bytes.next_multiple_of(512) - bytes), &mut io::sink())?;
    Ok(map)
}

fn time(is_before_epoch: bool, distance: Duration) -> io::Result<SystemTime> {
    let time =
        if is_before_epoch { UNIX_EPOCH.checked_sub(distance) } else { UNIX_EPOCH.checked_add(distance) };
    time.ok_or_else(|| io::Error::other("its time is out of range"))
}

fn number(digits: &[u8]) -> io::Result<u64> {
    let parsed = str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
    parsed
        .ok_or_else(|| io::Error::other(format!("\"{}\" in its header is no number", digits.escape_ascii())))
}

fn invalid_map() -> io::Error {
    io::Error::other("its map of holes does not fit its contents")
}

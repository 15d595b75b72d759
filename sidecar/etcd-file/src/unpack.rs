//! Decompresses a gzip or zip snapshot into a temporary file, because bbolt needs random access.

use std::fs::File;
use std::io::{self, Cursor, Read, Write};
use std::path::Path;

use flate2::read::{DeflateDecoder, MultiGzDecoder};
use outrigger_bolt::begins_as_one;
use rawzip::{CompressionMethod, ZipArchive};

use super::draft::Draft;
use super::errors::{FileError, Problem};

/// Enough to recognize bbolt and every compression format.
const HEAD_BYTES: u64 = 32;
const BUFFER_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) enum Compression {
    Gzip,
    Zip,
    /// Recognized only to name it in the error.
    Unsupported(&'static str),
}

impl Compression {
    pub(super) fn detect(head: &[u8]) -> Option<Self> {
        Some(match head {
            [0x1f, 0x8b, ..] => Self::Gzip,
            [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => Self::Zip,
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Self::Unsupported("zstd"),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Self::Unsupported("xz"),
            [b'B', b'Z', b'h', ..] => Self::Unsupported("bzip2"),
            _ => return None,
        })
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Gzip => "gzip",
            Self::Zip => "zip",
            Self::Unsupported(name) => name,
        }
    }
}

/// Reads the first bytes of a file, by which its format is recognized.
pub(super) fn head(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    from.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

#[derive(Debug)]
pub(super) struct Unpacker<'a> {
    /// The compressed file, for errors.
    pub(super) path: &'a Path,
    pub(super) compression: Compression,
    pub(super) work_dir: &'a Path,
    /// Enforced on the bytes as they are written; the sizes that an archive declares are not trusted.
    pub(super) limit_bytes: u64,
}

impl Unpacker<'_> {
    /// Returns an unlinked file with the snapshot.
    pub(super) fn unpack(&self, file: File) -> Result<File, FileError> {
        match self.compression {
            Compression::Gzip => self.copy(MultiGzDecoder::new(file)),
            Compression::Zip => self.unzip(file),
            Compression::Unsupported(_) => {
                Err(self.unreadable(io::Error::other("only gzip and zip are supported")))
            }
        }
    }

    /// Extracts the only snapshot in the archive. Other entries, and all names, are ignored.
    fn unzip(&self, file: File) -> Result<File, FileError> {
        let invalid = |error: rawzip::Error| self.unreadable(io::Error::other(error));
        let mut buffer = vec![0; rawzip::MAX_CENTRAL_DIRECTORY_RECORD_SIZE];
        let archive = ZipArchive::from_file(file, &mut buffer).map_err(invalid)?;
        let mut entries = archive.entries(&mut buffer);
        let mut snapshot = None;
        while let Some(header) = entries.next_entry().map_err(invalid)? {
            if header.flags().is_encrypted() {
                return Err(self.unreadable(io::Error::other("it is encrypted")));
            }
            let entry = archive.get_entry(header.wayfinder()).map_err(invalid)?;
            let decoder: Box<dyn Read> = match header.compression_method() {
                CompressionMethod::STORE => Box::new(entry.reader()),
                CompressionMethod::DEFLATE => Box::new(DeflateDecoder::new(entry.reader())),
                other => return Err(self.unreadable(io::Error::other(format!("unsupported method {other}")))),
            };
            let mut content = entry.verifying_reader(decoder);
            let head = head(&mut content).map_err(|error| self.unreadable(error))?;
            if begins_as_one(&head) && snapshot.replace(Cursor::new(head).chain(content)).is_some() {
                let several = "the zip archive contains several snapshots; extract the one to restore";
                return Err(Problem::Content(several).at(self.path));
            }
        }
        self.copy(
            snapshot.ok_or_else(|| Problem::Content("the zip archive contains no snapshot").at(self.path))?,
        )
    }

    fn copy(&self, mut from: impl Read) -> Result<File, FileError> {
        let head = head(&mut from).map_err(|error| self.unreadable(error))?;
        if !begins_as_one(&head) {
            let other = "it decompresses to something else; if that is a tar archive, extract the snapshot";
            return Err(Problem::Content(other).at(self.path));
        }
        let (path, dir) = (self.path, self.work_dir);
        let unwritable = |source| FileError::WorkDir { path: path.to_owned(), dir: dir.to_owned(), source };
        let mut draft = Draft::create(dir).map_err(unwritable)?;
        let (mut from, mut buffer, mut total) = (head.as_slice().chain(from), vec![0; BUFFER_BYTES], 0);
        loop {
            let read = from.read(&mut buffer).map_err(|error| self.unreadable(error))?;
            if read == 0 {
                return Ok(draft.file);
            }
            total += read as u64;
            if total > self.limit_bytes {
                let limit_bytes = self.limit_bytes;
                return Err(FileError::UnpackedTooLarge { path: path.to_owned(), limit_bytes });
            }
            draft.write_all(buffer.get(..read).unwrap_or_default()).map_err(unwritable)?;
        }
    }

    fn unreadable(&self, source: io::Error) -> FileError {
        let (path, format) = (self.path.to_owned(), self.compression.name());
        FileError::Compressed { path, format, source }
    }
}

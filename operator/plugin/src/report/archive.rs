//! The zip file of a report.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;

use flate2::Compression;
use flate2::write::DeflateEncoder;
use k8s_openapi::jiff::Timestamp;
use rawzip::time::UtcDateTime;
use rawzip::{CompressionMethod, ZipArchiveWriter};

/// Only the owner may read the archive and the files that are extracted from it.
const MODE: u32 = 0o600;

/// One file of a report.
#[derive(Debug)]
pub(super) struct Part {
    /// Its path in the archive.
    pub(super) path: String,
    /// Its text, or why it could not be collected.
    pub(super) content: Result<String, String>,
}

impl Part {
    pub(super) fn new(path: impl Into<String>, content: Result<String, String>) -> Self {
        Self { path: path.into(), content }
    }
}

/// Compresses the parts that were collected, below one directory.
pub(super) fn zip(directory: &str, parts: &[Part], now: Timestamp) -> io::Result<Vec<u8>> {
    let mut archive = ZipArchiveWriter::new(Vec::new());
    for part in parts {
        let Ok(text) = &part.content else { continue };
        let path = format!("{directory}/{}", part.path);
        let (mut entry, config) = archive
            .new_file(path.as_str())
            .compression_method(CompressionMethod::DEFLATE)
            .last_modified(UtcDateTime::from_unix(now.as_second()))
            .unix_permissions(MODE)
            .start()
            .map_err(io::Error::other)?;
        let mut writer = config.wrap(DeflateEncoder::new(&mut entry, Compression::default()));
        writer.write_all(text.as_bytes())?;
        let (encoder, descriptor) = writer.finish().map_err(io::Error::other)?;
        encoder.finish()?;
        entry.finish(descriptor).map_err(io::Error::other)?;
    }
    archive.finish().map_err(io::Error::other)
}

/// Writes a new file. An existing one is never overwritten, and an incomplete one is removed.
pub(super) fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, MODE);
    let mut file = options.write(true).create_new(true).open(path)?;
    file.write_all(bytes).inspect_err(|_| {
        fs::remove_file(path).ok();
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_file_is_not_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("report.zip");
        create(&path, b"first").unwrap();
        assert_eq!(create(&path, b"second").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"first");
    }
}

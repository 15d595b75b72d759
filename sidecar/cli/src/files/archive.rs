//! Tar archives, in which files pass through `kubectl exec`, and the temporary directories for them.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, IsTerminal, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use outrigger_files::{MAX_BYTES, MAX_COUNT};
use outrigger_text::error_chain;
use tempfile::TempDir;

use crate::error::CliError;

const SCRATCH_PREFIX: &str = ".outrigger-files-";

/// In the container of a sidecar or an archiver, only the volume is writable.
pub(super) fn work_directory() -> Result<Scratch, CliError> {
    let beside_data = std::env::var_os("OUTRIGGER_DATA_DIR")
        .and_then(|data| Some(PathBuf::from(data).parent()?.to_owned()));
    let volume = std::env::var_os("OUTRIGGER_WORK_DIR").map(PathBuf::from).or(beside_data);
    let parent = volume.filter(|_| std::env::var_os("TMPDIR").is_none()).unwrap_or_else(std::env::temp_dir);
    let failed = |source| CliError::File {
        path: parent.clone(),
        done: "used for temporary files; set TMPDIR",
        source,
    };
    Scratch::create(&parent).map_err(failed)
}

/// A temporary directory. A command that is killed leaves it behind, so the next one removes those that nobody has locked.
pub(super) struct Scratch {
    pub(super) directory: TempDir,
    _lock: File,
}

impl Scratch {
    pub(super) fn create(parent: &Path) -> io::Result<Self> {
        // This keeps another command from removing the new directory before it is locked.
        let guard = File::open(parent)?;
        guard.lock()?;
        let others = fs::read_dir(parent)?.filter_map(Result::ok);
        for other in
            others.filter(|it| it.file_name().as_encoded_bytes().starts_with(SCRATCH_PREFIX.as_bytes()))
        {
            let is_directory = other.file_type().is_ok_and(|kind| kind.is_dir());
            if is_directory && File::open(other.path()).is_ok_and(|it| it.try_lock().is_ok()) {
                fs::remove_dir_all(other.path()).unwrap_or_default();
            }
        }
        let directory = tempfile::Builder::new().prefix(SCRATCH_PREFIX).tempdir_in(parent)?;
        let lock = File::open(directory.path())?;
        lock.lock().map(|()| Self { directory, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        self.directory.path()
    }
}

pub(super) fn refuse_terminal(stream: &impl IsTerminal, remedy: &str) -> Result<(), CliError> {
    if stream.is_terminal() {
        Err(CliError::Usage(format!("- stands for a tar archive, but this is a terminal: {remedy}")))
    } else {
        Ok(())
    }
}

/// Writes a directory's contents to standard output.
pub(super) fn pack(directory: &Path) -> io::Result<()> {
    let mut archive = tar::Builder::new(io::BufWriter::new(io::stdout().lock()));
    archive.follow_symlinks(false);
    archive.append_dir(".", directory)?;
    let (mut first_names, mut unlisted) = (HashMap::new(), vec![PathBuf::new()]);
    while let Some(parent) = unlisted.pop() {
        for child in fs::read_dir(directory.join(&parent))? {
            let child = child?;
            let (name, metadata) = (parent.join(child.file_name()), child.metadata()?);
            // The library would make a copy of each hard link.
            if let Some(first) = first_names.get(&metadata.ino()) {
                let mut header = tar::Header::new_gnu();
                header.set_metadata(&metadata);
                header.set_entry_type(tar::EntryType::Link);
                header.set_size(0);
                archive.append_link(&mut header, &name, first)?;
                continue;
            }
            archive.append_path_with_name(child.path(), &name)?;
            if metadata.is_dir() {
                unlisted.push(name);
            } else if metadata.nlink() > 1 {
                first_names.insert(metadata.ino(), name);
            }
        }
    }
    io::Write::flush(&mut archive.into_inner()?)
}

/// Unpacks an archive, which may be compressed with gzip. It fails unless the whole archive has arrived.
pub(super) fn unpack(input: impl Read, directory: &Path) -> io::Result<()> {
    let mut input = BufReader::new(input);
    if input.fill_buf()?.starts_with(b"SQLite format 3\0") {
        return Err(io::Error::other("it is a database: pass the directory that it is in"));
    }
    let is_gzip = input.fill_buf()?.starts_with(&[0x1f, 0x8b]);
    let input: Box<dyn Read> =
        if is_gzip { Box::new(flate2::bufread::MultiGzDecoder::new(input)) } else { Box::new(input) };
    let mut archive = tar::Archive::new(input);
    archive.set_preserve_ownerships(rustix::process::geteuid().is_root());
    let mut bytes = 0_u64;
    // A directory's mode could forbid creating its files.
    let mut directories = Vec::new();
    for (count, entry) in (0..).zip(archive.entries()?) {
        let entry = entry?;
        bytes = bytes.saturating_add(entry.size());
        // Ignored files do not count toward the real limits.
        if bytes > 2 * MAX_BYTES || count > 4 * MAX_COUNT {
            return Err(io::Error::other("it is far over the limit of 2 GiB and 100,000 files"));
        }
        let kind = entry.header().entry_type();
        if kind.is_dir() {
            directories.push(entry);
        } else if !(kind.is_fifo() || kind.is_block_special() || kind.is_character_special()) {
            unpack_entry(entry, directory)?;
        }
    }
    directories.into_iter().rev().try_for_each(|entry| unpack_entry(entry, directory))?;
    // An archive ends with two empty records, of which the first has been read. The rest has the checksum of gzip.
    if io::copy(&mut archive.into_inner(), &mut io::sink())? < 512 {
        return Err(io::Error::other("it is empty or cut off; with kubectl exec, pass -i"));
    }
    Ok(())
}

fn unpack_entry(mut entry: tar::Entry<'_, impl Read>, directory: &Path) -> io::Result<()> {
    let cut_off = |error: io::Error| {
        io::Error::other(format!("it is cut off, or cannot be unpacked: {}", error_chain(&error)))
    };
    if entry.unpack_in(directory).map_err(cut_off)? {
        Ok(())
    } else {
        Err(io::Error::other(format!("{:?} leads out of the directory", entry.path()?)))
    }
}

//! Tar archives, in which files pass through `kubectl exec`, and the temporary directories for them.

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use outrigger_files::{Entry, Loaded, Root};
use outrigger_text::PathError;
use tempfile::TempDir;

use super::pax;
use crate::error::TransferError;

const SCRATCH_PREFIX: &str = ".outrigger-files-";
/// BusyBox cannot unpack a sparse file, so smaller holes are written as zeros.
const MIN_HOLE_BYTES: u64 = 16 << 20;
const MODE_BITS: u32 = 0o7777;

/// In the container of a sidecar or an archiver, only the volume is writable.
pub(super) fn work_directory() -> Result<Scratch, TransferError> {
    let beside_data = std::env::var_os("OUTRIGGER_DATA_DIR")
        .and_then(|data| Some(PathBuf::from(data).parent()?.to_owned()));
    let volume = std::env::var_os("OUTRIGGER_WORK_DIR").map(PathBuf::from).or(beside_data);
    let parent = volume.filter(|_| std::env::var_os("TMPDIR").is_none()).unwrap_or_else(std::env::temp_dir);
    Ok(Scratch::create(&parent).map_err(PathError::of(&parent, "used for temporary files; set TMPDIR"))?)
}

/// A temporary directory. A command that is killed leaves it behind, so the next one removes those that nobody has locked.
#[derive(Debug)]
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

pub(super) fn refuse_terminal(stream: &impl IsTerminal, remedy: &'static str) -> Result<(), TransferError> {
    if stream.is_terminal() { Err(TransferError::Terminal(remedy)) } else { Ok(()) }
}

/// Writes the directory of an export to standard output. The owners, modes and extended attributes are the stored ones, which only
/// root could have given all files.
pub(super) fn pack(directory: &Path, loaded: &Loaded) -> io::Result<()> {
    let mut archive = tar::Builder::new(io::BufWriter::new(io::stdout().lock()));
    let (Root { mode, user, group, attributes, .. }, top) =
        (loaded.tree.root().clone(), directory.metadata()?);
    let root = Entry {
        mode: mode.unwrap_or(top.mode() & MODE_BITS),
        user: user.unwrap_or(top.uid()),
        group: group.unwrap_or(top.gid()),
        attributes,
        ..Entry::default()
    };
    pax::append(&mut archive, &top, &root)?;
    archive.append_data(&mut header_of(&top, &root), ".", io::empty())?;
    let mut first_names = HashMap::new();
    for (name, file) in loaded.names.walk() {
        let path = directory.join(&name);
        let metadata = match path.symlink_metadata() {
            // It was a database's journal.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            found => found?,
        };
        let Some(entry) = loaded.tree.entries().get(&file) else { continue };
        let mut header = header_of(&metadata, &entry);
        if let Some(first) = first_names.get(&file) {
            header.set_entry_type(tar::EntryType::Link);
            header.set_size(0);
            archive.append_link(&mut header, &name, first)?;
            continue;
        }
        pax::append(&mut archive, &metadata, &entry)?;
        let holes = metadata.len().saturating_sub(metadata.blocks() * 512);
        if metadata.is_symlink() {
            append_symlink(&mut archive, header, &name, &path.read_link()?)?;
        } else if !metadata.is_file() {
            archive.append_data(&mut header, &name, io::empty())?;
        } else if holes < MIN_HOLE_BYTES || metadata.mode() & MODE_BITS != entry.mode {
            archive.append_data(&mut header, &name, File::open(&path)?)?;
        } else {
            // The library writes its own header for a sparse file. The records replace its owner, but cannot replace its mode.
            archive.append_path_with_name(&path, &name)?;
        }
        if metadata.nlink() > 1 && !metadata.is_dir() {
            first_names.insert(file, name);
        }
    }
    archive.into_inner()?.flush()
}

fn header_of(metadata: &Metadata, entry: &Entry) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_metadata(metadata);
    header.set_mode(entry.mode);
    header.set_uid(entry.user.into());
    header.set_gid(entry.group.into());
    // The library writes an earlier time in a way that GNU tar refuses.
    header.set_mtime(metadata.mtime().max(0).cast_unsigned());
    header
}

/// The library would normalize a target that fits into the header.
fn append_symlink(
    archive: &mut tar::Builder<impl Write>,
    mut header: tar::Header,
    name: &Path,
    target: &Path,
) -> io::Result<()> {
    if header.set_link_name_literal(target.as_os_str().as_encoded_bytes()).is_ok() {
        archive.append_data(&mut header, name, io::empty())
    } else {
        archive.append_link(&mut header, name, target)
    }
}

//! Applies a loader's patches to files that are named by their numbers, in a private directory.
//!
//! A new file is created there. A file that the directory has already gets a hard link there, and its patches wait until the state has
//! been verified. Writing through that link causes no event in the file's own directory, so every such event is another process's.
//! No stored name is used as a path before the state has been verified.

mod calls;
mod describe;
mod place;
mod update;

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};

use outrigger_capture::{
    Directory, DirectoryError, FileSpool, OWN, Scope, held_files, inode_of, sqlite, swap_within,
};
use outrigger_files::{
    BLOCK_BYTES, ChunkId, Entry, Extent, Hashes, Inode, Kind, Loaded, Loader, Patch, Piece, Spool as _, Table,
};
use outrigger_settings::files::Ignore;
use rustix::fs::{CWD, FileType, Mode, mknodat};

pub(crate) use self::place::Placement;

/// Takes the patches of a loader. Dropping it removes what is left of them.
#[derive(Debug)]
pub struct Staging {
    directory: PathBuf,
    /// Where its files are, and the handle that this path may lead through.
    files: (PathBuf, Option<File>),
    current: Option<(u64, File)>,
    hashes: Hashes,
    /// The files below this number are in the directory already.
    first_new: u64,
    /// Their patches in order: the file, the offset, the length and the data.
    waiting: Table<usize, (u64, u64, u64, Extent)>,
    spool: FileSpool,
    /// The chunks in which a patch has continued a block that was not as expected.
    doubted: Table<ChunkId, ()>,
    /// The files that other processes hold, and that are therefore replaced.
    held: HashSet<Inode>,
}

impl Staging {
    /// Prepares to write the patches of this loader into a directory.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn within(root: &Path, loader: &mut Loader) -> Result<Self, DirectoryError> {
        let directory = root.join(OWN).join("tmp");
        Directory::ensure(&root.join(OWN)).map_err(DirectoryError::io(&directory))?;
        // A crash can leave files there.
        Directory::remove_all(&directory).unwrap_or_default();
        let (files, handle) = calls::create_private(&directory).map_err(DirectoryError::io(&directory))?;
        swap_within(&files);
        Ok(Self {
            spool: FileSpool::new(files.clone()),
            directory,
            files: (files, handle),
            current: None,
            hashes: loader.take_hashes(),
            first_new: loader.first_new(),
            waiting: Table::default(),
            doubted: Table::default(),
            held: HashSet::new(),
        })
    }

    /// Applies a patch, or keeps it for later.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn apply(&mut self, patch: Patch) -> Result<(), DirectoryError> {
        let Patch { file, offset, length, .. } = patch;
        if file >= self.first_new {
            return self.write(patch, u64::MAX).map_err(DirectoryError::io(&self.directory));
        }
        let data = self.spool.keep(&patch.data).map_err(DirectoryError::io(&self.directory))?;
        self.waiting.insert(self.waiting.len(), (file, offset, length, data));
        Ok(())
    }

    /// Turns the directory, which was empty, into an export of the state. Each database becomes one file.
    ///
    /// # Errors
    /// If the disk fails, or it `sets_attributes` and one cannot be set.
    pub fn export(
        mut self,
        root: &Path,
        loaded: &mut Loaded,
        sets_attributes: bool,
    ) -> Result<(), DirectoryError> {
        let scope = Scope::new(root, Ignore::default()).map_err(DirectoryError::io(root))?;
        self.complete(loaded, true)?;
        let mut placement = Placement::new(&scope, &self, loaded, None);
        placement.sets_attributes = sets_attributes;
        placement.place_all()?;
        drop(self);
        fs::remove_dir(root.join(OWN)).map_err(DirectoryError::io(root))?;
        let companions = sqlite::companions(&loaded.names);
        sqlite::recover_all(root, &companions)?;
        // Both steps have removed names, and so changed the times of their directories.
        let mut times = vec![(root.to_owned(), loaded.tree.root().modified_nanos)];
        let parents: HashSet<&Path> = companions.iter().filter_map(|path| path.parent()).collect();
        for (path, file) in loaded.names.walk().take_while(|_| !parents.is_empty()) {
            if parents.contains(path.as_path()) {
                times
                    .push((root.join(path), loaded.tree.entries().get(&file).and_then(|entry| entry.time())));
            }
        }
        times.into_iter().try_for_each(|(path, time)| {
            time.map_or(Ok(()), |time| calls::set_time(&path, time)).map_err(DirectoryError::io(&path))
        })
    }

    /// Links those files of an unverified directory that may have the right contents. They are looked for at their latest paths, and
    /// then at their former ones.
    pub(crate) fn adopt_candidates(&mut self, scope: &Scope, loaded: &Loaded) {
        let root = scope.root.as_path();
        self.held = held_files(scope);
        let mut real_parent = root.to_owned();
        let mut adopt = |entry: &Entry, path: PathBuf| {
            let path = root.join(path);
            let parent = path.parent().unwrap_or(root);
            // A symbolic link could lead to a file outside the directory, and so could a further hard link.
            if parent != real_parent
                && !Directory::on_file(parent, Path::canonicalize).is_ok_and(|real| real == parent)
            {
                return false;
            }
            real_parent = parent.to_owned();
            Directory::status_of(&path).is_ok_and(|found| {
                found.is_file()
                    && !calls::is_foreign(&found)
                    && found.nlink() <= entry.names.len() as u64
                    && !self.held.contains(&inode_of(&found))
            }) && calls::link(&path, &self.path(entry.file)).is_ok()
        };
        for (file, entry) in loaded.tree.entries().range(..self.first_new) {
            if entry.kind() == Kind::File && !loaded.names.path(file).is_some_and(|path| adopt(&entry, path))
            {
                update::former_path(loaded, file).map(|path| adopt(&entry, path));
            }
        }
    }

    /// Gives each file its contents and its length, and the tree its hashes. Unless `is_for_all`, only the changed files are here.
    ///
    /// Returns a file whose contents were not as its hashes said.
    pub(crate) fn complete(
        &mut self,
        loaded: &mut Loaded,
        is_for_all: bool,
    ) -> Result<Option<u64>, DirectoryError> {
        let completed = self.write_all(loaded, is_for_all);
        completed.map_err(DirectoryError::io(&self.directory))?;
        self.current = None;
        let unexpected = self.doubted.keys().find(|chunk| self.hashes.has_forgotten(*chunk));
        loaded.tree.set_hashes(std::mem::take(&mut self.hashes));
        Ok(unexpected.map(|chunk| chunk.file))
    }

    fn write_all(&mut self, loaded: &Loaded, is_for_all: bool) -> io::Result<()> {
        let (entries, difference) = (loaded.tree.entries(), &loaded.difference);
        for file in difference.removed.keys() {
            while self.hashes.clear_first(ChunkId::all_of(file)).is_some() {}
        }
        let changed: Box<dyn Iterator<Item = Entry>> =
            if is_for_all { Box::new(entries.values()) } else { Box::new(update::changed(loaded)) };
        for entry in changed {
            let path = self.path(entry.file);
            match entry.kind() {
                Kind::File if path.symlink_metadata().is_ok_and(|found| found.len() == entry.size) => {}
                Kind::File => self.open(entry.file)?.set_len(entry.size)?,
                Kind::Link => symlink(OsStr::from_bytes(&entry.target), path)?,
                Kind::Fifo => mknodat(CWD, path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?,
                Kind::Directory => {}
            }
        }
        let size_of =
            |file: u64| entries.get(&file).filter(|entry| entry.kind() == Kind::File).map(|it| it.size);
        for chunk in difference.cleared.keys() {
            size_of(chunk.file).map_or(Ok(()), |size| self.write(Patch::clearing(chunk), size))?;
        }
        for (file, offset, length, extent) in std::mem::take(&mut self.waiting).values() {
            let mut data = Vec::new();
            self.spool.read(file, offset, extent, &mut data)?;
            size_of(file).map_or(Ok(()), |size| self.write(Patch { file, offset, length, data }, size))?;
        }
        Ok(())
    }

    /// Writes the blocks whose hashes change, up to `size`. So holes stay holes.
    fn write(&mut self, Patch { file, offset, length, mut data }: Patch, size: u64) -> io::Result<()> {
        let start = offset - offset % BLOCK_BYTES;
        let mut is_as_expected = true;
        if start < offset {
            let mut kept = vec![0; (offset - start) as usize];
            self.open(file)?.read_at(&mut kept, start)?;
            is_as_expected = file >= self.first_new || self.hashes.describes(file, start, &kept);
            data.splice(..0, kept);
        }
        let range = start..(offset + length).next_multiple_of(BLOCK_BYTES);
        for changed in self.hashes.learn(&Piece { file, range, data: &data }) {
            let within =
                (changed.start - start) as usize..changed.end.min(size).saturating_sub(start) as usize;
            data.resize(data.len().max(within.end), 0);
            self.open(file)?.write_all_at(data.get(within).unwrap_or_default(), changed.start)?;
        }
        if !is_as_expected {
            self.hashes.forget(file, start);
            self.doubted.insert(ChunkId::at(file, start), ());
        }
        Ok(())
    }

    fn path(&self, file: u64) -> PathBuf {
        let (files, _) = &self.files;
        files.join(file.to_string())
    }

    fn open(&mut self, number: u64) -> io::Result<&File> {
        if let Some(current) = self.current.take().filter(|(current, _)| *current == number) {
            return Ok(&self.current.insert(current).1);
        }
        let (path, mut options) = (self.path(number), OpenOptions::new());
        options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .custom_flags(libc::O_NOFOLLOW);
        // Not following links is about the staged name. The handle of a repeated call is a link itself.
        let open = || {
            Directory::on_file(&path, |it| {
                if it == path { options.open(it) } else { OpenOptions::new().read(true).write(true).open(it) }
            })
        };
        let file = match open() {
            // The stored mode is set again when the file is placed.
            Err(error) if calls::is_denied(&error) => calls::set_mode(&path, 0o600).and_then(|()| open()),
            opened => opened,
        };
        Ok(&self.current.insert((number, file?)).1)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        Directory::remove_all(&self.directory).unwrap_or_default();
    }
}

//! The program's directory. Every run begins by replacing its files, so it must be certain that this destroys nobody's only copy.
//!
//! The subdirectory `.outrigger` records what the candidate [knows](Known). Its file `origin` has the origin of the files that the
//! directory has held, and `position` the election and the latest cut, as JSON. `index` has the hashes of a recent cut.
//! The program may own all of that, so no write there follows a symbolic link.

mod ignored;
mod owner;
mod replaced;
mod scratch;
mod sweep;

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::libc;
use outrigger_files::{Cut, Difference, Known, Loaded, Names, Position, Provenance, Tree};
use outrigger_settings::files::Ignore;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::owner::in_own;
use crate::contents::is_gone;
use crate::error::{CaptureError, DirectoryError, is_fault_of_node};
use crate::meter::Meter;
use crate::monitor::Monitor;
use crate::scope::{OWN, Scope};
use crate::swap::swap_within;

const ORIGIN: &str = "origin";
const POSITION: &str = "position";
const INDEX: &str = "index";
/// The three numbers of a position take at most this much, so a padded record can overwrite any other in one call.
const NUMBERS_BYTES: usize = 60;

/// A directory whose files this process alone may replace.
#[derive(Debug)]
pub struct Directory {
    scope: Scope,
    election: String,
    marks: Mutex<Marks>,
}

#[derive(Debug)]
struct Marks {
    known: Known,
    /// It holds the lock.
    own: File,
    position: File,
}

#[derive(Debug, Serialize, Deserialize)]
struct Recorded {
    election: String,
    latest: Position,
}

impl Directory {
    /// Creates the directory if necessary. Unless it `is_disposable`, as an emptyDir is, it must be empty or of an earlier run.
    /// `shares_volume` says that another container can write to a persistent volume of the program.
    ///
    /// # Errors
    /// If its files must not be replaced, or it cannot be written.
    pub fn claim(
        root: &Path,
        election: &str,
        ignore: Ignore,
        is_disposable: bool,
        shares_volume: bool,
    ) -> Result<Self, DirectoryError> {
        let failed = DirectoryError::io(root);
        if root.exists() && !root.is_dir() {
            return Err(DirectoryError::NotDirectory(root.to_owned()));
        }
        fs::create_dir_all(root).map_err(&failed)?;
        let scope = Scope::new(root, ignore).map_err(&failed)?.for_program(is_disposable, shares_volume);
        let mut children =
            Self::on_file(&scope.root, Path::read_dir).map_err(&failed)?.filter_map(Result::ok);
        let has_files = children.any(|child| !scope.is_reserved(Path::new(&child.file_name())));
        let read = |name: &str| match Self::on_file(&mark(&scope.root, name), |path| fs::read_to_string(path))
        {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(failed(error)),
            text => Ok(text.ok()),
        };
        let held = read(ORIGIN)?.and_then(|text| text.trim().parse().ok());
        if has_files && !is_disposable && held.is_none() {
            return Err(DirectoryError::Foreign(root.to_owned()));
        }
        let mut marks = Marks::open(&scope.root)?;
        // The swap reports no denial, so a file of the same kind finds the user who may create it.
        drop(in_own(&scope.root, |own| tempfile::tempfile_in(own).map(|_| swap_within(own))));
        let recorded = read(POSITION)?.and_then(|json| serde_json::from_str(&json).ok());
        let latest = match recorded {
            Some(Recorded { election: own, latest }) if own == election => Some(latest),
            Some(Recorded { election, .. }) if held.is_some() => {
                return Err(DirectoryError::OtherElection { path: root.to_owned(), election });
            }
            Some(_) | None => None,
        };
        if latest.is_none() {
            marks.position.set_len(0).map_err(&failed)?;
        }
        marks.known = Known { held, latest };
        Ok(Self { scope, election: election.to_owned(), marks: Mutex::new(marks) })
    }

    /// Its absolute path.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.scope.root
    }

    /// What the candidate remembers.
    #[must_use]
    pub fn known(&self) -> Known {
        self.marks.lock().known
    }

    /// Changes what the candidate remembers. It does so in memory even if the disk fails.
    ///
    /// # Errors
    /// If that cannot be written.
    pub fn remember(&self, change: impl FnOnce(Known) -> Known) -> Result<(), DirectoryError> {
        let mut marks = self.marks.lock();
        let before = marks.known;
        marks.known = change(before);
        self.write_marks(&marks, before).map_err(DirectoryError::io(&self.scope.root.join(OWN)))
    }

    /// Writes `.outrigger` again if the program has removed it.
    ///
    /// # Errors
    /// If that cannot be written.
    pub fn repair_marks(&self) -> Result<(), DirectoryError> {
        let root = &self.scope.root;
        let mut marks = self.marks.lock();
        let has = |name: &str| Self::status_of(&mark(root, name)).is_ok();
        let has_origin = marks.known.held.is_none() || has(ORIGIN);
        if !root.exists() || (has_origin && has(POSITION)) {
            return Ok(());
        }
        // The subdirectory may have stayed, and this process has its lock.
        marks.own.unlock().unwrap_or_default();
        *marks = Marks { known: marks.known, ..Marks::open(root)? };
        self.write_marks(&marks, Known::default()).map_err(DirectoryError::io(&root.join(OWN)))
    }

    /// Writes the directory to its disk, which the program's own syncs have not done. It may become the last copy.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn sync(&self) -> Result<(), DirectoryError> {
        let root = &self.scope.root;
        open(root).and_then(|handle| Ok(rustix::fs::syncfs(handle)?)).map_err(DirectoryError::io(root))
    }

    /// Leaves the directory to a program without a wrapper: its files are on the disk, and the marks are gone.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn give_up(&self) -> Result<(), DirectoryError> {
        let own = self.scope.root.join(OWN);
        // On NFS, a file that is open cannot be removed with its directory.
        self.marks.lock().position = open(&self.scope.root).map_err(DirectoryError::io(&own))?;
        Self::remove_all(&own).map_err(DirectoryError::io(&own))?;
        self.sync()
    }

    /// Where the index is kept.
    #[must_use]
    pub fn index_path(&self) -> PathBuf {
        mark(&self.scope.root, INDEX)
    }

    /// Whether the program can make a change outside the directory that outlasts it.
    #[must_use]
    pub const fn has_lasting(&self) -> bool {
        self.scope.has_lasting
    }

    /// Whether the kernel tells who has a file of this directory open for writing.
    #[must_use]
    pub fn has_leases(&self) -> bool {
        open(&mark(&self.scope.root, POSITION))
            .and_then(|position| outrigger_seccomp::has_writer(&position))
            .is_ok()
    }

    /// Opens a file for writing, which a file system refuses after its disk has failed. It writes nothing, but waits as a write
    /// does while the file system is frozen.
    ///
    /// # Errors
    /// If the node is at fault. A program that has removed or replaced the file is not.
    pub fn check_disk(&self) -> Result<(), DirectoryError> {
        self.scope.check_mount().map_err(DirectoryError::io(&self.scope.root))?;
        let path = mark(&self.scope.root, POSITION);
        // Opening does not wait for a thaw. This does, before it finds that the file is no directory.
        drop(Self::on_name(&path, |path| fs::remove_dir(path)));
        let opened = Self::on_name(&path, |path| for_writing().open(path));
        opened
            .err()
            .filter(|error| is_fault_of_node(error) && !is_gone(error))
            .map(DirectoryError::io(&self.scope.root))
            .map_or(Ok(()), Err)
    }

    /// The monitor for one run. `wake` is called when a cut is wanted.
    ///
    /// # Errors
    /// If the user has no inotify instance left.
    pub fn monitor(
        &self,
        meter: Meter,
        wake: Box<dyn Fn() + Send + Sync>,
    ) -> Result<Arc<Monitor>, CaptureError> {
        Monitor::new(self.scope.clone(), meter, wake)
    }

    /// The state that the directory had when its index was written.
    #[must_use]
    pub fn read_index(&self) -> Option<(Loaded, Provenance)> {
        let (tree, provenance) = Tree::from_index(BufReader::new(open(&self.index_path()).ok()?))?;
        let names = Names::of(tree.entries()).ok()?;
        let loaded = Loaded { tree, names, cleanup: Cut::default(), difference: Difference::default() };
        Some((loaded, provenance))
    }

    /// Writes the index of a stored state that the directory has, if one is due. A failure only lengthens the next restart.
    pub fn keep_index(&self, tree: &mut Tree, provenance: Provenance) {
        if !tree.is_index_due() {
            return;
        }
        let root = &self.scope.root;
        let file = create_draft(root, INDEX, 0o600);
        if tree
            .write_index(provenance, file.map(BufWriter::new))
            .and_then(|()| publish_draft(root, INDEX))
            .is_err()
        {
            in_own(root, |own| fs::remove_file(draft(own, INDEX))).unwrap_or_default();
        }
    }

    fn write_marks(&self, marks: &Marks, before: Known) -> io::Result<()> {
        if let Some(origin) = marks.known.held.filter(|_| marks.known.held != before.held) {
            let mut file = create_draft(&self.scope.root, ORIGIN, 0o666)?;
            file.write_all(format!("{origin}\n").as_bytes())?;
            file.sync_all()?;
            publish_draft(&self.scope.root, ORIGIN)?;
        }
        let Some(latest) = marks.known.latest.filter(|_| marks.known.latest != before.latest) else {
            return Ok(());
        };
        let json = serde_json::to_string(&Recorded { election: self.election.clone(), latest })?;
        marks.position.write_all_at(format!("{json}{:NUMBERS_BYTES$}\n", "").as_bytes(), 0)
    }
}

impl Marks {
    fn open(root: &Path) -> Result<Self, DirectoryError> {
        let failed = DirectoryError::io(root);
        Directory::ensure(&root.join(OWN)).map_err(&failed)?;
        let own = in_own(root, |own| File::open(own)).map_err(&failed)?;
        own.try_lock().map_err(|_| DirectoryError::InUse(root.to_owned()))?;
        let position =
            in_own(root, |own| for_writing().create(true).truncate(false).open(own.join(POSITION)));
        Ok(Self { known: Known::default(), own, position: position.map_err(&failed)? })
    }
}

fn mark(root: &Path, name: &str) -> PathBuf {
    root.join(OWN).join(name)
}

fn open(path: &Path) -> io::Result<File> {
    Directory::on_file(path, |path| File::open(path))
}

fn for_writing() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    options
}

fn draft(own: &Path, name: &str) -> PathBuf {
    own.join(name).with_extension("partial")
}

/// The file is always a new one, because an existing one could be a link to any other.
fn create_draft(root: &Path, name: &str, mode: u32) -> io::Result<File> {
    in_own(root, |own| fs::remove_file(draft(own, name))).unwrap_or_default();
    in_own(root, |own| for_writing().create_new(true).mode(mode).open(draft(own, name)))
}

fn publish_draft(root: &Path, name: &str) -> io::Result<()> {
    in_own(root, |own| fs::rename(draft(own, name), own.join(name)))
}

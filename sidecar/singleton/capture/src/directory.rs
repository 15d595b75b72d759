//! The program's directory. Every run begins by replacing its files, so it must be certain that this destroys nobody's only copy.
//!
//! The subdirectory `.outrigger` records what the candidate [knows](Known). Its file `origin` has the origin of the files that the
//! directory has held, and `position` the election and the latest cut, as JSON. `index` has the hashes of a recent cut.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use outrigger_files::{Cut, Difference, Known, Loaded, Names, Position, Provenance, Tree};
use outrigger_settings::files::Ignore;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::error::{CaptureError, DirectoryError};
use crate::monitor::Monitor;
use crate::scope::{OWN, Scope};
use crate::swap::swap_within;

const ORIGIN: &str = ".outrigger/origin";
const POSITION: &str = ".outrigger/position";
const INDEX: &str = ".outrigger/index";
const REPLACED: &str = ".outrigger/replaced";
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
    ///
    /// # Errors
    /// If its files must not be replaced, or it cannot be written.
    pub fn claim(
        root: &Path,
        election: &str,
        ignore: Ignore,
        is_disposable: bool,
    ) -> Result<Self, DirectoryError> {
        let failed = DirectoryError::io(root);
        if root.exists() && !root.is_dir() {
            return Err(DirectoryError::NotDirectory(root.to_owned()));
        }
        fs::create_dir_all(root).map_err(&failed)?;
        let scope = Scope::new(root, ignore).map_err(&failed)?;
        let mut children = fs::read_dir(root).map_err(&failed)?.filter_map(Result::ok);
        let has_files = children.any(|child| !scope.is_reserved(Path::new(&child.file_name())));
        let held = fs::read_to_string(root.join(ORIGIN)).ok().and_then(|text| text.trim().parse().ok());
        if has_files && !is_disposable && held.is_none() {
            return Err(DirectoryError::Foreign(root.to_owned()));
        }
        let mut marks = Marks::open(root)?;
        swap_within(&root.join(OWN));
        let recorded = fs::read(root.join(POSITION)).ok().and_then(|json| serde_json::from_slice(&json).ok());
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
        let has_origin = marks.known.held.is_none() || root.join(ORIGIN).exists();
        if !root.exists() || (has_origin && root.join(POSITION).exists()) {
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
        File::open(root).and_then(|handle| Ok(rustix::fs::syncfs(handle)?)).map_err(DirectoryError::io(root))
    }

    /// Leaves the directory to a program without a wrapper: its files are on the disk, and the marks are gone.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn give_up(&self) -> Result<(), DirectoryError> {
        let own = self.scope.root.join(OWN);
        // On NFS, a file that is open cannot be removed with its directory.
        self.marks.lock().position = File::open(&self.scope.root).map_err(DirectoryError::io(&own))?;
        fs::remove_dir_all(&own).map_err(DirectoryError::io(&own))?;
        self.sync()
    }

    /// Where the index is kept.
    #[must_use]
    pub fn index_path(&self) -> PathBuf {
        self.scope.root.join(INDEX)
    }

    /// The monitor for one run. `wake` is called when a cut is wanted.
    ///
    /// # Errors
    /// If the user has no inotify instance left.
    pub fn monitor(&self, wake: Box<dyn Fn() + Send + Sync>) -> Result<Arc<Monitor>, CaptureError> {
        Monitor::new(self.scope.clone(), wake)
    }

    /// An unused directory for files that must not be removed.
    #[must_use]
    pub fn place_aside(&self) -> Option<PathBuf> {
        let paths = (1..u32::MAX).map(|number| self.scope.root.join(format!("{REPLACED}-{number}")));
        paths.into_iter().find(|path| !path.exists())
    }

    /// The state that the directory had when its index was written.
    #[must_use]
    pub fn read_index(&self) -> Option<(Loaded, Provenance)> {
        let (tree, provenance) = Tree::from_index(BufReader::new(File::open(self.index_path()).ok()?))?;
        let names = Names::of(tree.entries()).ok()?;
        let loaded = Loaded { tree, names, cleanup: Cut::default(), difference: Difference::default() };
        Some((loaded, provenance))
    }

    /// Writes the index of a stored state that the directory has, if one is due. A failure only lengthens the next restart.
    pub fn keep_index(&self, tree: &mut Tree, provenance: Provenance) {
        if !tree.is_index_due() {
            return;
        }
        let path = self.index_path();
        let draft = path.with_extension("partial");
        let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&draft);
        if tree
            .write_index(provenance, file.map(BufWriter::new))
            .and_then(|()| fs::rename(&draft, path))
            .is_err()
        {
            fs::remove_file(draft).unwrap_or_default();
        }
    }

    fn write_marks(&self, marks: &Marks, before: Known) -> io::Result<()> {
        if let Some(origin) = marks.known.held.filter(|_| marks.known.held != before.held) {
            let path = self.scope.root.join(ORIGIN);
            let draft = path.with_extension("partial");
            fs::write(&draft, format!("{origin}\n"))?;
            File::open(&draft)?.sync_all()?;
            fs::rename(draft, &path)?;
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
        fs::create_dir_all(root.join(OWN)).map_err(&failed)?;
        let own = File::open(root.join(OWN)).map_err(&failed)?;
        own.try_lock().map_err(|_| DirectoryError::InUse(root.to_owned()))?;
        let position = OpenOptions::new().write(true).create(true).truncate(false).open(root.join(POSITION));
        Ok(Self { known: Known::default(), own, position: position.map_err(&failed)? })
    }
}

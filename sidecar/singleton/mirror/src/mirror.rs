//! A directory that has a stored state, while no program runs on it. A standby keeps one up to date, and a run begins and ends with one.
//!
//! The directory is trusted only while a [`Witness`] has watched it without a doubt. Otherwise it is compared with the hashes in full,
//! and the chunks that differ are *stale* until they have been loaded again.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use outrigger_capture::{Capture, CaptureError, DirectoryError, Monitor, compare_file, held_files, sqlite};
use outrigger_files::{ChunkId, Cut, Head, Keys, Kind, Loaded, Loader, Names, Provenance, Tree};
use rangemap::RangeSet;

use crate::staging::{Placement, Staging};
use crate::witness::Witness;

/// A directory and the state that it has.
#[derive(Debug)]
pub struct Mirror {
    /// The state.
    pub tree: Tree,
    /// Where it is from.
    pub provenance: Provenance,
    /// Deletes the garbage that was noticed when it was last loaded.
    pub cleanup: Cut,
    pub(crate) witness: Witness,
    pub(crate) stale: RangeSet<ChunkId>,
}

impl Mirror {
    /// Brings the witness's directory to a verified state. Its earlier files go to `aside`, if that is given.
    ///
    /// # Errors
    /// If the disk fails, another volume hides stored data, or the directory is not as the witness knew it.
    pub fn place(
        (mut staging, mut loaded): (Staging, Loaded),
        mut witness: Witness,
        provenance: Provenance,
        aside: Option<PathBuf>,
    ) -> Result<Self, DirectoryError> {
        let monitor = Arc::clone(&witness.namespace.monitor);
        let (scope, was_watching) = (&monitor.scope, witness.is_watching);
        if was_watching {
            let unexpected = staging.adopt_changed(&scope.root, &loaded, &witness)?;
            if let Some(file) = staging.complete(&mut loaded, false)?.or(unexpected) {
                witness.suspect(&scope.root.join(loaded.names.path(file).unwrap_or_default()));
            }
            Placement::new(scope, &staging, &loaded, Some(&mut witness)).place_changed()?;
        } else {
            staging.adopt_candidates(scope, &loaded);
            staging.complete(&mut loaded, true)?;
            // The previous watches end before the events are dropped.
            witness = Witness::new(Arc::clone(&monitor));
            witness.is_watching = true;
            while monitor.take_named().is_none() {}
            let mut placement = Placement::new(scope, &staging, &loaded, Some(&mut witness));
            placement.aside = aside;
            placement.place_all()?;
        }
        drop(staging);
        let Loaded { tree, names, cleanup, difference } = loaded;
        witness.namespace.names = names;
        let mut mirror = Self { tree, provenance, cleanup, witness, stale: RangeSet::new() };
        if !was_watching {
            mirror.compare(&scope.root, difference.first_new)?;
        }
        mirror.witness.is_watching &= mirror.witness.unwatched.is_none();
        Ok(mirror)
    }

    /// A state with the directory as it is, about which nothing is known.
    #[must_use]
    pub fn unverified(
        monitor: Arc<Monitor>,
        Loaded { tree, names, cleanup, .. }: Loaded,
        provenance: Provenance,
    ) -> Self {
        let mut witness = Witness::new(monitor);
        witness.namespace.names = names;
        Self { tree, provenance, cleanup, witness, stale: RangeSet::new() }
    }

    /// Ends a run with a mirror that is watched for the next one, if the program is gone and all its changes are stored.
    pub fn after_run(capture: &mut Capture, next: Arc<Monitor>, provenance: Provenance) -> Option<Self> {
        let (tree, namespace) = capture.retire(next)?;
        let witness = Witness::of(namespace, true);
        Some(Self { tree, provenance, cleanup: Cut::default(), witness, stale: RangeSet::new() })
    }

    /// Follows the directory from this state on. Unless that is verified, or if the tree is new, all files are read.
    #[must_use]
    pub fn into_capture(self) -> Capture {
        let is_verified = self.is_verified();
        let Self { tree, witness: Witness { mut namespace, is_exact, .. }, .. } = self;
        if !is_verified || !is_exact {
            namespace.doubt_all_names();
        }
        let mut capture = Capture::of(tree, namespace);
        if !is_verified || capture.tree.is_new() {
            capture.doubt_all();
        }
        capture
    }

    /// Whether it is watched for this monitor's run.
    #[must_use]
    pub fn belongs_to(&self, monitor: &Arc<Monitor>) -> bool {
        Arc::ptr_eq(&self.witness.namespace.monitor, monitor)
    }

    /// Whether the directory had the state when it was last [checked](Self::check).
    #[must_use]
    pub fn is_verified(&self) -> bool {
        self.witness.is_watching && self.witness.doubt.is_none() && self.stale.is_empty()
    }

    /// Why the node cannot watch all of it. No run could store its changes.
    #[must_use]
    pub const fn unwatched(&self) -> Option<&CaptureError> {
        self.witness.unwatched.as_ref()
    }

    /// Whether chunks must be loaded again.
    #[must_use]
    pub fn has_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    /// Takes the events so far. Returns why the directory is no longer trusted, once.
    pub fn check(&mut self) -> Option<String> {
        if self.witness.is_watching {
            let names = std::mem::take(&mut self.witness.namespace.names);
            self.witness.hear(&names);
            self.witness.namespace.names = names;
        }
        self.witness.doubt.take().inspect(|_| self.witness.is_watching = false)
    }

    /// As [`Self::check`], but a file that another process holds is a reason too.
    pub fn check_before_run(&mut self) -> Option<String> {
        let namespace = &self.witness.namespace;
        let root = &namespace.monitor.scope.root;
        let files =
            held_files(&namespace.monitor.scope).into_iter().filter_map(|inode| namespace.file_of(inode));
        let mut held = files.filter(|file| namespace.node(*file).is_some_and(|node| node.kind == Kind::File));
        if let Some(path) = held.find_map(|file| Some(root.join(namespace.names.path(file)?))) {
            self.witness.suspect(&path);
        }
        self.check()
    }

    /// Begins to load the state of a head that the tree [precedes](Tree::precedes). The witness is for [`Self::place`].
    #[must_use]
    pub fn resume(self, keys: Keys, head: Head) -> (Loader, Witness) {
        let Self { tree, mut witness, stale, .. } = self;
        let names = std::mem::take(&mut witness.namespace.names);
        (Loader::resume(keys, (tree, names), head, stale), witness)
    }

    /// Makes the last changes before a program starts, which its first cut stores.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn prepare_run(&self) -> Result<(), DirectoryError> {
        sqlite::adopt_journals(&self.witness.namespace.monitor.scope.root, &sqlite::companions(self.names()))
    }

    /// Where the state's entries are.
    #[must_use]
    pub const fn names(&self) -> &Names {
        &self.witness.namespace.names
    }

    /// The stored paths that are ignored here, without what lies below them.
    #[must_use]
    pub fn ignored_paths(&self) -> Vec<PathBuf> {
        let (scope, names) = (&self.witness.namespace.monitor.scope, self.names());
        let mut ignored: Vec<PathBuf> = Vec::new();
        for (path, file) in names.walk().take_while(|_| !self.witness.is_exact) {
            let is_directory = self.tree.entries().get(&file).is_some_and(|it| it.kind() == Kind::Directory);
            if ignored.last().is_none_or(|last| !path.starts_with(last)) && scope.ignores(&path, is_directory)
            {
                ignored.push(path);
            }
        }
        ignored
    }

    /// Finds the stale chunks of the files below a number. The hashes of those chunks then describe what the directory has.
    fn compare(&mut self, root: &Path, first_new: u64) -> Result<(), DirectoryError> {
        let (entries, hashes) = self.tree.entries_and_hashes();
        let (mut buffer, mut run_start) = (Vec::new(), None);
        let mut note = |chunk: ChunkId, differs: bool| {
            // Neighbors are loaded together.
            run_start = run_start.or(Some(chunk)).filter(|_| differs);
            run_start.inspect(|start| self.stale.insert(*start..chunk.after()));
        };
        for (file, entry) in entries.range(..first_new).filter(|(_, entry)| entry.kind() == Kind::File) {
            let namespace = &self.witness.namespace;
            let Some(path) = namespace.node(file).and(namespace.names.path(file)) else { continue };
            let path = root.join(path);
            compare_file(&path, &entry, (hashes, &mut buffer), &mut note)
                .map_err(DirectoryError::io(&path))?;
        }
        Ok(())
    }
}

//! Watches a directory that no program runs on, and tells the wrapper's own changes from those of other processes.
//!
//! The wrapper writes contents through links in its private directory, so those cause no event here. Each of its changes of names
//! causes exactly one. Any other event casts doubt on the whole directory.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::Metadata;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::Arc;

use outrigger_capture::{CaptureError, Monitor, Named, Namespace, inode_of};
use outrigger_files::{Entry, Event, Name, Names, ROOT, Table};

/// The queue holds 16,384 events by default, and a change causes at most six.
const HEAR_EVERY: usize = 1024;

/// A change that the wrapper has made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Own {
    /// It has made or removed a name.
    Name,
    /// It has set a mode, an owner, times or an extended attribute.
    Status,
}

/// What is known about a directory beside the stored state that it has.
#[derive(Debug)]
pub struct Witness {
    pub(crate) namespace: Namespace,
    /// The directory has been watched since it was last compared in full.
    pub(crate) is_watching: bool,
    /// Why the directory may not have the state, as a sentence.
    pub(crate) doubt: Option<String>,
    /// Why a directory has no watch, if the node has none left.
    pub(crate) unwatched: Option<CaptureError>,
    /// The directory has the stored names, none of which is ignored here, and otherwise only ignored ones.
    pub(crate) is_exact: bool,
    /// How many events are still expected, by the last component of the path.
    expected: HashMap<(Vec<u8>, Own), u32>,
    unheard: usize,
    /// The files whose status has changed while a change by this process was expected under the same name. Either may have caused that.
    pub(crate) described: Table<u64, ()>,
}

impl Witness {
    /// Knows nothing yet. The monitor is that of the next run.
    #[must_use]
    pub fn new(monitor: Arc<Monitor>) -> Self {
        Self::of(Namespace::new(monitor, Names::default()), false)
    }

    pub(crate) fn of(namespace: Namespace, is_watching: bool) -> Self {
        Self {
            namespace,
            is_watching,
            doubt: None,
            unwatched: None,
            is_exact: true,
            expected: HashMap::new(),
            unheard: 0,
            described: Table::default(),
        }
    }

    pub(crate) fn watch(&mut self, relative: &Path, file: u64) {
        match self.namespace.adopt_directory(file, relative) {
            Ok(()) => {}
            Err(error @ CaptureError::Watch { .. }) => drop(self.unwatched.get_or_insert(error)),
            Err(error) => drop(self.doubt.get_or_insert_with(|| error.to_string())),
        }
    }

    pub(crate) fn adopt(&mut self, entry: &Entry, found: &Metadata) {
        self.namespace.adopt(entry.file, entry.kind(), inode_of(found));
    }

    pub(crate) fn forget(&mut self, file: u64) {
        self.namespace.forget(file);
    }

    pub(crate) fn has_placed(&self, file: u64, found: &Metadata) -> bool {
        self.namespace.node(file).is_some_and(|node| node.inode == inode_of(found))
    }

    /// Follows the change.
    pub(crate) fn expect(&mut self, relative: &Path, change: Own, names: &Names) {
        let name = relative.file_name().unwrap_or_default().as_bytes().to_vec();
        *self.expected.entry((name, change)).or_default() += 1;
        self.unheard += 1;
        if self.unheard >= HEAR_EVERY {
            self.hear(names);
        }
    }

    /// Takes the events so far.
    pub(crate) fn hear(&mut self, names: &Names) {
        let (monitor, mut expected) =
            (Arc::clone(&self.namespace.monitor), std::mem::take(&mut self.expected));
        self.unheard = 0;
        let events = monitor.take_named();
        let has_root = monitor.scope.root.metadata().is_ok_and(|found| self.has_placed(ROOT, &found));
        let Some(events) = events.filter(|_| has_root) else { return self.suspect(&monitor.scope.root) };
        for Named { watch, name, event, is_directory } in events {
            let change = match event {
                Event::Created | Event::Deleted | Event::MovedFrom(_) | Event::MovedTo(_) => Some(Own::Name),
                Event::Described => Some(Own::Status),
                Event::Modified | Event::Closed => None,
            };
            let own = change.and_then(|change| expected.get_mut(&(name.clone(), change)));
            if let Some(count) = own.filter(|count| **count > 0) {
                // The events of a status are merged, so they cannot be counted.
                *count -= u32::from(change == Some(Own::Name));
                let parent = self.namespace.directory_of(watch).filter(|_| change == Some(Own::Status));
                if let Some(file) = parent.and_then(|parent| names.get(&Name { parent, name })) {
                    self.described.insert(file, ());
                }
                continue;
            }
            let parent = self.namespace.directory_of(watch);
            let directory = parent.and_then(|parent| names.path(parent)).unwrap_or_default();
            let path = directory.join(OsStr::from_bytes(&name));
            let is_stored = parent.is_none_or(|parent| names.get(&Name { parent, name }).is_some());
            if is_stored || !monitor.scope.excludes(&path, is_directory) {
                return self.suspect(&monitor.scope.root.join(path));
            }
        }
    }

    pub(crate) fn suspect(&mut self, path: &Path) {
        self.doubt.get_or_insert_with(|| {
            format!(
                "another process has changed or opened {path:?} for writing, but only the leader's changes are stored, so this one is \
                 undone: run such commands where the program runs, as `kubectl outrigger exec` does"
            )
        });
    }
}

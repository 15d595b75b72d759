//! What a candidate keeps between its runs.

use std::path::PathBuf;
use std::sync::Arc;

use outrigger_capture::{Directory, Monitor};
use outrigger_gate::Route;
use outrigger_mirror::Mirror;
use outrigger_seccomp::check_filter;
use outrigger_settings::files::Ignore;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::FilesError;
use crate::keyspace::Keyspace;
use crate::status::Status;
use crate::store::Store;

/// What is stored, and how.
#[derive(Clone, Debug)]
pub struct Options {
    /// The election's name.
    pub election: String,
    /// The program's directory.
    pub root: PathBuf,
    /// The paths in it that are not stored.
    pub ignore: Ignore,
    /// Its files may be replaced even if no earlier run has put them there, as those of an emptyDir.
    pub is_disposable: bool,
    /// The gate's ports.
    pub routes: Vec<Route>,
    /// The program runs without the filter.
    pub is_gate_only: bool,
    /// While nothing is stored, or only the files of another owner, the program does not start.
    pub waits_for_import: bool,
    /// See [`Store::owner`].
    pub owner: Option<String>,
    /// The revision before the first run of each version is recorded.
    pub program_version: Option<String>,
    /// Writes a line of the wrapper's log.
    pub log: fn(&str),
}

/// What all runs of a wrapper share.
#[derive(Debug)]
pub struct Files<K> {
    /// The report for the operator.
    pub status: Status,
    /// The filter keeps the program from gaining privileges by executing a file.
    pub has_no_new_privs: bool,
    pub(crate) options: Options,
    pub(crate) directory: Directory,
    pub(crate) store: Store<K>,
    /// Wakes the thread that stores the changes.
    pub(crate) wanted: Arc<Notify>,
    /// The next run's monitor. A node has few inotify instances, and a standby must not find that out only at the failover.
    pub(crate) spare: Mutex<Option<Arc<Monitor>>>,
    /// What the directory has. Its lock entitles the standby's thread or a beginning run to change the directory.
    pub(crate) mirror: tokio::sync::Mutex<Option<Mirror>>,
}

impl<K: Keyspace> Files<K> {
    /// Checks what it can before the election.
    ///
    /// # Errors
    /// If a port, the directory or the filter cannot be used.
    pub fn new(options: Options, keyspace: K) -> Result<Arc<Self>, FilesError> {
        options.routes.iter().map(|route| route.listen()).collect::<Result<Vec<_>, _>>()?;
        let has_no_new_privs = !options.is_gate_only && check_filter()?;
        let Options { root, election, ignore, is_disposable, .. } = &options;
        let files = Self {
            status: Status::new(options.log),
            has_no_new_privs,
            directory: Directory::claim(root, election, ignore.clone(), *is_disposable)?,
            store: Store { owner: options.owner.clone(), ..Store::new(keyspace, election) },
            options,
            wanted: Arc::default(),
            spare: Mutex::default(),
            mirror: tokio::sync::Mutex::default(),
        };
        files.next_monitor()?;
        Ok(Arc::new(files))
    }

    /// The monitor that the standby watches the directory with, and that the next run will have.
    pub(crate) fn next_monitor(&self) -> Result<Arc<Monitor>, FilesError> {
        let (mut spare, wanted) = (self.spare.lock(), Arc::clone(&self.wanted));
        // A run that was given up before it began has not replaced its monitor.
        spare.take_if(|monitor| monitor.is_ended());
        let monitor =
            spare.take().map_or_else(|| self.directory.monitor(Box::new(move || wanted.notify_one())), Ok)?;
        Ok(Arc::clone(spare.insert(monitor)))
    }
}

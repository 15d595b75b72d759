//! What a candidate keeps between its runs.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use outrigger_capture::{Directory, Monitor};
use outrigger_gate::Route;
use outrigger_seccomp::{Observation, Thread, check_filter};
use outrigger_settings::files::Ignore;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::FilesError;
use crate::keyspace::Keyspace;
use crate::run::Run;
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
    /// A process of the program that changes its user is made dumpable again.
    pub keeps_dumpable: bool,
    /// Another container can write to a persistent volume of the program.
    pub shares_volume: bool,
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
    pub(crate) observation: Observation,
    pub(crate) directory_thread: OnceLock<Thread>,
    /// A run that this thread has not begun yet.
    pub(crate) next_run: Arc<Mutex<Option<Run>>>,
    pub(crate) has_next_run: Notify,
}

impl<K: Keyspace> Files<K> {
    /// Checks what it can before the election. `may_trace` says whether the node lets this process trace its descendants.
    ///
    /// # Errors
    /// If a port, the directory or the filter cannot be used.
    pub fn new(options: Options, keyspace: K, may_trace: bool) -> Result<Arc<Self>, FilesError> {
        options.routes.iter().map(|route| route.listen()).collect::<Result<Vec<_>, _>>()?;
        let has_no_new_privs = !options.is_gate_only && check_filter()?;
        let Options { root, election, ignore, is_disposable, shares_volume, .. } = &options;
        let directory = Directory::claim(root, election, ignore.clone(), *is_disposable, *shares_volume)?;
        let observation = Observation {
            is_filtered: !options.is_gate_only,
            reports_names: directory.has_lasting(),
            may_trace,
            keeps_dumpable: options.keeps_dumpable,
        };
        let files = Self {
            status: Status::new(options.log),
            has_no_new_privs,
            directory,
            store: Store { owner: options.owner.clone(), ..Store::new(keyspace, election) },
            options,
            wanted: Arc::default(),
            spare: Mutex::default(),
            observation,
            directory_thread: OnceLock::new(),
            next_run: Arc::default(),
            has_next_run: Notify::new(),
        };
        files.next_monitor()?;
        Ok(Arc::new(files))
    }

    /// The monitor that the standby watches the directory with, and that the next run will have.
    pub(crate) fn next_monitor(&self) -> Result<Arc<Monitor>, FilesError> {
        let (mut spare, wanted) = (self.spare.lock(), Arc::clone(&self.wanted));
        // A run that was given up before it began has not replaced its monitor.
        spare.take_if(|monitor| monitor.is_ended());
        let new = || self.directory.monitor(self.status.meter.clone(), Box::new(move || wanted.notify_one()));
        let monitor = spare.take().map_or_else(new, Ok)?;
        Ok(Arc::clone(spare.insert(monitor)))
    }
}

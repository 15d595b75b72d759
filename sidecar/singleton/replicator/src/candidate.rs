//! What a candidate keeps between its runs.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use outrigger_capture::{Directory, Monitor};
use outrigger_gate::Route;
use outrigger_seccomp::{Observation, Thread, check_filter};
use outrigger_settings::files::{Ignore, is_added_later};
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
    /// The patterns among them that may drop files which are stored.
    pub confirmed_ignore: Ignore,
    /// Other directories, from which what a run has added is removed together with the ignored files.
    pub scratch: Vec<PathBuf>,
    /// Where the files go that a restore or an import has replaced.
    pub set_aside: PathBuf,
    /// The host's name, as the program sees it.
    pub host: String,
    /// The name that it should have. Imported files may have been written under that one.
    pub wanted_host: Option<String>,
    /// The program may run here even if a stored path has the name of the previous run's host.
    pub allows_any_host: bool,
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
    /// A new version is [on trial](Monitor::begin_trial), and the revision before its first run is recorded.
    pub program_version: Option<String>,
    /// For how long such a run must stay up after it has passed its probes.
    pub trial: Duration,
    /// Writes a line of the wrapper's log.
    pub log: fn(&str),
}

/// What a candidate has found out since its own last run.
#[derive(Debug, Default)]
pub(crate) struct Succession {
    /// The directory has no ignored file of an earlier run.
    pub(crate) is_cleared: bool,
    /// The name of the latest leader that has recorded no host. A candidate has its host's name by default.
    pub(crate) leader: Option<String>,
    /// Why the program must not run here.
    pub(crate) objection: Option<String>,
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
    pub(crate) succession: Mutex<Succession>,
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
            succession: Mutex::default(),
            directory_thread: OnceLock::new(),
            next_run: Arc::default(),
            has_next_run: Notify::new(),
        };
        files.next_monitor()?;
        Ok(Arc::new(files))
    }

    /// Says that the run with this token has ended with all its changes stored, so that its ignored files still fit them.
    pub fn note_finished(&self, token: i64) {
        self.directory.note_finished(token);
    }

    /// Whether the program starts only on files that were stored, imported or accepted for this RaftCluster.
    pub(crate) fn needs_own_files(&self) -> bool {
        self.options.waits_for_import || self.options.owner.as_deref().is_some_and(is_added_later)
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

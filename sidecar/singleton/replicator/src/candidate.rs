//! What a candidate keeps between its runs, and what it does as a standby.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use outrigger_capture::{Directory, Monitor, check_filter};
use outrigger_files::{FORMAT, Head, Operation, Position};
use outrigger_gate::Route;
use outrigger_proto::etcdserverpb as pb;
use outrigger_settings::files::Ignore;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::FilesError;
use crate::keyspace::Keyspace;
use crate::status::Status;
use crate::store::{Store, is_earlier, request_of};

/// How often a standby reads the head.
const OBSERVE_INTERVAL: Duration = Duration::from_secs(1);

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
    spare: Mutex<Option<Arc<Monitor>>>,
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
        };
        files.keep_spare()?;
        Ok(Arc::new(files))
    }

    /// Remembers that files are stored, so that this candidate will not start without them. A failure is left to the campaign to report.
    pub async fn observe_once(&self) {
        drop(self.observe(&mut self.store.clone()).await);
    }

    /// Does that for as long as this candidate stands by.
    pub async fn keep_observing(&self) -> Infallible {
        let mut store = self.store.clone();
        loop {
            tokio::time::sleep(OBSERVE_INTERVAL).await;
            if !self.status.is_leading() {
                drop(self.observe(&mut store).await);
            }
        }
    }

    pub(crate) fn take_monitor(&self) -> Result<Arc<Monitor>, FilesError> {
        self.spare.lock().take().map_or_else(|| self.new_monitor(), Ok)
    }

    fn keep_spare(&self) -> Result<(), FilesError> {
        let monitor = self.take_monitor()?;
        *self.spare.lock() = Some(monitor);
        Ok(())
    }

    fn new_monitor(&self) -> Result<Arc<Monitor>, FilesError> {
        let wanted = Arc::clone(&self.wanted);
        Ok(self.directory.monitor(Box::new(move || wanted.notify_one()))?)
    }

    async fn observe(&self, store: &mut Store<K>) -> Result<(), FilesError> {
        let request = pb::RangeRequest { key: store.keys.head().into(), ..Default::default() };
        let found = store.range(request, &mut Err).await?;
        let Some(head) = found.kvs.first() else { return Ok(()) };
        let Head { format, origin, cut, .. } = Head::parse(&head.value)?;
        let cluster = found.header.map_or(0, |header| header.cluster_id);
        self.directory.remember(|known| known.after_seeing(Position { cluster, origin, cut }))?;
        // A wrapper of an earlier release cannot start the program on these files, and would keep the leadership for ever.
        if format == FORMAT
            && let Some(leader) =
                store.candidates(&mut Err).await?.kvs.first().filter(|leader| is_earlier(leader))
        {
            let key = String::from_utf8_lossy(&leader.key).into_owned();
            (self.options.log)(&format!(
                "{key} is of an earlier release, which cannot read the files: sending it to the back of the queue"
            ));
            let success = vec![request_of(Operation::Delete { key, end: String::new() })];
            store.keyspace.txn(pb::TxnRequest { success, ..Default::default() }).await?;
        }
        self.keep_spare()
    }
}

//! The applier's thread: committed entries in, published views and results out.
//!
//! A view is published *before* its results are reported, so that a client that hears of a write can also read it.

mod cpu_time;
mod snapshot_taker;
#[cfg(test)]
mod tests;
mod value_keeper;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use outrigger_core::applier::{Applied, Applier, ApplyItem, ApplyTask, Backlog, Output};
use outrigger_core::event::Event;
use outrigger_core::lease::Countdown;
use outrigger_core::memory_pressure::Pressure;
use outrigger_core::mvcc::{self, View};
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::state_machine::StateMachine;
use outrigger_core::types::{Index, InstallEpoch, Term};
use outrigger_core::watch::Changes;
use outrigger_shell::archive::Position;
use outrigger_shell::publishing::{self, Audience};
use outrigger_shell::repair::{self, Next, Unblocker};
use tokio::sync::mpsc::UnboundedSender;

use crate::handle::archive::{StateQueries, StateQuery};
use crate::handle::publication::{Publication, Published};
use crate::metrics::Metrics;
use crate::runtime::snapshots::Snapshots;
use crate::runtime::space::Space;
use crate::runtime::transport::repair::PeerNetwork;
use cpu_time::CpuTime;
use snapshot_taker::SnapshotTaker;
use value_keeper::ValueKeeper;

/// What connects the applier's thread to the rest of the member.
#[derive(Clone, Debug)]
pub struct ApplyWiring {
    /// Events for the driver.
    pub answers: UnboundedSender<Event>,
    /// Views for readers.
    pub published: Arc<Publication>,
    /// The snapshot files.
    pub snapshots: Snapshots,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// Receives the size of the state.
    pub space: Arc<Space>,
}

#[derive(Debug)]
enum Request {
    Task(ApplyTask),
    /// A snapshot that could not be taken yet, and the delay before the next attempt.
    SnapshotAfter(Duration),
    RepairWith(Box<Repairs>),
    Query(StateQuery),
    Stop,
}

impl StateQueries for mpsc::Sender<Request> {
    fn send(&self, query: StateQuery) {
        drop(Self::send(self, Request::Query(query)));
    }
}

#[derive(Debug)]
struct Repairs {
    unblocker: Unblocker,
    network: PeerNetwork,
}

/// The driver's handle to the thread.
#[derive(Debug)]
pub struct ApplyHandle {
    /// Unbounded, but proposals are refused while much waits here (`outrigger_shell::node_loop`).
    requests: mpsc::Sender<Request>,
    newest_install: Arc<AtomicU64>,
    cpu_time: CpuTime,
    snapshots: Snapshots,
}

impl ApplyHandle {
    /// Whether the thread has done work since the last call, with or without a result.
    pub fn has_worked(&mut self) -> bool {
        self.cpu_time.has_grown()
    }

    /// Announces an install that will be submitted.
    ///
    /// Must be called before the batch of the same effects goes to the log. Once the log has the install's mark, the
    /// file of an earlier install may be purged, and the thread must know why it is missing.
    pub fn announce(&self, epoch: InstallEpoch) {
        self.newest_install.fetch_max(epoch.0, Ordering::AcqRel);
    }

    /// Whether a read of a value file is overdue.
    #[must_use]
    pub fn are_reads_hung(&self) -> bool {
        self.snapshots.store().values().are_reads_hung()
    }

    /// Lets the applier ask the peers for what it cannot read.
    pub fn repair_with(&self, unblocker: Unblocker, network: PeerNetwork) {
        drop(self.requests.send(Request::RepairWith(Box::new(Repairs { unblocker, network }))));
    }

    /// The queue for requests about the state.
    #[must_use]
    pub fn queries(&self) -> Box<dyn StateQueries> {
        Box::new(self.requests.clone())
    }

    /// Queues a task.
    pub fn submit(&self, task: ApplyTask) {
        // The thread ends only when told to, or with the process.
        drop(self.requests.send(Request::Task(task)));
    }
}

/// The owner's handle to the thread, which can stop it.
#[derive(Debug)]
pub struct ApplyThread {
    requests: mpsc::Sender<Request>,
    thread: JoinHandle<()>,
}

impl ApplyThread {
    /// Starts the thread over a recovered applier and publishes its view before it returns.
    ///
    /// # Errors
    /// When the system cannot start a thread.
    pub fn start<S: StateMachine<View = View, Answer: Into<Output>, Event = mvcc::Event> + Default>(
        applier: Applier<S>,
        wiring: ApplyWiring,
    ) -> std::io::Result<(Self, ApplyHandle)> {
        let (requests, queue) = mpsc::channel();
        let newest_install = Arc::new(AtomicU64::new(0));
        let again = requests.clone();
        let snapshots = SnapshotTaker::new(wiring.clone(), move |after| {
            // The applier may have ended.
            drop(again.send(Request::SnapshotAfter(after)));
        });
        let mut worker = Worker {
            applier,
            values: ValueKeeper::start(wiring.clone())?,
            wiring,
            queue,
            snapshots,
            snapshot_at: None,
            repairs: None,
            retry_at: None,
            epoch: InstallEpoch::default(),
            newest_install: Arc::clone(&newest_install),
        };
        worker.publish();
        let cpu_time = CpuTime::default();
        let handle = ApplyHandle {
            requests: requests.clone(),
            newest_install,
            cpu_time: cpu_time.clone(),
            snapshots: worker.wiring.snapshots.clone(),
        };
        let thread = std::thread::Builder::new().name("apply".to_string()).spawn(move || {
            cpu_time.observe_this_thread();
            worker.run();
        })?;
        Ok((Self { requests, thread }, handle))
    }

    /// Applies what is queued, cancels the running snapshot and joins all threads.
    pub fn stop(self) {
        drop(self.requests.send(Request::Stop));
        drop(self.thread.join());
    }
}

impl Audience for ApplyWiring {
    fn is_watched(&self) -> bool {
        self.published.feed().is_watched()
    }

    fn publish(&mut self, applied: Index, kv: View) {
        self.space.view_published(&kv, self.snapshots.store().values().options().file_bytes);
        self.published.publish(Published { applied, kv });
    }

    fn hand_over(&mut self, changes: Changes) {
        self.published.feed().hand_over(changes);
    }
}

struct Worker<S: StateMachine> {
    applier: Applier<S>,
    wiring: ApplyWiring,
    queue: mpsc::Receiver<Request>,
    snapshots: SnapshotTaker,
    values: ValueKeeper,
    /// When a snapshot that could not be taken is tried again.
    snapshot_at: Option<Instant>,
    repairs: Option<Box<Repairs>>,
    /// When the entries that wait in the applier are tried again.
    retry_at: Option<Instant>,
    /// The epoch of those entries.
    epoch: InstallEpoch,
    /// The epoch of the newest install that was announced.
    newest_install: Arc<AtomicU64>,
}

impl<S: StateMachine<View = View, Answer: Into<Output>, Event = mvcc::Event> + Default> Worker<S> {
    fn run(mut self) {
        while let Some(request) = self.next() {
            let mut next = Some(request);
            while let Some(request) = next.take() {
                match request {
                    Request::Task(task) if task.is_superseded(self.newest_install()) => {}
                    Request::Task(ApplyTask::Entries { epoch, items }) => {
                        next = self.entries(epoch, items);
                    }
                    Request::Task(ApplyTask::Install { epoch, header }) => self.install(epoch, &header),
                    Request::Task(ApplyTask::ReadLeases { term, tick, extension }) => {
                        self.read_leases(term, tick, extension);
                    }
                    Request::Task(ApplyTask::TakeSnapshot) => self.snapshots.take(&self.applier),
                    Request::SnapshotAfter(after) => {
                        let at = Instant::now() + after;
                        self.snapshot_at = Some(self.snapshot_at.map_or(at, |earlier| earlier.min(at)));
                    }
                    Request::RepairWith(repairs) => {
                        self.repairs = Some(repairs);
                        self.unblock();
                    }
                    Request::Query(StateQuery::Position(reply)) => {
                        reply.send(Position::of(&self.applier)).unwrap_or_default()
                    }
                    Request::Query(StateQuery::Snapshot(reply)) => {
                        drop(reply.send((self.applier.header(), self.applier.view())))
                    }
                    Request::Stop => {
                        self.snapshots.cancel();
                        return self.values.stop();
                    }
                }
            }
        }
    }

    fn newest_install(&self) -> InstallEpoch {
        InstallEpoch(self.newest_install.load(Ordering::Acquire))
    }

    /// The next request.
    ///
    /// While the queue is empty, work that the state has put off is done step by step. So a compaction frees its space
    /// even if no entry follows it; else its quota alarm would never end.
    fn next(&mut self) -> Option<Request> {
        loop {
            // Checked first, because under load the queue may never be empty.
            if self.snapshot_at.is_some_and(|at| at <= Instant::now()) {
                self.snapshot_at = None;
                return Some(Request::Task(ApplyTask::TakeSnapshot));
            }
            match self.queue.try_recv() {
                Ok(request) => return Some(request),
                Err(mpsc::TryRecvError::Disconnected) => return None,
                Err(mpsc::TryRecvError::Empty) => {}
            }
            if self.retry_at.take_if(|at| *at <= Instant::now()).is_some() {
                return Some(Request::Task(ApplyTask::Entries { epoch: self.epoch, items: Vec::new() }));
            }
            if self.applier.tidy() {
                continue;
            }
            self.publish();
            let Some(at) = self.snapshot_at.into_iter().chain(self.retry_at).min() else {
                return self.queue.recv().ok();
            };
            match self.queue.recv_timeout(at.saturating_duration_since(Instant::now())) {
                Ok(request) => return Some(request),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return None,
            }
        }
    }

    /// Applies the entries, and those of the same epoch that are queued behind them, with one view and one report.
    ///
    /// Returns the first queued request that is something else.
    fn entries(&mut self, epoch: InstallEpoch, mut items: Vec<ApplyItem>) -> Option<Request> {
        let mut next = None;
        while let Ok(request) = self.queue.try_recv() {
            match request {
                Request::Task(ApplyTask::Entries { epoch: same, items: more }) if same == epoch => {
                    items.extend(more);
                }
                other @ (Request::Task(_)
                | Request::SnapshotAfter(_)
                | Request::RepairWith(_)
                | Request::Query(_)
                | Request::Stop) => {
                    next = Some(other);
                    break;
                }
            }
        }
        let (count, started) = (items.len() as u64, Instant::now());
        outrigger_storage::fail_point::before_apply();
        self.wiring.published.take_back_unread();
        let memory_before = self.wiring.space.keyspace_bytes();
        let applied = publishing::apply(&mut self.applier, (epoch, items), &mut self.wiring);
        self.wiring.metrics.applied(count, started.elapsed());
        self.wiring.metrics.leases_changed(&applied.leases);
        self.answer(Event::Applied(applied));
        if self.wiring.snapshots.store().values().is_sync_due() {
            self.values.wake();
        }
        // Under load the queue is never empty, and large transactions add rows faster than they sweep compacted ones.
        if self.wiring.space.shortage().memory > Pressure::NONE {
            while self.applier.view().memory_bytes() > memory_before && self.applier.tidy() {}
        }
        self.unblock();
        next
    }

    /// Asks the peers once, if the applier is blocked and has not just asked.
    fn unblock(&mut self) {
        let is_early =
            self.applier.blocked().is_some() && self.retry_at.is_some_and(|at| at > Instant::now());
        let Some(Repairs { unblocker, network }) = self.repairs.as_deref_mut().filter(|_| !is_early) else {
            return;
        };
        self.retry_at = match unblocker.step(&mut self.applier, network, self.wiring.published.repairs()) {
            None => None,
            Some(Next::Apply) => Some(Instant::now()),
            Some(Next::Wait(wait, decision)) => {
                network.propose(decision.into_iter().collect());
                self.answer(Event::ApplierWaits(wait));
                Some(Instant::now() + repair::RETRY_INTERVAL)
            }
        };
    }

    /// Replaces the state by an installed snapshot.
    ///
    /// The file is durable and was checked when it arrived. If it cannot be restored now, either a later install has
    /// purged it, or the disk cannot be trusted and the process ends.
    fn install(&mut self, epoch: InstallEpoch, header: &SnapshotHeader) {
        // The value that the state was requested for may have turned up since.
        if epoch == self.epoch && header.index <= self.applier.applied() {
            return;
        }
        let backlog = self.applier.replace_backlog(Backlog::default());
        // A snapshot of the old state is obsolete, and holds its memory and its value files.
        self.snapshots.cancel();
        let mut has_state = true;
        let make_room = || {
            // Without a state, serializable reads wait, so a small one is kept.
            if self.wiring.space.is_state_large() {
                has_state = false;
                self.wiring.published.take_back();
                self.applier = Applier::empty(header.cluster, S::default());
            }
        };
        match self.wiring.snapshots.restore_after(header, make_room) {
            Ok(applier) => self.applier = applier,
            Err(_) if has_state && epoch < self.newest_install() => {
                return drop(self.applier.replace_backlog(backlog));
            }
            Err(error) => crate::process::fatal::exit("an installed snapshot cannot be restored", &error),
        }
        self.applier.replace_backlog(backlog);
        (self.epoch, self.retry_at) = (epoch, self.repairs.is_some().then(Instant::now));
        publishing::installed(&mut self.applier, &mut self.wiring);
        let index = self.applier.applied();
        tracing::info!(index = index.0, "snapshot installed");
        self.answer(Event::Applied(Applied { epoch, index, results: Vec::new(), leases: Vec::new() }));
    }

    /// Starts the leases' time on a thread of its own: with 100,000 leases this takes some 50 ms, and clients of a new leader wait.
    fn read_leases(&self, term: Term, tick: Duration, extension: u64) {
        let (leases, index) = (self.applier.view().leases().clone(), self.applier.applied());
        let answers = self.wiring.answers.clone();
        let read = move || {
            let countdown = Countdown::start(&leases, tick, extension);
            // The driver may have ended.
            drop(answers.send(Event::LeasesRead { term, index, countdown }));
        };
        if let Err(error) = std::thread::Builder::new().name("leases".to_string()).spawn(read.clone()) {
            tracing::warn!(%error, "no thread for the leases' time: applying waits for it");
            read();
        }
    }

    fn publish(&mut self) {
        self.wiring.publish(self.applier.applied(), self.applier.view());
    }

    fn answer(&self, event: Event) {
        // The driver may have ended: what is applied stays published.
        drop(self.wiring.answers.send(event));
    }
}

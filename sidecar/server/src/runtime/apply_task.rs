//! The applier's thread: committed entries in, published views and results out.
//!
//! A view is published *before* its results are reported, so that a client that hears of a write can also read it.

mod cpu_time;
mod installer;
mod snapshot_taker;
#[cfg(test)]
mod tests;
mod value_keeper;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use outrigger_core::applier::{Applier, ApplyItem, ApplyTask, Output};
use outrigger_core::event::Event;
use outrigger_core::lease::Countdown;
use outrigger_core::memory_pressure::Pressure;
use outrigger_core::mvcc::{self, View};
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::state_machine::StateMachine;
use outrigger_core::types::{Index, InstallEpoch, Term};
use outrigger_core::watch::Changes;
use outrigger_shell::apply_loop::{self, ApplyLoop};
use outrigger_shell::archive::Position;
use outrigger_shell::publishing::{self, Audience};
use outrigger_shell::repair::{Next, Unblocker};
use outrigger_storage::LogReader;
use tokio::sync::mpsc::UnboundedSender;

use crate::handle::archive::{StateQueries, StateQuery};
use crate::handle::publication::{Publication, Published};
use crate::metrics::Metrics;
use crate::runtime::snapshots::Snapshots;
use crate::runtime::space::Space;
use crate::runtime::transport::repair::PeerNetwork;
use cpu_time::CpuTime;
use installer::Installer;
use snapshot_taker::SnapshotTaker;
use value_keeper::ValueKeeper;

/// After a step of put-off work, a busy applier pauses that work for this many times the step's duration. All members sweep the same
/// compaction at once, and would otherwise take the CPU from the requests for as long as that lasts.
const TIDY_PAUSE_FACTOR: u32 = 8;
/// The longest such pause, also after a step that waited for the CPU or the disk.
const MAX_TIDY_PAUSE: Duration = Duration::from_millis(10);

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
    wal: LogReader,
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

    /// Lets the applier ask the peers for what it cannot read, and search the WAL for what a peer's state lacks.
    pub fn repair_with(&self, unblocker: Unblocker, network: PeerNetwork, wal: LogReader) {
        drop(self.requests.send(Request::RepairWith(Box::new(Repairs { unblocker, network, wal }))));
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
            tidy_at: None,
            repairs: None,
            apply_loop: ApplyLoop::default(),
            started: Instant::now(),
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
    /// When a busy applier takes its next step of put-off work; `None` if the last step has finished it.
    tidy_at: Option<Instant>,
    repairs: Option<Box<Repairs>>,
    apply_loop: ApplyLoop,
    /// The start of the loop's clock.
    started: Instant,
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
                    Request::Task(ApplyTask::Install { epoch, header }) => self.install(epoch, header),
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
        // Only the first step waits. If no request arrives meanwhile, the applier is not busy.
        let mut pause = self.tidy_at.and_then(|at| at.checked_duration_since(Instant::now()));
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
            if let Some(task) = self.apply_loop.take_retry(|| self.started.elapsed()) {
                return Some(Request::Task(task));
            }
            if let Some(pause) = pause.take()
                && let Ok(request) = self.queue.recv_timeout(pause)
            {
                return Some(request);
            }
            if self.tidy() {
                continue;
            }
            self.publish();
            let retry_at = self.apply_loop.retry_at().map(|at| self.started + at);
            let Some(at) = self.snapshot_at.into_iter().chain(retry_at).min() else {
                return self.queue.recv().ok();
            };
            match self.queue.recv_timeout(at.saturating_duration_since(Instant::now())) {
                Ok(request) => return Some(request),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return None,
            }
        }
    }

    /// Takes one step of put-off work, and returns whether more remains.
    fn tidy(&mut self) -> bool {
        let started = Instant::now();
        let has_more = self.applier.tidy();
        self.tidy_at =
            has_more.then(|| Instant::now() + (started.elapsed() * TIDY_PAUSE_FACTOR).min(MAX_TIDY_PAUSE));
        has_more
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
        if self.wiring.space.shortage().memory > Pressure::NONE {
            apply_loop::sweep_to(&mut self.applier, memory_before);
        }
        self.unblock();
        next
    }

    /// Asks the peers once, if the applier is blocked and has not just asked.
    fn unblock(&mut self) {
        let now = || self.started.elapsed();
        let is_due = self.apply_loop.is_step_due(&self.applier, now);
        let Some(Repairs { unblocker, network, .. }) = self.repairs.as_deref_mut().filter(|_| is_due) else {
            return;
        };
        let next = unblocker.step(&mut self.applier, network, self.wiring.published.repairs());
        self.apply_loop.stepped(next.as_ref(), now);
        if let Some(Next::Wait(wait, decision)) = next {
            network.propose(decision.into_iter().collect());
            self.answer(Event::ApplierWaits(wait));
        }
    }

    /// Replaces the state by an installed snapshot.
    fn install(&mut self, epoch: InstallEpoch, header: SnapshotHeader) {
        let Self { applier, apply_loop, wiring, snapshots: taker, repairs, newest_install, started, .. } =
            self;
        let wal = repairs.as_ref().map(|repairs| &repairs.wal);
        let mut member = Installer { wiring, taker, wal, newest_install };
        let installed = apply_loop.begin_install(applier, epoch, header, &mut member).and_then(|install| {
            let Some(install) = install else { return Ok(None) };
            apply_loop.finish_install(applier, install, &mut member, || started.elapsed())
        });
        match installed {
            Ok(Some(applied)) => {
                tracing::info!(index = applied.index.0, "snapshot installed");
                self.answer(Event::Applied(applied));
            }
            Ok(None) => {}
            Err(error) => crate::process::fatal::exit("an installed snapshot cannot be restored", &error),
        }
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

//! What the gate, the threads that receive the program's calls, and the thread that stores the changes share.
//!
//! This module gathers the evidence, and the [`Ledger`] decides by it. A cut [holds](Held) the program's writes, waits for those that are
//! under way, and takes the changes.

mod calls;
mod hold;
mod survey;
mod trial;
mod unseen;
mod writes;

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use outrigger_files::{Changes, Evidence, Inode, Ledger, Taken, Verdict};
use outrigger_seccomp::{Handover, Notification, Source, Thread, is_planted};
use parking_lot::{Condvar, Mutex, MutexGuard};
use rustix::time::{ClockId, clock_gettime};

pub(crate) use self::hold::Held;
use self::hold::Mode;
use self::survey::Written;
pub use self::trial::Trial;
use self::unseen::Unseen;
use self::writes::Writes;
use crate::contents::inode_of;
use crate::error::CaptureError;
use crate::meter::Meter;
use crate::program::{Descendants, Program};
use crate::scope::Scope;
use crate::sockets::{Connection, Sockets};
use crate::watcher::{Named, Watcher};

/// How long the thread that renews the lease waits for the lock.
const LOCK_PATIENCE: Duration = Duration::from_millis(50);

/// Hears whether the changes before it were stored.
pub type Waiter = Box<dyn FnOnce(bool) + Send>;

/// The changes and the held calls of one run.
pub struct Monitor {
    /// Which paths are stored.
    pub scope: Scope,
    pub(crate) meter: Meter,
    own: Weak<Self>,
    state: Mutex<State>,
    /// Tells the thread that stores the changes that a cut is wanted.
    wake: Box<dyn Fn() + Send + Sync>,
    /// Tells it that the [expected](Self::expect_waiters) output has arrived.
    gathered: Condvar,
}

pub(crate) struct State {
    pub(crate) watcher: Watcher,
    pub(crate) sockets: Sockets,
    pub(crate) written: Written,
    pub(crate) unseen: Unseen,
    /// It is `None` until the program is about to start.
    pub(crate) program: Option<Program>,
    /// Each waiter is there with the time of its arrival.
    ledger: Ledger<(Instant, Waiter)>,
    /// The directory that the latest cut has read.
    root: Option<Inode>,
    mode: Mode,
    trial: Option<Trial>,
    writes: Writes,
    /// Written files that are not on a lasting disk. Any change of a name empties it, and so does each survey.
    not_lasting: HashSet<Inode>,
    /// Each thread has at most one call, which bounds this and the ledger, apart from the gate's connections.
    held: Vec<Notification>,
    /// How many waiters the next cut waits for, and until when.
    expected: Option<(usize, Instant)>,
    /// When each call began that waits for a cut.
    waiting_since: HashMap<Thread, Instant>,
    /// Why the program's calls are no longer received.
    failure: Option<io::Error>,
}

/// One connection of the gate. While it exists, the program's sends on that connection do not wait, because the gate does.
#[derive(Debug)]
pub struct Relayed {
    monitor: Arc<Monitor>,
    connection: Connection,
}

impl Monitor {
    pub(crate) fn new(
        scope: Scope,
        meter: Meter,
        wake: Box<dyn Fn() + Send + Sync>,
    ) -> Result<Arc<Self>, CaptureError> {
        let state = State {
            watcher: Watcher::new().map_err(CaptureError::watch(&scope.root))?,
            sockets: Sockets::new(),
            written: Written::default(),
            unseen: Unseen::default(),
            program: None,
            ledger: Ledger::default(),
            root: None,
            mode: Mode::Open,
            trial: None,
            writes: Writes::default(),
            not_lasting: HashSet::new(),
            held: Vec::new(),
            expected: None,
            waiting_since: HashMap::new(),
            failure: None,
        };
        let (state, gathered) = (Mutex::new(state), Condvar::new());
        Ok(Arc::new_cyclic(|own| Self { scope, meter, own: own.clone(), state, wake, gathered }))
    }

    /// Begins to observe the program, and each command whose helper connects to the handover before that is closed.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn observe(self: &Arc<Self>, handover: Arc<Handover>, descendants: Descendants) -> io::Result<()> {
        let mut state = self.lock();
        state.program =
            Some(Program { sources: Vec::new(), descendants, may_trace: handover.observation().may_trace });
        // The init containers have run without the filter.
        state.watcher.doubt_closed();
        drop(state);
        let monitor = Arc::downgrade(self);
        std::thread::Builder::new().name("survey".to_owned()).spawn(move || survey::repeat(&monitor))?;
        self.spawn("sources", move |monitor| {
            while let Some(source) = handover.next_source()? {
                monitor.add_source(source)?;
            }
            Ok(())
        })
    }

    /// Whether all changes so far are stored.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        let mut state = self.lock();
        let evidence = self.evidence(&mut state);
        state.ledger.is_stored(evidence)
    }

    /// Whether an output may leave at once. If so, it is counted as one that has.
    #[must_use]
    pub fn try_pass(&self) -> bool {
        let passes = self.may_pass(&mut self.lock());
        if passes {
            self.meter.note_wait(Duration::ZERO);
        }
        passes
    }

    /// Calls `waiter` once all changes so far are stored, or never will be. That may be at once.
    pub fn after_store(&self, waiter: Waiter) {
        let mut state = self.lock();
        let evidence = self.evidence(&mut state);
        state.trial = None;
        let verdict = state.ledger.submit((Instant::now(), waiter), evidence, lease_clock());
        let is_gathered = state.is_gathered();
        drop(state);
        match verdict {
            Verdict::Pass((_, waiter)) => {
                self.meter.note_wait(Duration::ZERO);
                waiter(true);
            }
            Verdict::Refuse((_, waiter)) => waiter(false),
            Verdict::Wait => {
                if is_gathered {
                    self.gathered.notify_one();
                }
                (self.wake)();
            }
        }
    }

    /// No output leaves after this time since boot, unless a later call extends it.
    ///
    /// The caller also renews the lease, and repeats this often. So it gives up if a slow disk keeps the lock, which stops all output too.
    pub fn lead_until(&self, deadline: Duration) {
        let state = self.state.try_lock_for(LOCK_PATIENCE);
        let released = state.map(|mut state| state.ledger.lead_until(deadline, lease_clock()));
        self.release(released.unwrap_or_default());
    }

    /// Whether its run is [over](Self::end).
    #[must_use]
    pub fn is_ended(&self) -> bool {
        self.lock().ledger.is_ended()
    }

    /// Fails once the program's calls can no longer be received. The run must then end.
    ///
    /// # Errors
    /// The cause, once.
    pub fn check(&self) -> io::Result<()> {
        self.lock().failure.take().map_or(Ok(()), Err)
    }

    /// Precedes the release of a cut's output. Until the deadline, the next cut [waits](Self::gather) for as much output again.
    ///
    /// Clients that send their next request at once would otherwise form two groups that take turns, each waiting for two cuts.
    pub fn expect_waiters(&self, deadline: Instant) {
        let mut state = self.lock();
        let count = state.ledger.waiting().len();
        state.expected = Some((count, deadline));
    }

    /// Blocks until the [expected](Self::expect_waiters) output waits, or its deadline has passed.
    pub fn gather(&self) {
        let mut state = self.lock();
        if let Some((_, deadline)) = state.expected {
            self.gathered.wait_while_until(&mut state, |state| !state.is_gathered(), deadline);
        }
        state.expected = None;
    }

    /// Whether a cut is needed for output that waits.
    #[must_use]
    pub fn has_waiters(&self) -> bool {
        self.lock().ledger.wants_cut()
    }

    /// For how long the program has been unable to go on in one of its calls.
    #[must_use]
    pub fn longest_wait(&self) -> Duration {
        self.lock().waiting_since.values().min().map(Instant::elapsed).unwrap_or_default()
    }

    /// For how long the oldest output has waited, in a call or in the gate.
    #[must_use]
    pub fn oldest_output(&self) -> Duration {
        let state = self.state.try_lock_for(LOCK_PATIENCE);
        state
            .map_or(Some(LOCK_PATIENCE), |it| Some(it.ledger.waiting().next()?.0.elapsed()))
            .unwrap_or_default()
    }

    /// Takes note of a connection from the gate's address to the program's.
    #[must_use]
    pub fn relay(self: &Arc<Self>, gate: SocketAddr, program: SocketAddr) -> Relayed {
        self.lock().sockets.add([gate, program]);
        Relayed { monitor: Arc::clone(self), connection: [gate, program] }
    }

    /// Fails all output that waits, now and later. Writes to files go on, so that the program can stop in order.
    pub fn end(&self) {
        let refused = self.lock().ledger.end();
        for (_, waiter) in refused {
            waiter(false);
        }
        self.switch(Mode::Open);
    }

    /// Takes the queued events of names while no program runs. Returns `None` if some were lost.
    #[must_use]
    pub fn take_named(&self) -> Option<Vec<Named>> {
        self.lock().watcher.take_named()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Begins a round, and returns the changes since the previous one.
    pub(crate) fn take(&self) -> Changes {
        let mut state = self.lock();
        state.writes.unread_bytes = 0;
        state.ledger.begin_round();
        state.watcher.take()
    }

    /// The latest round has completed a cut of this directory. See [`Ledger::seal`].
    pub(crate) fn seal(&self, root: Option<Inode>, outlook: Evidence) -> Taken {
        let mut state = self.lock();
        state.root = root;
        state.ledger.seal(outlook)
    }

    /// Lets the output go that has waited for a cut which is now stored.
    pub(crate) fn commit(&self, taken: Taken) {
        let released = self.lock().ledger.commit(taken, lease_clock());
        self.release(released);
    }

    /// Moves the directories' watches to the next run's monitor, if all is stored and the program is gone. Returns whether it has.
    pub(crate) fn pass_watches(&self, next: &Self) -> bool {
        let program = self.lock().program.clone();
        let is_gone = |source: &Arc<Source>| Thread(source.helper).is_gone();
        if program.is_some_and(|program| !program.sources.iter().all(is_gone)) {
            return false;
        }
        let mut state = self.lock();
        let evidence = self.evidence(&mut state);
        let is_possible = state.ledger.is_stored(evidence) && !state.watcher.has_linked();
        if is_possible {
            state.watcher.end_run();
            state.root = None;
            std::mem::swap(&mut state.watcher, &mut next.lock().watcher);
        }
        is_possible
    }

    /// The end of a thread that the program depends on fails the run, unless that thread has done its job.
    fn spawn(
        self: &Arc<Self>,
        name: &str,
        work: impl FnOnce(&Arc<Self>) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let monitor = Arc::clone(self);
        let run = move || {
            let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(&monitor)));
            if let Err(error) = ended.unwrap_or_else(|_| Err(io::Error::other("a thread has panicked"))) {
                monitor.lock().failure = Some(error);
                monitor.end();
                (monitor.wake)();
            }
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
    }

    fn add_source(self: &Arc<Self>, source: Arc<Source>) -> io::Result<()> {
        self.lock().program.iter_mut().for_each(|program| program.sources.push(Arc::clone(&source)));
        self.spawn("calls", move |monitor| {
            source.receive(|notification| monitor.handle(notification, false))?;
            let program = &mut monitor.lock().program;
            program.iter_mut().for_each(|it| it.sources.retain(|other| !Arc::ptr_eq(other, &source)));
            Ok(())
        })
    }

    /// No event tells that the root's path has come to name another directory, so that is looked up.
    fn evidence(&self, state: &mut State) -> Evidence {
        let is_replaced = |root: std::fs::Metadata| Some(inode_of(&root)) != state.root;
        state.watcher.evidence().and(|| Evidence::of(self.scope.root.metadata().map(is_replaced)))
    }

    fn may_pass(&self, state: &mut State) -> bool {
        let evidence = self.evidence(state);
        state.ledger.may_pass(evidence, lease_clock())
    }

    fn release(&self, waiters: Vec<(Instant, Waiter)>) {
        for (since, waiter) in waiters {
            self.meter.note_wait(since.elapsed());
            waiter(true);
        }
    }
}

impl State {
    fn is_gathered(&self) -> bool {
        self.expected.is_none_or(|(count, _)| self.ledger.waiting().len() >= count)
    }
}

impl std::fmt::Debug for Monitor {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Monitor").field("root", &self.scope.root).finish_non_exhaustive()
    }
}

impl Drop for Relayed {
    fn drop(&mut self) {
        self.monitor.lock().sockets.remove(self.connection);
    }
}

/// The time since boot, which includes a suspend.
fn lease_clock() -> Duration {
    let now = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or(Duration::MAX);
    if is_planted("deadline-ignored") { Duration::ZERO } else { now }
}

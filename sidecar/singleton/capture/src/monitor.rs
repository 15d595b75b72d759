//! What the gate, the thread that receives the program's calls, and the thread that stores the changes share.
//!
//! Output asks whether everything is stored, and otherwise waits for the next cut. A cut holds the program's writes, waits for those that
//! are under way, and takes the changes.

mod calls;
mod survey;
mod writes;

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use outrigger_files::{Changes, Inode, WatchId};
use outrigger_seccomp::{Handover, Listener, Notification};
use parking_lot::{Condvar, Mutex, MutexGuard};

use self::survey::Written;
use self::writes::Writes;
use crate::error::CaptureError;
use crate::scope::Scope;
use crate::sockets::{Connection, Sockets};
use crate::threads::inode_of;
use crate::watcher::{Named, Watcher};

/// How long a cut waits for proof that a write has ended. After that, the write counts as one from outside the filter.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often it looks for that proof at first, and at least.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_micros(20), Duration::from_millis(2)];

/// Hears whether the changes before it were stored.
pub type Waiter = Box<dyn FnOnce(bool) + Send>;
/// Lists the program's processes.
pub type Program = Arc<dyn Fn() -> Vec<u32> + Send + Sync>;

/// The changes and the held calls of one run.
pub struct Monitor {
    /// Which paths are stored.
    pub scope: Scope,
    own: Weak<Self>,
    state: Mutex<State>,
    /// Tells the thread that stores the changes that a cut is wanted.
    wake: Box<dyn Fn() + Send + Sync>,
    /// Tells it that the [expected](Self::expect_waiters) output has arrived.
    gathered: Condvar,
}

/// Which calls go on.
#[derive(Debug, PartialEq, Eq)]
enum Mode {
    Open,
    /// A cut is being read, so writes to files are held.
    Held,
    /// Files with these names are being rewritten. Calls go on until one of them is closed.
    UntilClosed(Vec<(WatchId, Vec<u8>)>),
    /// One of them was closed. All sends are held too, so that the program cannot begin the next rewrite before the cut.
    Closed,
}

pub(crate) struct State {
    pub(crate) watcher: Watcher,
    pub(crate) sockets: Sockets,
    pub(crate) written: Written,
    /// Files that the program has mapped shared and writable, with the number of surveys that have not found the mapping.
    pub(crate) mapped: HashMap<Inode, u8>,
    pub(crate) program: Option<Program>,
    /// A process has called whose descriptors cannot be examined.
    pub(crate) opaque: Option<u32>,
    listener: Option<Arc<Listener>>,
    mode: Mode,
    writes: Writes,
    /// Each thread has at most one call, which bounds this and `waiters`, apart from the gate's connections.
    held: Vec<Notification>,
    waiters: Vec<Waiter>,
    /// How many waiters the current cut has taken.
    taken_waiters: usize,
    /// How many the next cut waits for, and until when.
    expected: Option<(usize, Instant)>,
    /// When each call began that waits for a cut, by its thread.
    waiting_since: HashMap<u32, Instant>,
    /// The root while all that was taken is stored, and no stored file is mapped.
    settled_root: Option<Inode>,
    /// Nothing will be stored any more.
    is_ended: bool,
}

/// One connection of the gate. While it exists, the program's sends on that connection do not wait, because the gate does.
#[derive(Debug)]
pub struct Relayed {
    monitor: Arc<Monitor>,
    connection: Connection,
}

impl Monitor {
    pub(crate) fn new(scope: Scope, wake: Box<dyn Fn() + Send + Sync>) -> Result<Arc<Self>, CaptureError> {
        let state = State {
            watcher: Watcher::new().map_err(CaptureError::watch(&scope.root))?,
            sockets: Sockets::new(),
            written: Written::default(),
            mapped: HashMap::new(),
            program: None,
            opaque: None,
            listener: None,
            mode: Mode::Open,
            writes: Writes::default(),
            held: Vec::new(),
            waiters: Vec::new(),
            taken_waiters: 0,
            expected: None,
            waiting_since: HashMap::new(),
            settled_root: None,
            is_ended: false,
        };
        let (state, gathered) = (Mutex::new(state), Condvar::new());
        Ok(Arc::new_cyclic(|own| Self { scope, own: own.clone(), state, wake, gathered }))
    }

    /// Begins to observe the program. With a handover, a thread receives its calls until its last process has ended.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn observe(self: &Arc<Self>, program: Program, handover: Option<Handover>) -> io::Result<()> {
        self.lock().program = Some(program);
        let monitor = Arc::downgrade(self);
        std::thread::Builder::new().name("survey".to_owned()).spawn(move || survey::repeat(&monitor))?;
        let Some(handover) = handover else { return Ok(()) };
        let monitor = Arc::clone(self);
        // If this thread fails, the listener is closed. The program's calls then fail, so nothing leaves it.
        let receive = move || handover.accept()?.map_or(Ok(()), |listener| monitor.receive(listener));
        std::thread::Builder::new().name("calls".to_owned()).spawn(receive).map(drop)
    }

    /// Whether all changes so far are stored.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.is_quiet_in(&self.lock())
    }

    /// Calls `waiter` once all changes so far are stored, or never will be.
    pub fn after_store(&self, waiter: Waiter) {
        let mut state = self.lock();
        if state.is_ended {
            drop(state);
            return waiter(false);
        }
        state.waiters.push(waiter);
        let is_gathered = state.is_gathered();
        drop(state);
        if is_gathered {
            self.gathered.notify_one();
        }
        (self.wake)();
    }

    /// Whether its run is [over](Self::end).
    #[must_use]
    pub fn is_ended(&self) -> bool {
        self.lock().is_ended
    }

    /// Precedes the release of a cut's output. Until the deadline, the next cut [waits](Self::gather) for as much output again.
    ///
    /// Clients that send their next request at once would otherwise form two groups that take turns, each waiting for two cuts.
    pub fn expect_waiters(&self, deadline: Instant) {
        let mut state = self.lock();
        state.expected = Some((std::mem::take(&mut state.taken_waiters) + state.waiters.len(), deadline));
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
        !self.lock().waiters.is_empty()
    }

    /// For how long the program has been unable to go on in one of its calls.
    #[must_use]
    pub fn longest_wait(&self) -> Duration {
        self.lock().waiting_since.values().min().map(Instant::elapsed).unwrap_or_default()
    }

    /// Takes note of a connection from the gate's address to the program's.
    #[must_use]
    pub fn relay(self: &Arc<Self>, gate: SocketAddr, program: SocketAddr) -> Relayed {
        self.lock().sockets.add([gate, program]);
        Relayed { monitor: Arc::clone(self), connection: [gate, program] }
    }

    /// Fails all output that waits, now and later. Writes to files go on, so that the program can stop in order.
    pub fn end(&self) {
        let waiters = {
            let mut state = self.lock();
            state.is_ended = true;
            state.settled_root = None;
            std::mem::take(&mut state.waiters)
        };
        for waiter in waiters {
            waiter(false);
        }
        self.release();
    }

    /// Takes the queued events of names while no program runs. Returns `None` if some were lost.
    #[must_use]
    pub fn take_named(&self) -> Option<Vec<Named>> {
        self.lock().watcher.take_named()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Holds the program's writes, and waits for those that are under way.
    pub(crate) fn hold(&self) {
        let began = Instant::now();
        let [mut pause, longest_pause] = POLL_INTERVALS;
        let mut state = self.lock();
        state.settled_root = None;
        if state.mode != Mode::Closed {
            state.mode = Mode::Held;
        }
        loop {
            let State { writes, watcher, .. } = &mut *state;
            if began.elapsed() >= WRITE_TIMEOUT {
                writes.abandon(&mut watcher.changes);
            }
            if writes.collect_ended(&mut watcher.changes) || crate::is_planted("no-hold") {
                return;
            }
            MutexGuard::unlocked(&mut state, || std::thread::sleep(pause));
            pause = longest_pause.min(pause * 2);
        }
    }

    /// The changes since the last call, and the output that waits for them.
    pub(crate) fn take(&self) -> (Changes, Vec<Waiter>) {
        let mut state = self.lock();
        state.writes.unread_bytes = 0;
        state.taken_waiters += state.waiters.len();
        (state.watcher.take(), std::mem::take(&mut state.waiters))
    }

    /// Lets the held calls go on.
    pub(crate) fn release(&self) {
        self.switch(Mode::Open);
    }

    /// Lets the program go on until it closes one of the files with these names, or until the deadline.
    pub(crate) fn await_close(&self, names: Vec<(WatchId, Vec<u8>)>, deadline: Instant) {
        self.switch(Mode::UntilClosed(names));
        let [mut pause, longest_pause] = POLL_INTERVALS;
        while !self.lock().notice_close() && Instant::now() < deadline {
            std::thread::sleep(pause);
            pause = (longest_pause / 8).min(pause * 2);
        }
    }

    /// All that was taken is stored, and output need not wait until something changes.
    pub(crate) fn settle(&self, root: Inode) {
        let mut state = self.lock();
        state.settled_root = Some(root).filter(|_| !state.is_ended);
    }

    /// Moves the directories' watches to the next run's monitor, if all is stored and the program is gone. Returns whether it has.
    pub(crate) fn pass_watches(&self, next: &Self) -> bool {
        let program = self.lock().program.clone();
        if program.is_some_and(|processes| !processes().is_empty()) {
            return false;
        }
        let mut state = self.lock();
        let is_possible = self.is_quiet_in(&state) && !state.watcher.has_linked();
        if is_possible {
            state.watcher.stop_counting();
            state.settled_root = None;
            std::mem::swap(&mut state.watcher, &mut next.lock().watcher);
        }
        is_possible
    }

    pub(crate) fn mapped(&self) -> HashSet<Inode> {
        self.lock().mapped.keys().copied().collect()
    }

    fn switch(&self, mode: Mode) {
        let held = {
            let mut state = self.lock();
            state.mode = mode;
            std::mem::take(&mut state.held)
        };
        for notification in held {
            self.handle(notification);
        }
    }

    /// No event tells that the root's path has come to name another directory.
    fn is_quiet_in(&self, state: &State) -> bool {
        !state.watcher.has_events()
            && state.settled_root.is_some()
            && state.settled_root == self.scope.root.metadata().ok().as_ref().map(inode_of)
    }
}

impl State {
    fn is_gathered(&self) -> bool {
        self.expected.is_none_or(|(count, _)| self.waiters.len() >= count)
    }

    /// Returns whether a file that the cut waits for has been closed, or has lost its name.
    fn notice_close(&mut self) -> bool {
        let Mode::UntilClosed(names) = &self.mode else { return self.mode == Mode::Closed };
        self.watcher.drain();
        let mut changes = names.iter().filter_map(|name| self.watcher.changes.names.get(name));
        if changes.any(|changes| changes.is_open == Some(false) || changes.is_relinked) {
            self.mode = Mode::Closed;
        }
        self.mode == Mode::Closed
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

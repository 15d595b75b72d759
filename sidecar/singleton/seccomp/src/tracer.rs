//! Waits for a helper's children, and traces those processes below it that would otherwise notice the wrapper.
//!
//! A process is traced from when it installs a signal handler without `SA_RESTART`, or changes its user, until it executes another
//! program. The filter reports both, and the wrapper passes them on as [`Request`]s. Any other process is traced only during a pause.

mod steps;

use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions, WaitStatus};

use self::steps::Steps;
use crate::handover::{FilterError, Handover, connect, receive_listener, send_listener};
use crate::listener::{Listener, Response};
use crate::registers::ERESTARTNOINTR;
use crate::thread::Thread;
use crate::tracee::{Stop, Tracee};

/// What the wrapper asks for. The tracer responds to the call with this `id` when it is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Trace { id: u64, thread: Thread },
    TraceCredentials { id: u64, thread: Thread },
    Release { id: u64, thread: Thread, target: Thread },
    Pause(Thread),
    Resume,
}

type Encoded = [[u8; 8]; 4];

/// Only one thread may use it, and no other may wait for children.
#[derive(Debug)]
pub struct Tracer {
    /// It becomes readable with each SIGCHLD.
    wakeups: UnixStream,
    wrapper: Option<UnixStream>,
    /// The child's listener arrives here.
    handover: Option<Handover>,
    listener: Option<Listener>,
    keeps_dumpable: bool,
    steps: Steps,
    /// During a pause, the stops that are left for its end.
    parked: Option<Vec<(Tracee, Stop)>>,
}

impl Tracer {
    /// `handover` names that of the wrapper. Without one, this only waits for children.
    ///
    /// # Errors
    /// If the wrapper's run has ended, or it has another user.
    pub fn new(handover: Option<&str>) -> Result<Self, FilterError> {
        let new = || {
            let (wakeups, signals) = UnixStream::pair()?;
            signal_hook::low_level::pipe::register(libc::SIGCHLD, signals)?;
            let (wrapper, observation) = handover.map(connect).transpose()?.unzip();
            Ok(Self {
                wakeups,
                wrapper,
                handover: observation.filter(|it| it.is_filtered).map(Handover::new).transpose()?,
                listener: None,
                keeps_dumpable: observation.is_some_and(|it| it.keeps_dumpable),
                steps: Steps::default(),
                parked: None,
            })
        };
        new().map_err(FilterError)
    }

    /// The name with which the child must [enter the filter](crate::enter_filter), if it is to have one.
    #[must_use]
    pub fn filter(&self) -> Option<String> {
        self.handover.as_ref().map(|handover| handover.name().to_owned())
    }

    /// Waits for a child or a traced thread to exit, at most for this long.
    ///
    /// # Errors
    /// `ECHILD` once there is none.
    pub fn wait(&mut self, at_most: Duration) -> Result<Option<(Pid, WaitStatus)>, Errno> {
        let began = Instant::now();
        loop {
            while let Some((pid, status)) = rustix::process::wait(WaitOptions::NOHANG)? {
                let tracee = Tracee(pid.as_raw_pid().unsigned_abs());
                let Some(stop) = tracee.stop(status.as_raw()) else {
                    self.parked.iter_mut().for_each(|parked| parked.retain(|(other, _)| *other != tracee));
                    let waiting = self.steps.forget(tracee);
                    self.respond_all(waiting);
                    return Ok(Some((pid, status)));
                };
                self.handle(tracee, stop);
            }
            let Some(left) = at_most.checked_sub(began.elapsed()) else { return Ok(None) };
            let next_check = self.steps.check(|| self.listener.as_ref().is_none_or(Listener::is_idle));
            self.await_news(next_check.map_or(left, |check| check.min(left)))?;
        }
    }

    fn await_news(&mut self, at_most: Duration) -> Result<(), Errno> {
        let others =
            [self.wrapper.as_ref().map(|it| it.as_fd()), self.handover.as_ref().map(|it| it.as_fd())];
        // What is missing is stood in for by a descriptor on which nothing is awaited.
        let [wrapper, handover] = others.map(|other| match other {
            Some(fd) => PollFd::from_borrowed_fd(fd, PollFlags::IN),
            None => PollFd::new(&self.wakeups, PollFlags::empty()),
        });
        let mut ready = [PollFd::new(&self.wakeups, PollFlags::IN), wrapper, handover];
        match poll(&mut ready, Timespec::try_from(at_most).ok().as_ref()) {
            Err(Errno::INTR) => return Ok(()),
            polled => polled?,
        };
        let [has_wakeups, has_request, has_child] = ready.map(|it| !it.revents().is_empty());
        if has_wakeups {
            drop((&self.wakeups).read(&mut [0; 256]));
        }
        if has_request {
            self.serve_request();
        }
        // If the listener gets lost, the child's calls fail, and so nothing leaves it.
        if has_child && self.pass_listener().is_err() {
            (self.handover, self.listener) = (None, None);
        }
        Ok(())
    }

    fn pass_listener(&mut self) -> io::Result<()> {
        let Some(handover) = &self.handover else { return Ok(()) };
        let Some((child, _)) = handover.accept()? else { return Ok(()) };
        (self.listener, self.handover) = (receive_listener(&child, handover.observation())?, None);
        let ends = self.wrapper.as_ref().zip(self.listener.as_ref());
        ends.map_or(Ok(()), |(wrapper, listener)| send_listener(wrapper, listener.as_fd()))
    }

    fn serve_request(&mut self) {
        let mut words = Encoded::default();
        if self.wrapper.as_ref().is_none_or(|mut it| it.read_exact(words.as_flattened_mut()).is_err()) {
            (self.wrapper, self.listener) = (None, None);
            return self.resume();
        }
        match Request::decode(words) {
            Request::Trace { id, thread } => {
                self.steps.trace(thread);
                self.respond(id, Response::Continue);
            }
            Request::TraceCredentials { id, thread } => {
                self.steps.trace(thread);
                let is_repeated = self.keeps_dumpable && self.steps.keep_dumpable(Tracee(thread.0));
                self.respond(
                    id,
                    if is_repeated { Response::Fail(ERESTARTNOINTR) } else { Response::Continue },
                );
            }
            Request::Release { id, thread, target } => {
                // A thread cannot stop while its call waits, so that call is made again.
                let waiting = (thread != target).then_some(id);
                if !self.steps.release(Tracee(target.0), waiting) {
                    self.respond(id, Response::Continue);
                } else if waiting.is_none() {
                    self.respond(id, Response::Fail(ERESTARTNOINTR));
                }
            }
            Request::Pause(process) => {
                self.parked.get_or_insert_default();
                self.steps.pause(process);
            }
            Request::Resume => self.resume(),
        }
    }

    fn resume(&mut self) {
        for (tracee, stop) in self.parked.take().into_iter().flatten() {
            self.handle(tracee, stop);
        }
    }

    fn handle(&mut self, tracee: Tracee, stop: Stop) {
        if let Some(parked) = &mut self.parked {
            return parked.push((tracee, stop));
        }
        let waiting = self.steps.handle(tracee, stop);
        self.respond_all(waiting);
    }

    fn respond_all(&self, ids: Vec<u64>) {
        ids.into_iter().for_each(|id| self.respond(id, Response::Continue));
    }

    fn respond(&self, id: u64, response: Response) {
        drop(self.listener.as_ref().map(|listener| listener.respond(id, response)));
    }
}

impl Request {
    pub(crate) fn encode(self) -> Encoded {
        let (kind, id, thread, target) = match self {
            Self::Trace { id, thread } => (0, id, thread.0, 0),
            Self::TraceCredentials { id, thread } => (1, id, thread.0, 0),
            Self::Release { id, thread, target } => (2, id, thread.0, target.0),
            Self::Pause(process) => (3, 0, process.0, 0),
            Self::Resume => (4, 0, 0, 0),
        };
        [kind, id, thread.into(), target.into()].map(u64::to_ne_bytes)
    }

    fn decode(words: Encoded) -> Self {
        let [kind, id, thread, target] = words.map(u64::from_ne_bytes);
        let (thread, target) = (Thread(thread as u32), Thread(target as u32));
        match kind {
            0 => Self::Trace { id, thread },
            1 => Self::TraceCredentials { id, thread },
            2 => Self::Release { id, thread, target },
            3 => Self::Pause(thread),
            _ => Self::Resume,
        }
    }
}

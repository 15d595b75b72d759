//! The wrapper's side of one helper: the calls of the processes below that helper, and the requests to its [`Tracer`](crate::Tracer).

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};

use rustix::event::{PollFd, PollFlags, poll};

use crate::call::{Call, Reported};
use crate::destination::Destinations;
use crate::filter::Observation;
use crate::handover::{Handover, receive_listener};
use crate::listener::{Listener, Response};
use crate::thread::Thread;
use crate::tracer::Request;

/// The processes below one helper. They end with it.
#[derive(Debug)]
pub struct Source {
    /// The helper's process ID.
    pub helper: u32,
    observation: Observation,
    requests: UnixStream,
    /// Without the filter, it never comes.
    listener: OnceLock<Listener>,
}

/// A thread that waits at the beginning of a call. It waits for ever unless it gets a response, or its helper ends.
#[derive(Debug)]
#[must_use]
pub struct Notification {
    source: Arc<Source>,
    id: u64,
    destinations: Destinations,
    /// The caller.
    pub thread: Thread,
    /// What it is about to do.
    pub call: Call,
}

impl Handover {
    /// Waits for the next helper. Returns `None` once this is [closed](Self::close).
    ///
    /// # Errors
    /// If the process has no descriptor left.
    pub fn next_source(&self) -> io::Result<Option<Arc<Source>>> {
        loop {
            match self.accept() {
                Ok(Some((requests, helper))) => {
                    let (observation, listener) = (self.observation(), OnceLock::new());
                    return Ok(Some(Arc::new(Source { helper, observation, requests, listener })));
                }
                Ok(None) => {}
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }
}

impl Source {
    /// Lets the helper start its child. Then it passes on each call that the wrapper decides about, until the helper has ended.
    ///
    /// # Errors
    /// If the calls cannot be received. They then wait, so nothing leaves the program.
    pub fn receive(self: &Arc<Self>, mut decide: impl FnMut(Notification)) -> io::Result<()> {
        let Some(listener) = receive_listener(&self.requests, self.observation)? else { return Ok(()) };
        let listener = self.listener.get_or_init(|| listener);
        loop {
            // The helper sends nothing more, so its socket becomes readable when it ends.
            let mut ready =
                [PollFd::new(listener, PollFlags::IN), PollFd::new(&self.requests, PollFlags::IN)];
            rustix::io::retry_on_intr(|| poll(&mut ready, None))?;
            let [calls, helper] = ready.map(|it| it.revents());
            // After a hang-up, no process has the filter any more.
            if calls.contains(PollFlags::HUP) || !helper.is_empty() {
                return Ok(());
            }
            let Some(received) = listener.receive()? else { continue };
            let (id, thread) = (received.id, Thread(received.pid));
            match Reported::decode(received.data.nr.into(), received.data.args) {
                Some(Reported::Call(call)) => {
                    let destinations = Destinations::decode(received.data.nr.into(), received.data.args);
                    decide(Notification { source: Arc::clone(self), id, destinations, thread, call });
                }
                Some(Reported::Handler(address)) if may_fail_calls(thread, address) => {
                    self.request(Request::Trace { id, thread });
                }
                Some(Reported::Credentials) => self.request(Request::TraceCredentials { id, thread }),
                Some(Reported::Debugger(target)) => {
                    self.request(Request::Release { id, thread, target: target.map_or(thread, Thread) });
                }
                Some(Reported::Handler(_)) | None => listener.respond(id, Response::Continue)?,
            }
        }
    }

    /// Asks the helper to pause a process, in a way that no other process is told of. Nothing reports whether that has worked.
    pub fn pause(&self, process: u32) {
        self.request(Request::Pause(Thread(process)));
    }

    /// Ends all pauses.
    pub fn resume(&self) {
        self.request(Request::Resume);
    }

    /// If that fails, the helper has ended, and its processes are being killed.
    fn request(&self, request: Request) {
        drop((&self.requests).write_all(request.encode().as_flattened()));
    }
}

impl Notification {
    /// Where each message of a send goes. `None` stands for the peer that the socket is connected to.
    ///
    /// # Errors
    /// If the caller's memory cannot be read, or an address is not one of IP.
    pub fn destinations(&self) -> io::Result<Vec<Option<SocketAddr>>> {
        self.destinations.read(self.thread)
    }

    /// Lets the call go on. The filter's probe has shown that the kernel takes every kind of response.
    pub fn respond(self, response: Response) {
        drop(self.source.listener.get().map(|listener| listener.respond(self.id, response)));
    }
}

/// Whether the kernel's `struct sigaction` at this address has a handler without `SA_RESTART`, or cannot be read.
fn may_fail_calls(thread: Thread, address: u64) -> bool {
    let is_harmless = |handler: u64, flags: u64| {
        [libc::SIG_DFL, libc::SIG_IGN].contains(&(handler as usize)) || flags as i32 & libc::SA_RESTART != 0
    };
    !matches!(thread.read_words(address, 2).as_deref(), Ok([handler, flags]) if is_harmless(*handler, *flags))
}

//! Puts the program under the filter. Its listener goes from the program to the helper that has started it, and on to the wrapper.
//!
//! Both steps are alike. One side connects to the other's [`Handover`], reads the [`Observation`], and later sends the listener.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, IoSlice, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::sync::mpsc;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags,
};

use crate::filter::{Observation, install};
use crate::listener::Listener;

/// The program cannot run under the filter.
#[derive(Debug, thiserror::Error)]
#[error(
    "the program's system calls cannot be filtered ({0}), so its outgoing traffic could not wait for its files: use a runtime with seccomp \
     listeners and Linux 5.8 or later, or set singleton.files.gateOnly (--gate-only) if only the gate's responses must wait"
)]
pub struct FilterError(pub(crate) io::Error);

/// Filters the calling thread, which is about to execute the program. `name` is the [one that its parent has](crate::Tracer::filter).
///
/// # Errors
/// If the filter cannot be installed, or the parent has gone.
pub fn enter_filter(name: &str) -> Result<(), FilterError> {
    let enter = || {
        let (parent, observation) = connect(name)?;
        // The filter would hold this very message, so a thread without the filter sends it. The channel has its slot already, because
        // an allocation can make a reported call.
        let (sender, installed) = mpsc::sync_channel::<OwnedFd>(1);
        let send = move || send_listener(&parent, installed.recv().map_err(io::Error::other)?.as_fd());
        let thread = std::thread::Builder::new().spawn(send)?;
        sender.send(install(observation)?.listener).map_err(io::Error::other)?;
        thread.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into()))
    };
    enter().map_err(FilterError)
}

/// A socket on which listeners arrive.
#[derive(Debug)]
pub struct Handover {
    name: String,
    socket: UnixListener,
    observation: Observation,
}

impl Handover {
    /// Listens on a new abstract socket.
    ///
    /// # Errors
    /// If the process has no descriptor left.
    pub fn new(observation: Observation) -> io::Result<Self> {
        let name = format!("outrigger-filter-{:x}", RandomState::new().hash_one(()));
        let socket = UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
        Ok(Self { name, socket, observation })
    }

    /// For [`Tracer::new`](crate::Tracer::new).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Makes a thread return that waits for a connection, now or later.
    pub fn close(&self) {
        rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Read).unwrap_or_default();
    }

    /// What the other side is told.
    #[must_use]
    pub const fn observation(&self) -> Observation {
        self.observation
    }

    /// Takes one connection, with its process's ID. Any local process can connect to an abstract socket, so those of other users are
    /// turned away.
    pub(crate) fn accept(&self) -> io::Result<Option<(UnixStream, u32)>> {
        let (stream, _) = self.socket.accept()?;
        let peer = rustix::net::sockopt::socket_peercred(&stream)?;
        let is_accepted = peer.uid == rustix::process::geteuid();
        Ok(is_accepted.then(|| (stream, peer.pid.as_raw_pid().unsigned_abs())))
    }
}

impl AsFd for Handover {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

pub(crate) fn connect(name: &str) -> io::Result<(UnixStream, Observation)> {
    let mut stream = UnixStream::connect_addr(&SocketAddr::from_abstract_name(name)?)?;
    let mut bytes = [0; 4];
    stream.read_exact(&mut bytes)?;
    let [is_filtered, reports_names, may_trace, keeps_dumpable] = bytes.map(|byte| byte != 0);
    Ok((stream, Observation { is_filtered, reports_names, may_trace, keeps_dumpable }))
}

pub(crate) fn send_listener(stream: &UnixStream, listener: BorrowedFd<'_>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let descriptors = [listener];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    rustix::io::retry_on_intr(|| {
        rustix::net::sendmsg(stream, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)
    })?;
    Ok(())
}

/// Lets the other side go on. Returns `None` if it has ended without a listener.
pub(crate) fn receive_listener(
    mut stream: &UnixStream,
    observation: Observation,
) -> io::Result<Option<Listener>> {
    let Observation { is_filtered, reports_names, may_trace, keeps_dumpable } = observation;
    if stream.write_all(&[is_filtered, reports_names, may_trace, keeps_dumpable].map(u8::from)).is_err() {
        return Ok(None);
    }
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = rustix::io::retry_on_intr(|| {
        rustix::net::recvmsg(stream, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)
    });
    if matches!(received, Ok(rustix::net::RecvMsg { bytes: 0, .. }) | Err(rustix::io::Errno::CONNRESET)) {
        return Ok(None);
    }
    received?;
    let descriptor = match control.drain().next() {
        Some(RecvAncillaryMessage::ScmRights(mut descriptors)) => descriptors.next(),
        _ => None,
    };
    // The kernel drops a descriptor for which this process has no room.
    descriptor.map(|fd| Some(Listener::new(fd))).ok_or_else(|| io::Error::from_raw_os_error(libc::EMFILE))
}

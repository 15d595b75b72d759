//! Puts the program under the filter, and passes its listener to the wrapper.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::sync::mpsc;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags,
};

use crate::filter::{Installed, install};
use crate::listener::Listener;

/// The program cannot run under the filter.
#[derive(Debug, thiserror::Error)]
#[error(
    "the program's system calls cannot be filtered ({0}), so its outgoing traffic could not wait for its files: use a runtime with seccomp \
     listeners and Linux 5.8 or later, or set singleton.files.gateOnly (--gate-only) if only the gate's responses must wait"
)]
pub struct FilterError(io::Error);

/// Tries the filter on a thread of its own. Returns whether the program will run with `no_new_privs`.
///
/// # Errors
/// If there can be no filter here.
pub fn check_filter() -> Result<bool, FilterError> {
    Ok(try_filter().map_err(FilterError)?.has_no_new_privs)
}

pub(crate) fn try_filter() -> io::Result<Installed> {
    let thread = std::thread::Builder::new().spawn(install)?;
    thread.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into()))
}

/// Filters the calling thread, which is about to execute the program. `name` is that of the wrapper's [`Handover`].
///
/// # Errors
/// If the filter cannot be installed, or the wrapper has gone.
pub fn enter_filter(name: &str) -> Result<(), FilterError> {
    let enter = || {
        let wrapper = UnixStream::connect_addr(&SocketAddr::from_abstract_name(name)?)?;
        // The filter would hold this very message, so a thread without the filter sends it.
        let (sender, installed) = mpsc::channel::<OwnedFd>();
        let send = move || send_descriptor(&wrapper, &installed.recv().map_err(io::Error::other)?);
        let thread = std::thread::Builder::new().spawn(send)?;
        sender.send(install()?.listener).map_err(io::Error::other)?;
        thread.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into()))
    };
    enter().map_err(FilterError)
}

/// The socket on which the wrapper receives the listener.
#[derive(Debug)]
pub struct Handover {
    name: String,
    socket: UnixListener,
}

impl Handover {
    /// Listens on a new abstract socket.
    ///
    /// # Errors
    /// If the process has no descriptor left.
    pub fn new() -> io::Result<Self> {
        let name = format!("outrigger-filter-{:x}", RandomState::new().hash_one(()));
        Ok(Self { socket: UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name)?)?, name })
    }

    /// For [`enter_filter`].
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Ends the wait for a program that will not start any more.
    pub fn cancel(name: &str) {
        drop(SocketAddr::from_abstract_name(name).and_then(|address| UnixStream::connect_addr(&address)));
    }

    /// Waits for the listener. Any local process can connect to an abstract socket, so those of other users are turned away.
    pub fn accept(self) -> io::Result<Option<Listener>> {
        loop {
            let (stream, _) = self.socket.accept()?;
            if rustix::net::sockopt::socket_peercred(&stream)?.uid == rustix::process::geteuid() {
                return Ok(receive_descriptor(&stream)?.map(Listener::new));
            }
        }
    }
}

fn send_descriptor(stream: &UnixStream, descriptor: &OwnedFd) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let descriptors = [descriptor.as_fd()];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    rustix::net::sendmsg(stream, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
    Ok(())
}

fn receive_descriptor(stream: &UnixStream) -> io::Result<Option<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    rustix::net::recvmsg(stream, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let first = control.drain().next();
    Ok(if let Some(RecvAncillaryMessage::ScmRights(mut descriptors)) = first {
        descriptors.next()
    } else {
        None
    })
}

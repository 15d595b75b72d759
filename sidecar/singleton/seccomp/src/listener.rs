//! Receives the reported calls, and responds to them. Any thread may respond, in any order.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};

use libc::{seccomp_data, seccomp_notif, seccomp_notif_resp};

use crate::call::Call;

/// `SECCOMP_IOCTL_NOTIF_SET_FLAGS` and `SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP`, of Linux 6.6.
const SET_FLAGS: libc::Ioctl = 0x4008_2104;
const SYNC_WAKE_UP: u64 = 1;

/// A thread that waits at the beginning of a call.
#[derive(Clone, Copy, Debug)]
pub struct Notification {
    id: u64,
    /// The thread's ID.
    pub thread: u32,
    /// What it is about to do.
    pub call: Call,
}

/// What becomes of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// The kernel carries it out.
    Continue,
    /// It returns 0 without being carried out.
    Succeed,
    /// It fails with this error number.
    Fail(i32),
}

/// When it is dropped, all reported calls fail with `ENOSYS`.
#[derive(Debug)]
pub struct Listener(OwnedFd);

impl Listener {
    /// Takes the descriptor of [`install`](crate::install).
    #[must_use]
    pub fn new(fd: OwnedFd) -> Self {
        // The caller and the listener then take turns on one core. An older kernel refuses, which only costs time.
        // SAFETY: This request takes an integer.
        unsafe { libc::ioctl(fd.as_raw_fd(), SET_FLAGS, SYNC_WAKE_UP) };
        Self(fd)
    }

    /// Waits for the next call. Returns `None` once no process has the filter any more.
    ///
    /// # Errors
    /// If the descriptor is no listener.
    pub fn receive(&self) -> io::Result<Option<Notification>> {
        loop {
            match self.receive_once() {
                // A signal has interrupted this thread, or the caller.
                Err(error) if matches!(error.raw_os_error(), Some(libc::EINTR | libc::ENOENT)) => {}
                received => return received,
            }
        }
    }

    /// Lets a call go on. Returns false if its thread has died, or has been interrupted.
    pub fn respond(&self, notification: &Notification, response: Response) -> bool {
        let (error, flags) = match response {
            Response::Continue => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            Response::Succeed => (0, 0),
            Response::Fail(number) => (-number, 0),
        };
        let mut response = seccomp_notif_resp { id: notification.id, val: 0, error, flags };
        loop {
            // SAFETY: This request reads one `seccomp_notif_resp`.
            if unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) }
                == 0
            {
                return true;
            }
            if io::Error::last_os_error().kind() != io::ErrorKind::Interrupted {
                return false;
            }
        }
    }

    fn receive_once(&self) -> io::Result<Option<Notification>> {
        // Only `poll` tells on every kernel that the last process has ended.
        let mut ready = libc::pollfd { fd: self.0.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        // SAFETY: The array has one element.
        if unsafe { libc::poll(&raw mut ready, 1, -1) } < 0 {
            return Err(io::Error::last_os_error());
        }
        if ready.revents & libc::POLLHUP != 0 {
            return Ok(None);
        }
        let data = seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
        let mut received = seccomp_notif { id: 0, pid: 0, flags: 0, data };
        // SAFETY: This request writes one `seccomp_notif`, whose size is part of its number.
        if unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut received) } != 0
        {
            return Err(io::Error::last_os_error());
        }
        let call = Call::decode(received.data.nr.into(), received.data.args);
        Ok(Some(Notification { id: received.id, thread: received.pid, call }))
    }
}

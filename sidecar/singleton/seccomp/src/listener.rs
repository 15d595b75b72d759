//! Receives the reported calls, and responds to them. Any thread of any process that has the descriptor may respond, in any order.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};

use libc::{seccomp_data, seccomp_notif, seccomp_notif_resp};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// `SECCOMP_IOCTL_NOTIF_SET_FLAGS` and `SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP`, of Linux 6.6.
const SET_FLAGS: libc::Ioctl = 0x4008_2104;
const SYNC_WAKE_UP: u64 = 1;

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

/// When the last copy of its descriptor is closed, all reported calls fail with `ENOSYS`.
#[derive(Debug)]
pub(crate) struct Listener(OwnedFd);

impl Listener {
    pub(crate) fn new(fd: OwnedFd) -> Self {
        // The caller and the listener then take turns on one core. An older kernel refuses, which only costs time.
        // SAFETY: This request takes an integer.
        unsafe { libc::ioctl(fd.as_raw_fd(), SET_FLAGS, SYNC_WAKE_UP) };
        Self(fd)
    }

    /// Takes a call that `poll` has announced. Returns `None` if a signal has interrupted it, or this thread.
    pub(crate) fn receive(&self) -> io::Result<Option<seccomp_notif>> {
        let data = seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
        let mut received = seccomp_notif { id: 0, pid: 0, flags: 0, data };
        // SAFETY: This request writes one `seccomp_notif`, whose size is part of its number.
        if unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut received) } == 0
        {
            return Ok(Some(received));
        }
        let error = io::Error::last_os_error();
        if matches!(error.raw_os_error(), Some(libc::EINTR | libc::ENOENT)) { Ok(None) } else { Err(error) }
    }

    /// Lets a call go on. It is no error if its thread has died, or has been interrupted.
    pub(crate) fn respond(&self, id: u64, response: Response) -> io::Result<()> {
        let (error, flags) = match response {
            Response::Continue => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            Response::Succeed => (0, 0),
            Response::Fail(number) => (-number, 0),
        };
        let mut response = seccomp_notif_resp { id, val: 0, error, flags };
        // SAFETY: This request reads one `seccomp_notif_resp`.
        while unsafe { libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) }
            != 0
        {
            let error = io::Error::last_os_error();
            match error.raw_os_error() {
                Some(libc::EINTR) => {}
                Some(libc::ENOENT) => break,
                _ => return Err(error),
            }
        }
        Ok(())
    }

    /// Whether no thread waits in the filter now, neither to be received nor for its response.
    pub(crate) fn is_idle(&self) -> bool {
        poll(&mut [PollFd::new(self, PollFlags::IN | PollFlags::OUT)], Some(&Timespec::default())) == Ok(0)
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

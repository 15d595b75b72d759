//! SQLite's advisory locks (`os_unix.c`, and <https://sqlite.org/walformat.html#wal_locks>).
//!
//! The locks taken here belong to the open file, so they end when it is closed.

use std::fs::File;
use std::io;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;

/// A range of bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lock {
    start: i64,
    length: i64,
}

/// In the database: a writer that waits for the readers to finish holds this.
pub(crate) const PENDING: Lock = Lock { start: 0x4000_0000, length: 1 };
/// In the database: a writer holds this while it has a journal.
pub(crate) const RESERVED: Lock = Lock { start: 0x4000_0001, length: 1 };
/// In the database: readers share this, and a writer holds it alone while it writes the file.
pub(crate) const SHARED: Lock = Lock { start: 0x4000_0002, length: 510 };
/// In the index: a writer holds this until its commit is in the index.
pub(crate) const WRITE: Lock = Lock { start: 120, length: 1 };
/// In the index: a checkpoint needs this alone to write the database file.
pub(crate) const READ_FILE: Lock = Lock { start: 123, length: 1 };
/// In the index: all connections share this. Without one, the index may be left over from a crash.
pub(crate) const CONNECTED: Lock = Lock { start: 128, length: 1 };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    Nobody,
    Readers,
    Writer,
}

impl Lock {
    pub(crate) fn holder(self, file: &File) -> io::Result<Holder> {
        let mut query = self.request(libc::F_WRLCK);
        fcntl(file, FcntlArg::F_OFD_GETLK(&mut query))?;
        Ok(match i32::from(query.l_type) {
            libc::F_UNLCK => Holder::Nobody,
            libc::F_RDLCK => Holder::Readers,
            _ => Holder::Writer,
        })
    }

    /// Returns false if a writer has it.
    pub(crate) fn share(self, file: &File) -> io::Result<bool> {
        match fcntl(file, FcntlArg::F_OFD_SETLK(&self.request(libc::F_RDLCK))) {
            Ok(_) => Ok(true),
            Err(Errno::EAGAIN | Errno::EACCES) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn release(self, file: &File) -> io::Result<()> {
        Ok(fcntl(file, FcntlArg::F_OFD_SETLK(&self.request(libc::F_UNLCK))).map(drop)?)
    }

    fn request(self, kind: libc::c_int) -> libc::flock {
        let l_type = kind.try_into().unwrap_or_default();
        libc::flock { l_type, l_whence: 0, l_start: self.start, l_len: self.length, l_pid: 0 }
    }
}

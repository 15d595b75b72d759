//! The system calls that are reported, and what their arguments mean.
//!
//! Before Linux 7.4, a signal can fail a reported call with `EINTR`. So calls that programs do not retry, such as `open`, `close`,
//! `rename` and `fork`, are never reported.

use libc::c_long;

/// All but `mmap`, which is reported only for some of its arguments.
pub(crate) const REPORTED: [c_long; 18] = [
    libc::SYS_write,
    libc::SYS_pwrite64,
    libc::SYS_writev,
    libc::SYS_pwritev,
    libc::SYS_pwritev2,
    libc::SYS_sendto,
    libc::SYS_sendmsg,
    libc::SYS_sendmmsg,
    SYS_SENDFILE,
    libc::SYS_splice,
    libc::SYS_copy_file_range,
    libc::SYS_ftruncate,
    libc::SYS_fallocate,
    libc::SYS_fsync,
    libc::SYS_fdatasync,
    libc::SYS_sync,
    libc::SYS_syncfs,
    libc::SYS_msync,
];

/// `libc` lacks this number for arm64 with glibc.
const SYS_SENDFILE: c_long = if cfg!(target_arch = "aarch64") { 71 } else { 40 };

/// A reported call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// Writes to a descriptor of any kind.
    Write {
        /// The descriptor.
        fd: i32,
        /// Where, if it is a file.
        position: Position,
        /// At most how much.
        length: Length,
        /// Whether the kernel counts the call in `syscw` of `/proc/TID/io` when it ends.
        is_accounted: bool,
    },
    /// Sets a file's length.
    Truncate {
        /// The descriptor.
        fd: i32,
        /// The new length.
        length: u64,
    },
    /// Syncs a file or a directory.
    Sync {
        /// The descriptor.
        fd: i32,
    },
    /// Syncs a mapping or whole file systems.
    SyncAll,
    /// Maps a file shared and writable.
    Map {
        /// The descriptor.
        fd: i32,
    },
}

/// Where a write begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// At the descriptor's position, which it advances.
    Current,
    /// At this offset.
    At(u64),
    /// At the 64-bit offset with this address in the caller's memory.
    InMemory(u64),
}

/// How much is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// This many bytes.
    Bytes(u64),
    /// The sum of an array of `iovec` in the caller's memory.
    Vectors {
        /// Its address.
        address: u64,
        /// The number of its elements.
        count: u64,
    },
}

impl Call {
    pub(crate) fn decode(number: c_long, [a, b, c, d, e, _]: [u64; 6]) -> Self {
        let write = |fd: u64, position: Position, length: Length| {
            let is_accounted = !matches!(number, libc::SYS_splice | libc::SYS_fallocate);
            Self::Write { fd: fd as i32, position, length, is_accounted }
        };
        let vectors = Length::Vectors { address: b, count: c };
        match number {
            libc::SYS_pwrite64 => write(a, Position::At(d), Length::Bytes(c)),
            libc::SYS_pwritev2 if d == u64::MAX => write(a, Position::Current, vectors),
            libc::SYS_pwritev | libc::SYS_pwritev2 => write(a, Position::At(d), vectors),
            libc::SYS_writev => write(a, Position::Current, vectors),
            SYS_SENDFILE => write(a, Position::Current, Length::Bytes(d)),
            libc::SYS_splice | libc::SYS_copy_file_range => {
                write(c, if d == 0 { Position::Current } else { Position::InMemory(d) }, Length::Bytes(e))
            }
            libc::SYS_fallocate => write(a, Position::At(c), Length::Bytes(allocated_change(b as i32, d))),
            libc::SYS_ftruncate => Self::Truncate { fd: a as i32, length: b },
            libc::SYS_fsync | libc::SYS_fdatasync => Self::Sync { fd: a as i32 },
            libc::SYS_sync | libc::SYS_syncfs | libc::SYS_msync => Self::SyncAll,
            libc::SYS_mmap => Self::Map { fd: e as i32 },
            // The other sends work only on a socket, whose range does not matter.
            _ => write(a, Position::Current, Length::Bytes(c)),
        }
    }
}

/// How many bytes `fallocate` may change from its offset on. Some of its modes shift the rest of the file.
const fn allocated_change(mode: i32, length: u64) -> u64 {
    match mode & !libc::FALLOC_FL_KEEP_SIZE {
        0 => 0,
        libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE => length,
        _ => u64::MAX,
    }
}

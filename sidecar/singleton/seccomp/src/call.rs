//! The system calls that can be reported, and what their arguments mean. The [filter](crate::filter) is built from this one table.

use libc::c_long;

/// `file_setattr`, of Linux 6.17. Nobody has checked what later calls can change.
pub(crate) const LAST_KNOWN: c_long = 469;

/// `libc` lacks these numbers, at least for arm64.
const SYS_SENDFILE: c_long = if cfg!(target_arch = "aarch64") { 71 } else { 40 };
const SYS_RENAMEAT: c_long = if cfg!(target_arch = "aarch64") { 38 } else { 264 };
const SYS_FCHMODAT2: c_long = 452;
const SYS_SETXATTRAT: c_long = 463;
const SYS_REMOVEXATTRAT: c_long = 466;

/// What a reported call is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reported {
    /// The wrapper decides about it.
    Call(Call),
    /// It installs the signal handler that is described at this address.
    Handler(u64),
    /// It can make its process non-dumpable, after which no tracer can attach.
    Credentials,
    /// It attaches a debugger to this thread, or to the caller.
    Debugger(Option<u32>),
}

/// A call that the wrapper decides about.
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
    /// Maps a file shared.
    Map {
        /// The descriptor.
        fd: i32,
        /// If not, [`Self::Unprotect`] can still make it so.
        is_writable: bool,
    },
    /// Makes memory writable.
    Unprotect {
        /// Where it begins.
        address: u64,
        /// Its size.
        length: u64,
    },
    /// Makes a hard link from the first path at the second.
    Link([PathAt; 2]),
    /// Creates, removes or moves a name, or sets what a name's file has beside its contents.
    Name(PathAt, Option<PathAt>),
}

/// A path among a call's arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathAt {
    /// The descriptor that it is relative to, or `AT_FDCWD`.
    pub directory: i32,
    /// Where it is in the caller's memory. With 0, the descriptor itself is meant.
    pub address: u64,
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

impl Reported {
    /// Returns `None` for a call that is never reported.
    pub(crate) fn decode(number: c_long, arguments: [u64; 6]) -> Option<Self> {
        let [a, b, ..] = arguments;
        Some(match number {
            libc::SYS_rt_sigaction => Self::Handler(b),
            libc::SYS_setuid
            | libc::SYS_setgid
            | libc::SYS_setreuid
            | libc::SYS_setregid
            | libc::SYS_setresuid
            | libc::SYS_setresgid
            | libc::SYS_setfsuid
            | libc::SYS_setfsgid
            | libc::SYS_prctl => Self::Credentials,
            libc::SYS_ptrace => Self::Debugger((a != u64::from(libc::PTRACE_TRACEME)).then_some(b as u32)),
            _ => Self::Call(of_contents(number, arguments).or_else(|| of_names(number, arguments))?),
        })
    }
}

fn of_contents(number: c_long, [a, b, c, d, e, _]: [u64; 6]) -> Option<Call> {
    let write = |fd: u64, position: Position, length: Length| Call::Write {
        fd: fd as i32,
        position,
        length,
        is_accounted: number != libc::SYS_fallocate,
    };
    let vectors = Length::Vectors { address: b, count: c };
    Some(match number {
        // The sends work only on a socket, whose range does not matter.
        libc::SYS_write | libc::SYS_sendto | libc::SYS_sendmsg | libc::SYS_sendmmsg => {
            write(a, Position::Current, Length::Bytes(c))
        }
        libc::SYS_pwrite64 => write(a, Position::At(d), Length::Bytes(c)),
        libc::SYS_pwritev2 if d == u64::MAX => write(a, Position::Current, vectors),
        libc::SYS_pwritev | libc::SYS_pwritev2 => write(a, Position::At(d), vectors),
        libc::SYS_writev => write(a, Position::Current, vectors),
        SYS_SENDFILE => write(a, Position::Current, Length::Bytes(d)),
        libc::SYS_copy_file_range => {
            write(c, if d == 0 { Position::Current } else { Position::InMemory(d) }, Length::Bytes(e))
        }
        libc::SYS_fallocate => write(a, Position::At(c), Length::Bytes(allocated_change(b as i32, d))),
        libc::SYS_ftruncate => Call::Truncate { fd: a as i32, length: b },
        libc::SYS_fsync | libc::SYS_fdatasync => Call::Sync { fd: a as i32 },
        libc::SYS_sync | libc::SYS_syncfs | libc::SYS_msync => Call::SyncAll,
        libc::SYS_mmap => Call::Map { fd: e as i32, is_writable: c as i32 & libc::PROT_WRITE != 0 },
        libc::SYS_mprotect | libc::SYS_pkey_mprotect => Call::Unprotect { address: a, length: b },
        _ => return None,
    })
}

fn of_names(number: c_long, [a, b, c, d, ..]: [u64; 6]) -> Option<Call> {
    let at = |directory: u64, address: u64| PathAt { directory: directory as i32, address };
    let path = |address: u64| PathAt { directory: libc::AT_FDCWD, address };
    let one = |path: PathAt| Call::Name(path, None);
    Some(match number {
        libc::SYS_linkat => Call::Link([at(a, b), at(c, d)]),
        SYS_RENAMEAT | libc::SYS_renameat2 => Call::Name(at(a, b), Some(at(c, d))),
        libc::SYS_symlinkat => one(at(b, c)),
        libc::SYS_openat
        | libc::SYS_openat2
        | libc::SYS_unlinkat
        | libc::SYS_mkdirat
        | libc::SYS_mknodat
        | libc::SYS_fchmodat
        | SYS_FCHMODAT2
        | libc::SYS_fchownat
        | libc::SYS_utimensat
        | SYS_SETXATTRAT
        | SYS_REMOVEXATTRAT => one(at(a, b)),
        libc::SYS_fchmod | libc::SYS_fchown | libc::SYS_fsetxattr | libc::SYS_fremovexattr => one(at(a, 0)),
        libc::SYS_truncate
        | libc::SYS_setxattr
        | libc::SYS_lsetxattr
        | libc::SYS_removexattr
        | libc::SYS_lremovexattr => one(path(a)),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_link => Call::Link([path(a), path(b)]),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_rename => Call::Name(path(a), Some(path(b))),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_symlink => one(path(b)),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_futimesat => one(at(a, b)),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_open
        | libc::SYS_creat
        | libc::SYS_unlink
        | libc::SYS_mkdir
        | libc::SYS_rmdir
        | libc::SYS_mknod
        | libc::SYS_chmod
        | libc::SYS_chown
        | libc::SYS_lchown
        | libc::SYS_utime
        | libc::SYS_utimes => one(path(a)),
        _ => return None,
    })
}

/// How many bytes `fallocate` may change from its offset on. Some of its modes shift the rest of the file.
const fn allocated_change(mode: i32, length: u64) -> u64 {
    match mode & !libc::FALLOC_FL_KEEP_SIZE {
        0 => 0,
        libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE => length,
        _ => u64::MAX,
    }
}

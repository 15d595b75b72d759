//! What `/proc` tells about a thread of the program.
//!
//! Most of it is readable only with the thread's own user and group, or with `CAP_SYS_PTRACE`, which containers lack. A wrapper that runs
//! as root therefore takes those for the moment if the program has changed its user.

use std::cell::Cell;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, IoSliceMut, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::PathBuf;

use nix::sys::uio::{RemoteIoVec, process_vm_readv};
use nix::unistd::{Gid, Pid, Uid, getegid, geteuid, setfsgid, setfsuid};
use outrigger_files::Inode;

/// `UIO_MAXIOV`.
const MAX_VECTORS: u64 = 1024;

thread_local! {
    /// The user and group that have last helped. Most programs have only one.
    static LAST_OWNER: Cell<Option<(Uid, Gid)>> = const { Cell::new(None) };
}

/// A thread, by its ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Thread(pub(crate) u32);

/// How many writes a thread has finished, and how many bytes they have written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Account {
    pub(crate) calls: u64,
    pub(crate) bytes: u64,
}

impl Thread {
    fn descriptor(self, fd: i32) -> PathBuf {
        format!("/proc/{}/fd/{fd}", self.0).into()
    }

    pub(crate) fn metadata(self, fd: i32) -> io::Result<Metadata> {
        let path = self.descriptor(fd);
        self.as_owner(|| fs::metadata(&path))
    }

    /// A handle that only names the descriptor's file.
    pub(crate) fn open(self, fd: i32) -> io::Result<File> {
        self.as_owner(|| {
            OpenOptions::new().read(true).custom_flags(nix::libc::O_PATH).open(self.descriptor(fd))
        })
    }

    pub(crate) fn path(self, fd: i32) -> io::Result<PathBuf> {
        self.as_owner(|| fs::read_link(self.descriptor(fd)))
    }

    /// A descriptor's position, and whether it appends.
    pub(crate) fn position(self, fd: i32) -> Option<(u64, bool)> {
        let mut text = [0; 64];
        let path = format!("/proc/{}/fdinfo/{fd}", self.0);
        let length = self.as_owner(|| File::open(&path)?.read(&mut text)).ok()?;
        let text = str::from_utf8(text.get(..length)?).ok()?;
        let flags = i32::from_str_radix(field(text, "flags:")?, 8).ok()?;
        Some((field(text, "pos:")?.parse().ok()?, flags & nix::libc::O_APPEND != 0))
    }

    /// The file for [`Self::account`]. It keeps referring to this thread when its ID is used again.
    pub(crate) fn open_account(self) -> Option<File> {
        self.as_owner(|| File::open(format!("/proc/{0}/task/{0}/io", self.0))).ok()
    }

    pub(crate) fn account(self, file: &File) -> Option<Account> {
        let mut text = [0; 256];
        let length = self.as_owner(|| file.read_at(&mut text, 0)).ok()?;
        let text = str::from_utf8(text.get(..length)?).ok()?;
        Some(Account {
            calls: field(text, "syscw:")?.parse().ok()?,
            bytes: field(text, "wchar:")?.parse().ok()?,
        })
    }

    /// The letter of its state, or `X` if it is gone.
    pub(crate) fn state(self) -> u8 {
        let stat = fs::read(format!("/proc/{0}/task/{0}/stat", self.0)).unwrap_or_default();
        let after_name = stat.iter().rposition(|byte| *byte == b')');
        after_name.and_then(|end| stat.get(end + 2).copied()).unwrap_or(b'X')
    }

    /// The sum of the lengths in an array of `iovec`.
    pub(crate) fn total_length(self, address: u64, count: u64) -> Option<u64> {
        let words = self.read_words(address, count.min(MAX_VECTORS) as usize * 2)?;
        Some(words.into_iter().skip(1).step_by(2).fold(0, u64::saturating_add))
    }

    /// Reads its memory. Some kernels are set up to deny that.
    pub(crate) fn read_words(self, address: u64, count: usize) -> Option<Vec<u64>> {
        let mut bytes = vec![0; count * size_of::<u64>()];
        let remote = [RemoteIoVec { base: address as usize, len: bytes.len() }];
        let pid = Pid::from_raw(self.0.cast_signed());
        let read = process_vm_readv(pid, &mut [IoSliceMut::new(&mut bytes)], &remote);
        if read != Ok(bytes.len()) {
            // Unlike that call, this file goes by the user that `as_owner` changes.
            let path = format!("/proc/{}/mem", self.0);
            self.as_owner(|| File::open(&path)).ok()?.read_exact_at(&mut bytes, address).ok()?;
        }
        Some(bytes.as_chunks().0.iter().copied().map(u64::from_ne_bytes).collect())
    }

    /// Repeats an access that is denied with the thread's user and group.
    pub(crate) fn as_owner<T>(self, mut access: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let is_denied = |result: &io::Result<T>| {
            result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
        };
        let mut result = access();
        let mut with = |(user, group): (Uid, Gid)| {
            setfsgid(group);
            setfsuid(user);
            let result = access();
            setfsuid(geteuid());
            setfsgid(getegid());
            result
        };
        if is_denied(&result)
            && let Some(owner) = LAST_OWNER.get()
        {
            result = with(owner);
        }
        if is_denied(&result) && geteuid().is_root() {
            let process = fs::metadata(format!("/proc/{}", self.0))?;
            let owner = (Uid::from_raw(process.uid()), Gid::from_raw(process.gid()));
            LAST_OWNER.set(Some(owner));
            result = with(owner);
        }
        result
    }
}

/// The device and the inode number of a file.
pub fn inode_of(metadata: &Metadata) -> Inode {
    Inode { device: metadata.dev(), number: metadata.ino() }
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim)
}

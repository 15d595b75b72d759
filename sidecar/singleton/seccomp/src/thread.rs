//! What `/proc` tells about a thread of the program. No failure becomes an answer here: the caller gets the error.
//!
//! Most of it is readable only with the thread's own user and group, or with `CAP_SYS_PTRACE`, which containers lack. A wrapper that runs
//! as root therefore takes those for the moment if the program has changed its user.

use std::cell::Cell;
use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, IoSliceMut, Read as _};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::str::FromStr;

use nix::errno::Errno;
use nix::sys::uio::{RemoteIoVec, process_vm_readv};
use nix::unistd::{Gid, Pid, Uid, geteuid, setfsgid, setfsuid};

use crate::call::PathAt;
use crate::mutant::observation;

/// `UIO_MAXIOV`.
const MAX_VECTORS: u64 = 1024;
/// A read within such a block never crosses the end of a mapping.
const TEXT_BLOCK_BYTES: u64 = 256;

thread_local! {
    /// The user and group that have last helped. Most programs have only one.
    static LAST_OWNER: Cell<Option<[u32; 2]>> = const { Cell::new(None) };
}

/// A thread, by its ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Thread(pub u32);

/// How many writes a thread has finished, and how many bytes they have written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// The writes.
    pub calls: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// A thread that is off the CPU. If two readings are equal, it has not run between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rest {
    /// How often it has left the CPU.
    switches: u64,
}

impl Thread {
    /// The file that a descriptor refers to.
    pub fn metadata(self, fd: i32) -> io::Result<Metadata> {
        let path = self.descriptor(fd);
        self.as_owner(|| fs::metadata(&path))
    }

    /// A handle that only names the descriptor's file.
    pub fn open(self, fd: i32) -> io::Result<File> {
        self.as_owner(|| OpenOptions::new().read(true).custom_flags(libc::O_PATH).open(self.descriptor(fd)))
    }

    /// The path of a descriptor's file, or of the working directory for `AT_FDCWD`.
    pub fn path(self, fd: i32) -> io::Result<PathBuf> {
        let link =
            if fd == libc::AT_FDCWD { format!("/proc/{}/cwd", self.0).into() } else { self.descriptor(fd) };
        self.as_owner(|| fs::read_link(&link))
    }

    /// A path among a call's arguments, made absolute. Its symbolic links are not resolved.
    pub fn path_at(self, PathAt { directory, mut address }: PathAt) -> io::Result<PathBuf> {
        let mut text = Vec::new();
        while address != 0 && !text.contains(&0) {
            if text.len() > libc::PATH_MAX as usize {
                return Err(io::ErrorKind::InvalidFilename.into());
            }
            let length = TEXT_BLOCK_BYTES - address % TEXT_BLOCK_BYTES;
            text.extend(self.read(address, length as usize)?);
            address = address.wrapping_add(length);
        }
        text.truncate(text.iter().position(|byte| *byte == 0).unwrap_or(0));
        let path = PathBuf::from(OsString::from_vec(text));
        // The thread may have another root than this process, after a `chroot`.
        let (start, rest) = match path.strip_prefix("/") {
            Ok(rest) => (self.as_owner(|| fs::read_link(format!("/proc/{}/root", self.0)))?, rest),
            Err(_) => (self.path(directory)?, path.as_path()),
        };
        Ok(start.components().chain(rest.components()).collect())
    }

    /// A descriptor's position, and the flags with which it was opened.
    pub fn position(self, fd: i32) -> io::Result<(u64, i32)> {
        let mut text = [0; 64];
        let path = format!("/proc/{}/fdinfo/{fd}", self.0);
        let length = self.as_owner(|| File::open(&path)?.read(&mut text))?;
        let text = text.get(..length).unwrap_or_default();
        let flags = i32::from_str_radix(&field::<String>(text, "flags:")?, 8).map_err(io::Error::other)?;
        Ok((field(text, "pos:")?, flags))
    }

    /// The file for [`Self::account`]. It keeps referring to this thread when its ID is used again.
    pub fn open_account(self) -> io::Result<File> {
        self.as_owner(|| File::open(format!("/proc/{0}/task/{0}/io", self.0)))
    }

    /// Its finished writes.
    pub fn account(self, file: &File) -> io::Result<Account> {
        let mut text = [0; 256];
        let length = self.as_owner(|| file.read_at(&mut text, 0))?;
        let text = text.get(..length).unwrap_or_default();
        Ok(Account { calls: field(text, "syscw:")?, bytes: field(text, "wchar:")? })
    }

    /// The letter of its state, which is `X` if it is gone.
    pub fn state(self) -> io::Result<u8> {
        let stat = match self.as_owner(|| fs::read(format!("/proc/{0}/task/{0}/stat", self.0))) {
            Err(_) if self.is_gone() => return Ok(b'X'),
            stat => stat?,
        };
        let after_name = stat.iter().rposition(|byte| *byte == b')');
        after_name.and_then(|end| stat.get(end + 2).copied()).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Returns `None` while it runs, or waits for a CPU.
    pub fn rest(self) -> io::Result<Option<Rest>> {
        let status = self.status()?;
        let switches = field::<u64>(&status, "voluntary_ctxt_switches:")?
            + field::<u64>(&status, "nonvoluntary_ctxt_switches:")?;
        Ok((field::<char>(&status, "State:")? != 'R').then_some(Rest { switches }))
    }

    /// The signals for which it has a handler, as a mask.
    pub(crate) fn caught_signals(self) -> io::Result<u64> {
        u64::from_str_radix(&field::<String>(&self.status()?, "SigCgt:")?, 16).map_err(io::Error::other)
    }

    /// Whether any process traces it.
    pub fn is_traced(self) -> io::Result<bool> {
        Ok(field::<u32>(&self.status()?, "TracerPid:")? != 0)
    }

    /// Whether no thread has this ID. `/proc` cannot tell that, because with `hidepid` it leaves out what may not be examined.
    #[must_use]
    pub fn is_gone(self) -> bool {
        let id = rustix::process::Pid::from_raw(self.0.cast_signed());
        id.is_some_and(|id| rustix::process::test_kill_process(id) == Err(rustix::io::Errno::SRCH))
    }

    /// Whether its descriptors and mappings can be read.
    #[must_use]
    pub fn is_examinable(self) -> bool {
        self.executable().is_ok()
    }

    /// Whether it is proved that they cannot, as for a non-dumpable process. It cannot be seized either then.
    #[must_use]
    pub fn is_denied(self) -> bool {
        self.executable().is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    }

    /// All threads of its process. There are none if it is gone.
    pub fn siblings(self) -> io::Result<Vec<Self>> {
        let thread = |entry: io::Result<fs::DirEntry>| {
            entry?.file_name().to_string_lossy().parse().map(Self).map_err(io::Error::other)
        };
        match self.as_owner(|| fs::read_dir(format!("/proc/{}/task", self.0))?.map(thread).collect()) {
            Err(_) if self.is_gone() => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// The sum of the lengths in an array of `iovec`.
    pub fn total_length(self, address: u64, count: u64) -> io::Result<u64> {
        let words = self.read_words(address, count.min(MAX_VECTORS) as usize * 2)?;
        Ok(words.into_iter().skip(1).step_by(2).fold(0, u64::saturating_add))
    }

    /// Reads its memory. A node that forbids tracing denies that too.
    pub fn read_words(self, address: u64, count: usize) -> io::Result<Vec<u64>> {
        let bytes = self.read(address, count * size_of::<u64>())?;
        Ok(bytes.as_chunks().0.iter().copied().map(u64::from_ne_bytes).collect())
    }

    /// Repeats an access that is denied with the thread's user and group.
    pub fn as_owner<T>(self, mut access: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        observation()?;
        let is_denied = |result: &io::Result<T>| {
            result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
        };
        let mut result = access();
        if is_denied(&result)
            && let Some(owner) = LAST_OWNER.get()
        {
            result = as_user(owner, &mut access);
        }
        if is_denied(&result) && geteuid().is_root() {
            let owner = self.owner()?;
            if LAST_OWNER.replace(Some(owner)) != Some(owner) {
                result = as_user(owner, access);
            }
        }
        result
    }

    /// Its effective user and group.
    pub(crate) fn owner(self) -> io::Result<[u32; 2]> {
        fs::metadata(format!("/proc/{}", self.0)).map(|process| [process.uid(), process.gid()])
    }

    fn read(self, address: u64, length: usize) -> io::Result<Vec<u8>> {
        observation()?;
        let mut bytes = vec![0; length];
        let remote = [RemoteIoVec { base: address as usize, len: length }];
        match process_vm_readv(
            Pid::from_raw(self.0.cast_signed()),
            &mut [IoSliceMut::new(&mut bytes)],
            &remote,
        ) {
            Ok(read) if read == length => {}
            Ok(_) | Err(Errno::EFAULT) => return Err(Errno::EFAULT.into()),
            // Unlike that call, this file goes by the user that `as_owner` changes.
            Err(_) => {
                let path = format!("/proc/{}/mem", self.0);
                self.as_owner(|| File::open(&path))?.read_exact_at(&mut bytes, address)?;
            }
        }
        Ok(bytes)
    }

    fn executable(self) -> io::Result<PathBuf> {
        self.as_owner(|| fs::read_link(format!("/proc/{}/exe", self.0)))
    }

    fn status(self) -> io::Result<Vec<u8>> {
        self.as_owner(|| fs::read(format!("/proc/{0}/task/{0}/status", self.0)))
    }

    fn descriptor(self, fd: i32) -> PathBuf {
        format!("/proc/{}/fd/{fd}", self.0).into()
    }
}

/// Accesses files as another user and group, on this thread only. Without `CAP_SETUID`, the access is made as usual.
pub fn as_user<T>([user, group]: [u32; 2], access: impl FnOnce() -> T) -> T {
    let (own_group, own_user) = (setfsgid(Gid::from_raw(group)), setfsuid(Uid::from_raw(user)));
    let result = access();
    setfsuid(own_user);
    setfsgid(own_group);
    result
}

/// The first word after a line's name. A process's own name, which is in some of these files, need not be UTF-8.
fn field<T: FromStr>(text: &[u8], name: &str) -> io::Result<T> {
    let value = text.split(|byte| *byte == b'\n').find_map(|line| line.strip_prefix(name.as_bytes()));
    let word = value.and_then(|value| str::from_utf8(value).ok()?.split_whitespace().next()?.parse().ok());
    word.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

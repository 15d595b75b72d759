//! Asks the kernel whether any process has a file open for writing, through a lease that is given up at once (fcntl(2), "Leases").

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;

use crate::mutant::observation;
use crate::thread::as_user;

/// ext4, XFS, Btrfs, F2FS, tmpfs and ZFS. On these, a mapping keeps its file open. On overlayfs it keeps only the file below.
const FILE_SYSTEMS: [i64; 6] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x0102_1994, 0x2fc1_2fc1];
const F_SETSIG: i32 = 10;

/// Whether a descriptor or a mapping of any process can write to this file, which is open for reading.
///
/// If the answer is no, inotify has already queued the event of each writer's close. For a microsecond, an `open` for writing has to
/// wait, or fails if it has `O_NONBLOCK`.
///
/// # Errors
/// If the file system cannot tell, or this process cannot act as the file's owner.
pub fn has_writer(file: &File) -> io::Result<bool> {
    observation()?;
    if !FILE_SYSTEMS.contains(&rustix::fs::fstatfs(file)?.f_type) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let control = |command: i32, argument: i32| {
        // SAFETY: These commands take an integer.
        let result = unsafe { libc::fcntl(file.as_raw_fd(), command, argument) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    };
    // Such an `open` signals the lease's holder. The usual SIGIO would end this process, and SIGURG is ignored.
    control(F_SETSIG, libc::SIGURG)?;
    let lease =
        || control(libc::F_SETLEASE, libc::F_RDLCK).and_then(|()| control(libc::F_SETLEASE, libc::F_UNLCK));
    let leased = match lease() {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let owner = file.metadata()?;
            as_user([owner.uid(), owner.gid()], lease)
        }
        leased => leased,
    };
    match leased {
        Ok(()) => Ok(false),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
        Err(error) => Err(error),
    }
}

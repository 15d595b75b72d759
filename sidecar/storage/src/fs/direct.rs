//! Opens a file again for direct I/O, on file systems where that is safe beside buffered reads.

use std::fs;
use std::os::fd::AsRawFd;

use rustix::fs::{AtFlags, FsWord, Mode, OFlags, StatxFlags};

/// `f_type` of ext4 and of XFS (statfs(2)). Both drop the cached pages of a range that is written directly.
const COHERENT_FILE_SYSTEMS: [FsWord; 2] = [0xef53, 0x5846_5342];

/// A write-only `O_DIRECT` handle; `None` unless the kernel confirms that `alignment` is enough, which needs Linux 6.1.
pub(super) fn reopen(file: &fs::File, alignment: u64) -> Option<fs::File> {
    if !COHERENT_FILE_SYSTEMS.contains(&rustix::fs::fstatfs(file).ok()?.f_type) {
        return None;
    }
    let status = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
    // An alignment of 0 means that the file has no direct I/O.
    let is_enough = |needed: u32| needed > 0 && alignment.is_multiple_of(u64::from(needed));
    let is_reported = status.stx_mask & StatxFlags::DIOALIGN.bits() != 0;
    if !is_reported || !is_enough(status.stx_dio_mem_align) || !is_enough(status.stx_dio_offset_align) {
        return None;
    }
    // Not by name: the file may have been renamed. A duplicated descriptor would share the flag with the readers.
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    let flags = OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::empty()).ok().map(fs::File::from)
}

//! Reads that bypass the page cache.
//!
//! The kernel writes back the dirty pages of a range before it reads the range with `O_DIRECT`, so earlier writes are visible.

use std::fs;
use std::io;
use std::num::NonZeroU64;
use std::os::fd::AsRawFd as _;

use rustix::fs::{Advice, Mode, OFlags};
use rustix::io::Errno;

/// `O_DIRECT` needs the address, the offset and the length to be multiples of the disk's logical block size.
const ALIGN_BYTES: usize = 4096;
/// The kernel evicts only whole folios, which can be as large as a huge page.
const FOLIO_BYTES: u64 = 2 << 20;

/// Reads with `O_DIRECT`. Returns `None` if that is not supported.
pub(super) fn read_at(file: &fs::File, buffer: &mut [u8], offset: u64) -> Option<io::Result<usize>> {
    // The flag belongs to the open file description, which other threads use for unaligned reads and writes.
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    let direct =
        rustix::fs::open(path, OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty()).ok()?;
    let skip = (offset % ALIGN_BYTES as u64) as usize;
    let len = (skip + buffer.len()).next_multiple_of(ALIGN_BYTES);
    let mut memory = vec![0_u8; len + ALIGN_BYTES];
    let padding = memory.as_ptr().align_offset(ALIGN_BYTES);
    let aligned = memory.get_mut(padding..)?.get_mut(..len)?;
    let mut done = 0;
    // Only the end of the file makes a read end within a block.
    while done < len && done.is_multiple_of(ALIGN_BYTES) {
        match rustix::io::pread(&direct, aligned.get_mut(done..)?, offset - skip as u64 + done as u64) {
            Ok(0) => break,
            Ok(count) => done += count,
            Err(Errno::INTR) => {}
            Err(Errno::INVAL | Errno::OPNOTSUPP) => return None,
            Err(error) => return Some(Err(error.into())),
        }
    }
    let count = done.saturating_sub(skip).min(buffer.len());
    buffer.get_mut(..count)?.copy_from_slice(aligned.get(skip..skip + count)?);
    Some(Ok(count))
}

/// Asks the kernel to drop the clean pages of a range. A file system may ignore this.
pub(super) fn evict(file: &fs::File, offset: u64, len: usize) {
    let (start, end) =
        (offset - offset % FOLIO_BYTES, (offset + len as u64 + 1).next_multiple_of(FOLIO_BYTES));
    rustix::fs::fadvise(file, start, NonZeroU64::new(end - start), Advice::DontNeed).unwrap_or_default();
}

#[cfg(test)]
mod tests {
    use crate::fs::{FileSystem as _, RealFs};

    /// What this thread has read from block devices.
    fn disk_read_bytes() -> u64 {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok()).unwrap_or(0)
    }

    #[test]
    fn an_uncached_read_returns_the_same_bytes_and_reads_the_disk_like_a_cold_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealFs.create(&dir.path().join("file")).unwrap();
        let bytes: Vec<u8> = (0..20_001_u32).map(|at| (at % 251) as u8).collect();
        file.write_at(&bytes, 0).unwrap();
        for (offset, len) in
            [(0, 0), (0, 4096), (1, 1), (4095, 4098), (19_000, 9000), (20_001, 5), (40_000, 5)]
        {
            let mut read = vec![0; len];
            let count = file.read_uncached_at(&mut read, offset as u64).unwrap();
            assert_eq!(read[..count], bytes[offset.min(bytes.len())..(offset + len).min(bytes.len())]);
        }
        file.settle().unwrap();
        let (mut read, start) = (bytes.clone(), disk_read_bytes());
        file.read_at(&mut read, 0).unwrap();
        let cached = disk_read_bytes();
        file.read_uncached_at(&mut read, 0).unwrap();
        // On tmpfs, neither reads a disk.
        assert_eq!(disk_read_bytes() > cached, cached > start);
    }
}

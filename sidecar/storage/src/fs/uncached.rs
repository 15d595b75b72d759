//! Lets the scrub use the readers of recovery, with every read going to the disk.

use std::io;
use std::sync::Arc;

use super::File;

/// A read-only view of a file whose [`File::read_at`] bypasses the page cache.
#[derive(Debug)]
pub(crate) struct Uncached(pub(crate) Arc<dyn File>);

fn read_only() -> io::Result<()> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl File for Uncached {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_uncached_at(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn write_at(&self, _bytes: &[u8], _offset: u64) -> io::Result<()> {
        read_only()
    }

    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }

    fn sync_all(&self) -> io::Result<()> {
        read_only()
    }

    fn allocate(&self, _len: u64) -> io::Result<()> {
        read_only()
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        read_only()
    }

    fn settle(&self) -> io::Result<()> {
        read_only()
    }
}

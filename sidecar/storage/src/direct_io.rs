//! Writes to segments that bypass the page cache.
//!
//! A frame is synced at once and rarely read again, so the page cache only adds a copy and the work of writeback. Direct I/O
//! needs offsets, lengths and memory that are aligned to blocks; frames already have the first two. A direct write still needs
//! its sync, which flushes the disk's own cache.

use std::sync::Arc;

use crate::fs::File;
use crate::segment::BLOCK_BYTES;

const ALIGNMENT: usize = BLOCK_BYTES as usize;

/// The handle for writing the blocks of a [`BlockBuffer`] to this file: a direct one if the file system has it.
pub(crate) fn for_blocks(file: &Arc<dyn File>) -> Arc<dyn File> {
    file.direct(BLOCK_BYTES).unwrap_or_else(|| Arc::clone(file))
}

/// A growing buffer whose contents are aligned to a block in memory.
#[derive(Debug, Default)]
pub(crate) struct BlockBuffer {
    /// Padding, then the contents.
    bytes: Vec<u8>,
    padding: usize,
}

impl BlockBuffer {
    /// A buffer of `len` zeros.
    pub(crate) fn zeros(len: usize) -> Self {
        let mut bytes = vec![0; len + ALIGNMENT];
        let padding = padding_of(&bytes);
        bytes.truncate(padding + len);
        Self { bytes, padding }
    }

    /// Drops the contents, and the capacity beyond `kept_bytes`.
    pub(crate) fn clear(&mut self, kept_bytes: usize) {
        self.bytes.clear();
        self.bytes.shrink_to(kept_bytes);
        self.padding = padding_of(&self.bytes);
        self.bytes.resize(self.padding, 0);
    }

    /// The vector to append to; it begins with the padding.
    pub(crate) const fn vector(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// The contents, which are moved first if the vector was reallocated.
    pub(crate) fn aligned(&mut self) -> &[u8] {
        if padding_of(&self.bytes) != self.padding {
            self.bytes.reserve(ALIGNMENT);
            let (padding, end) = (padding_of(&self.bytes), self.bytes.len());
            let new_end = end - self.padding + padding;
            self.bytes.resize(end.max(new_end), 0);
            self.bytes.copy_within(self.padding..end, padding);
            self.bytes.truncate(new_end);
            self.padding = padding;
        }
        self.bytes.get(self.padding..).unwrap_or_default()
    }
}

/// The distance from the start of `bytes` to the next aligned address.
fn padding_of(bytes: &[u8]) -> usize {
    bytes.as_ptr().addr().wrapping_neg() % ALIGNMENT
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{FileSystem, RealFs};

    #[test]
    fn the_contents_stay_aligned_and_unchanged_while_the_buffer_grows_and_shrinks() {
        let mut buffer = BlockBuffer::default();
        for len in [1, 4096, 100, 70_000, 3 << 20, 8192, 2 << 20] {
            let contents: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
            buffer.clear(10_000);
            contents.chunks(1000).for_each(|chunk| buffer.vector().extend_from_slice(chunk));
            let aligned = buffer.aligned();
            assert_eq!(aligned.as_ptr().addr() % ALIGNMENT, 0, "{len}");
            assert!(aligned == contents, "{len}");
        }
    }

    #[test]
    fn a_reader_that_has_cached_the_old_blocks_sees_the_new_ones() {
        // Beside the executable, because /tmp may be a file system without direct I/O.
        let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        let file = RealFs.create(&dir.path().join("spare")).unwrap();
        std::fs::rename(dir.path().join("spare"), dir.path().join("segment")).unwrap();
        let blocks = for_blocks(&file);
        blocks.write_at(BlockBuffer::zeros(4 * ALIGNMENT).aligned(), 0).unwrap();
        let mut read = vec![1; 5 * ALIGNMENT];
        assert_eq!(file.read_at(&mut read, 0).unwrap(), 4 * ALIGNMENT);

        let mut buffer = BlockBuffer::default();
        buffer.vector().extend_from_slice(&[7; ALIGNMENT]);
        blocks.write_at(buffer.aligned(), BLOCK_BYTES).unwrap();
        file.sync_data().unwrap();
        file.read_at(&mut read, 0).unwrap();
        assert!(read == [0, 7, 0, 0, 1].map(|byte| [byte; ALIGNMENT]).concat());
    }
}

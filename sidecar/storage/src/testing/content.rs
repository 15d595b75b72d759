//! The current and the durable bytes of a file.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

/// The number of bytes that a power cut keeps or loses as a whole.
pub const SECTOR: usize = 512;
/// The block that a disk with emulated sectors writes as a whole.
const BLOCK_BYTES: usize = 4_096;

/// What a power cut does to an unsynced sector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The sector has its new bytes.
    Written,
    /// The sector has its old bytes.
    Lost,
    /// The sector's whole block is zeroed, durable sectors included.
    BlockEmptied,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    pub(super) now: Vec<u8>,
    pub(super) durable: Vec<u8>,
    /// The ranges written since the last sync, so that a sync need not copy the whole file.
    pub(super) dirty: Vec<Range<usize>>,
    pub(super) unreadable: Vec<Range<usize>>,
    pub(super) is_damaged: bool,
}

impl Content {
    pub(super) fn read(&self, buffer: &mut [u8], offset: usize) -> io::Result<usize> {
        let rest = self.now.get(offset..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        if self.unreadable.iter().any(|bad| bad.start.max(offset) < bad.end.min(offset + count)) {
            return Err(eio());
        }
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: usize) {
        let end = offset + bytes.len();
        self.resize(self.now.len().max(end));
        self.now[offset..end].copy_from_slice(bytes);
        self.dirty.push(offset..end);
    }

    /// Truncation becomes durable with the next sync; a power cut before that brings the old end back.
    pub(super) fn resize(&mut self, len: usize) {
        let before = self.now.len();
        self.now.resize(len, 0);
        if before != len {
            self.dirty.push(before.min(len)..before.max(len));
        }
    }

    pub(super) fn sync(&mut self) {
        let len = self.now.len();
        self.durable.resize(len, 0);
        for range in self.dirty.drain(..) {
            let range = range.start.min(len)..range.end.min(len);
            self.durable[range.clone()].copy_from_slice(&self.now[range]);
        }
    }

    pub(super) fn cut_power(&mut self, fate: &mut impl FnMut() -> Fate) {
        let sectors: BTreeSet<usize> =
            self.dirty.drain(..).flat_map(|range| range.start / SECTOR..range.end.div_ceil(SECTOR)).collect();
        let mut emptied = Vec::new();
        for start in sectors.into_iter().map(|sector| sector * SECTOR) {
            let end = (start + SECTOR).min(self.now.len());
            if start >= end || self.durable.get(start..end) == self.now.get(start..end) {
                continue;
            }
            match fate() {
                Fate::Written => {
                    self.durable.resize(self.durable.len().max(end), 0);
                    self.durable[start..end].copy_from_slice(&self.now[start..end]);
                }
                Fate::Lost => {}
                Fate::BlockEmptied => emptied.push(start / BLOCK_BYTES),
            }
        }
        for block in emptied {
            self.durable.chunks_mut(BLOCK_BYTES).nth(block).unwrap_or_default().fill(0);
        }
        self.now.clone_from(&self.durable);
    }
}

pub(super) fn eio() -> io::Error {
    io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error())
}

//! Hands out a file that the volume has no room for, by writing it twice.
//!
//! A file's length and its first pages are known only at its end. The first pass keeps nothing but these, and the second sends the bytes.

use std::io::{self, Seek, SeekFrom, Write};

use outrigger_bolt::PAGE_BYTES;

/// The two meta pages. Everything after them is written in order.
const HEAD_BYTES: usize = 2 * PAGE_BYTES;

/// What a pass has found.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Outline {
    pub(super) len: u64,
    pub(super) head: Vec<u8>,
}

/// A file that keeps its head, and passes the rest on.
pub(super) struct Pass<W> {
    pub(super) outline: Outline,
    position: u64,
    rest: W,
}

impl<W> Pass<W> {
    pub(super) fn new(rest: W) -> Self {
        Self { outline: Outline::default(), position: 0, rest }
    }
}

impl<W: Write> Write for Pass<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Outline { len, head } = &mut self.outline;
        let written = if self.position < HEAD_BYTES as u64 {
            let start = self.position as usize;
            head.resize(head.len().max(start + bytes.len()).min(HEAD_BYTES), 0);
            head.get_mut(start..).unwrap_or_default().write(bytes)?
        } else if self.position == (*len).max(HEAD_BYTES as u64) {
            self.rest.write(bytes)?
        } else {
            return Err(io::ErrorKind::NotSeekable.into());
        };
        self.position += written as u64;
        *len = self.position.max(*len);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.rest.flush()
    }
}

impl<W> Seek for Pass<W> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Start(position) = to else { return Err(io::ErrorKind::NotSeekable.into()) };
        self.position = position;
        Ok(position)
    }
}

//! Gets at the bytes of a PAX header. The tar library only offers its lines, but the value of an extended attribute can have a newline.

use std::cell::{Cell, RefCell};
use std::io::{self, Read};

use tar::Header;

const BLOCK_BYTES: usize = 512;

/// Sees what the library reads.
#[derive(Debug, Default)]
pub(crate) struct Tap {
    position: Cell<u64>,
    kept: RefCell<Option<Vec<u8>>>,
}

struct Tapped<'a, R> {
    tap: &'a Tap,
    input: R,
}

impl Tap {
    /// The reader for the library.
    pub(crate) fn reader<'a>(&'a self, input: impl Read + 'a) -> impl Read + 'a {
        Tapped { tap: self, input }
    }

    /// Returns the next entry with the contents of its PAX header. The previous entry must have been read to its end.
    pub(crate) fn next<T>(&self, entries: &mut impl Iterator<Item = T>) -> Option<(T, Vec<u8>)> {
        let padding = self.position.get().next_multiple_of(BLOCK_BYTES as u64) - self.position.get();
        self.kept.replace(Some(Vec::new()));
        let entry = entries.next();
        let headers = self.kept.take().unwrap_or_default();
        Some((entry?, headers.get(padding as usize..).and_then(pax_header).unwrap_or_default().to_vec()))
    }
}

impl<R: Read> Read for Tapped<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.tap.position.set(self.tap.position.get() + count as u64);
        if let Some(kept) = self.tap.kept.borrow_mut().as_mut() {
            kept.extend_from_slice(buffer.get(..count).unwrap_or_default());
        }
        Ok(count)
    }
}

/// Skips the long names of GNU tar, which are entries of their own too.
fn pax_header(mut headers: &[u8]) -> Option<&[u8]> {
    loop {
        let header = Header::from_byte_slice(headers.split_off(..BLOCK_BYTES)?);
        let (kind, size) = (header.entry_type(), usize::try_from(header.entry_size().ok()?).ok()?);
        if kind.is_pax_local_extensions() {
            return headers.get(..size);
        }
        headers = headers.get(size.checked_next_multiple_of(BLOCK_BYTES)?..)?;
    }
}

//! Reads a stored value for a client that may take it slowly.

use bytes::Bytes;

use crate::mvcc::state::row::Row;
use crate::values::{Access, Progress, Unreadable, Value};

/// A stored value, and how much of it was read. It holds none of the value's bytes.
#[derive(Debug)]
pub struct ValueReader {
    row: Row,
    progress: Progress,
}

impl ValueReader {
    pub(in crate::mvcc) fn new(row: Row) -> Self {
        Self { row, progress: Progress::default() }
    }

    /// Equal for all readers of the same value, and not reused while one of them exists.
    #[must_use]
    pub fn id(&self) -> usize {
        self.row.as_ref().as_ptr().addr()
    }

    /// The bytes that [`ValueReader::next_part`] has not returned yet.
    #[must_use]
    pub fn remaining(&self) -> usize {
        self.row.stored_len().saturating_sub(self.progress.bytes as usize)
    }

    /// The whole value, through the cache; `None` if `access` does not allow the read.
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn whole(&self, access: Access) -> Result<Option<Bytes>, Unreadable> {
        Ok(self.row.value_with(access)?.map(|value| match value {
            Value::Inline(value) => Bytes::copy_from_slice(value),
            Value::Read(value) => value,
        }))
    }

    /// The next `max_bytes` at most; `None` if `access` does not allow the read.
    ///
    /// The checksum is verified with the last part, so the parts must go into a message that is useless without that one.
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn next_part(&mut self, max_bytes: usize, access: Access) -> Result<Option<Bytes>, Unreadable> {
        let len = u32::try_from(self.remaining().min(max_bytes)).unwrap_or(u32::MAX);
        // Looked up for each part, because the value may have moved to another file.
        let Some((file, value)) = self.row.file() else { return Ok(Some(Bytes::new())) };
        file.source
            .read_part(value, &mut self.progress, len, access)
            .map_err(|cause| self.row.unreadable(cause))
    }
}

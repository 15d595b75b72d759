//! Turns the chunks of a snapshot that refers to value files into chunks that contain the values, for another member, and back.

use bytes::{BufMut, Bytes};

use super::super::state::row::Row;
use super::read::{take_bytes, take_row};
use super::write::{CHUNK_BYTES, LENGTH_BYTES, put_self_contained};
use super::{FORMAT, Kind, format_of};
use crate::mvcc::stored::StoredValue;
use crate::values::{Unreadable, ValueFiles};

/// A self-contained chunk whose length is known before its values are read.
#[derive(Debug)]
pub struct ExpandedChunk {
    /// The kind byte, or the whole chunk if it has no rows.
    head: Bytes,
    /// Each row, and whether its value is left out.
    rows: Vec<(Row, bool)>,
    bytes: usize,
}

impl ExpandedChunk {
    /// Whether a snapshot that starts with this chunk may leave values out.
    #[must_use]
    pub fn may_omit(header: &[u8]) -> bool {
        format_of(header).is_some_and(|format| format >= FORMAT)
    }

    /// The chunks that replace `chunk`; `None` if it does not decode, or refers to a file that is not in `files`.
    #[must_use]
    pub fn of(
        chunk: &Bytes,
        files: &ValueFiles,
        mut omits: impl FnMut(StoredValue<'_>) -> bool,
    ) -> Option<Vec<Self>> {
        let (kind, mut rest) = chunk.split_first()?;
        // Rows have the same kind bytes in every layout that may refer to value files.
        if !matches!(Kind::of(*kind), Some(Kind::Before | Kind::Since)) {
            return Some(vec![Self { head: chunk.clone(), rows: Vec::new(), bytes: chunk.len() }]);
        }
        let mut chunks: Vec<Self> = Vec::new();
        while !rest.is_empty() {
            let row = take_row(&mut rest, files).ok()?;
            let is_omitted = StoredValue::of(&row).is_some_and(&mut omits);
            let bytes = LENGTH_BYTES + if is_omitted { row.referring_len() } else { row.len() };
            match chunks.last_mut() {
                Some(last) if last.bytes + bytes <= CHUNK_BYTES => {
                    last.bytes += bytes;
                    last.rows.push((row, is_omitted));
                }
                Some(_) | None => chunks.push(Self {
                    head: chunk.slice(..1),
                    rows: vec![(row, is_omitted)],
                    bytes: 1 + bytes,
                }),
            }
        }
        Some(chunks)
    }

    /// The length of what [`ExpandedChunk::read`] returns.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reads the values, and returns the chunk. May block.
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn read(&self) -> Result<Vec<u8>, Unreadable> {
        let mut chunk = Vec::with_capacity(self.bytes);
        chunk.put_slice(&self.head);
        for (row, is_omitted) in &self.rows {
            put_self_contained(&mut chunk, row, *is_omitted)?;
        }
        Ok(chunk)
    }
}

/// The reverse of [`ExpandedChunk`]: gives the values over `max_inline_bytes` to `store`, and refers to the file and offset that it returns.
///
/// Returns `None` if the chunk does not decode, or refers to a file that is not in `files`.
///
/// # Errors
/// Those of `store`.
pub fn with_stored_values<E>(
    chunk: &[u8],
    files: &ValueFiles,
    max_inline_bytes: usize,
    mut store: impl FnMut(&[u8]) -> Result<(u64, u32), E>,
) -> Result<Option<Vec<u8>>, E> {
    let Some((kind, mut rest)) = chunk.split_first() else { return Ok(None) };
    if !matches!(Kind::of(*kind), Some(Kind::Before | Kind::Since)) {
        return Ok(Some(chunk.to_vec()));
    }
    let (mut out, mut referring) = (vec![*kind], Vec::new());
    while !rest.is_empty() {
        let Ok(mut bytes) = take_bytes(&mut rest) else { return Ok(None) };
        let Some(row) = Row::parse(bytes, files) else { return Ok(None) };
        if let Some(value) = row.inline_value().filter(|value| value.len() > max_inline_bytes) {
            let (file, offset) = store(value)?;
            referring.clear();
            row.write_as_stored(&mut referring, file, offset);
            bytes = &referring;
        }
        out.put_u32_le(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
        out.put_slice(bytes);
    }
    Ok(Some(out))
}

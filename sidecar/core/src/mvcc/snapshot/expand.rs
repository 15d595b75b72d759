//! Turns the chunks of a snapshot that refers to value files into chunks that contain the values, for another member.

use bytes::{BufMut, Bytes};

use super::super::state::row::Row;
use super::read::take_row;
use super::write::{CHUNK_BYTES, LENGTH_BYTES, put_bytes};
use super::{Kind, Layout};
use crate::values::ValueFiles;

/// A self-contained chunk whose length is known before its values are read.
#[derive(Debug)]
pub struct ExpandedChunk {
    /// The kind byte, or the whole chunk if it has no rows.
    head: Bytes,
    rows: Vec<Row>,
    bytes: usize,
}

impl ExpandedChunk {
    /// The chunks that replace `chunk`; `None` if it does not decode, or refers to a file that is not in `files`.
    #[must_use]
    pub fn of(chunk: &Bytes, files: &ValueFiles) -> Option<Vec<Self>> {
        let (kind, mut rest) = chunk.split_first()?;
        // Rows have the same kind bytes in all layouts of feature level 2.
        if !matches!(Layout::Second.kind_of(*kind), Some(Kind::Before | Kind::Since)) {
            return Some(vec![Self { head: chunk.clone(), rows: Vec::new(), bytes: chunk.len() }]);
        }
        let mut chunks: Vec<Self> = Vec::new();
        while !rest.is_empty() {
            let row = take_row(&mut rest, files).ok()?;
            let bytes = LENGTH_BYTES + row.len();
            match chunks.last_mut() {
                Some(last) if last.bytes + bytes <= CHUNK_BYTES => {
                    last.bytes += bytes;
                    last.rows.push(row);
                }
                Some(_) | None => {
                    chunks.push(Self { head: chunk.slice(..1), rows: vec![row], bytes: 1 + bytes })
                }
            }
        }
        Some(chunks)
    }

    /// The length of what [`ExpandedChunk::read`] returns.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reads the values, and returns the chunk; `None` if one is damaged and no copy is reachable now. May block.
    #[must_use]
    pub fn read(&self) -> Option<Vec<u8>> {
        let mut chunk = Vec::with_capacity(self.bytes);
        chunk.put_slice(&self.head);
        for row in &self.rows {
            put_bytes(&mut chunk, &row.self_contained_unless_unreachable()?);
        }
        Some(chunk)
    }
}

//! Reads the values of many rows with few system calls. Consecutive writes are usually adjacent in a value file.

use std::borrow::Cow;
use std::iter::{self, Peekable};

use crate::mvcc::state::row::Row;
use crate::values::{Extent, Unreadable};

/// The most bytes that are read at once.
const RUN_BYTES: u32 = 64 << 10;
/// The most unused bytes between two values of one read.
const GAP_BYTES: u64 = 1 << 10;

/// Each row with what [`Row::value_once`] returns. May block.
pub(in crate::mvcc) fn with_values<'a>(
    rows: impl Iterator<Item = &'a Row>,
) -> impl Iterator<Item = (&'a Row, Result<Cow<'a, [u8]>, Unreadable>)> {
    let mut rows = rows.peekable();
    iter::from_fn(move || Some(Run::read(rows.next()?, &mut rows))).flat_map(|Run { rows, start, bytes }| {
        rows.into_iter().map(move |(row, extent)| {
            let intact = extent.and_then(|Extent { offset, len, crc }| {
                let value = bytes.get((offset - start) as usize..)?.get(..len as usize)?;
                (crc32c::crc32c(value) == crc).then(|| Cow::Owned(value.to_vec()))
            });
            (row, intact.map_or_else(|| row.value_once(), Ok))
        })
    })
}

/// Rows whose values follow each other in one file.
struct Run<'a> {
    rows: Vec<(&'a Row, Option<Extent>)>,
    /// The offset of `bytes` in the file.
    start: u32,
    /// Unverified, and empty if each row must read its own value.
    bytes: Vec<u8>,
}

impl<'a> Run<'a> {
    fn read(first: &'a Row, following: &mut Peekable<impl Iterator<Item = &'a Row>>) -> Self {
        let Some((file, value)) = first.file() else {
            return Self { rows: vec![(first, None)], start: 0, bytes: Vec::new() };
        };
        let (mut span, mut rows) = (value.extent, vec![(first, Some(value.extent))]);
        while let Some((id, next)) = following.peek().and_then(|row| row.location())
            && id == file.id
            && (span.end()..=span.end() + GAP_BYTES).contains(&next.offset.into())
            && next.end() - u64::from(span.offset) <= RUN_BYTES.into()
        {
            span.len = next.offset - span.offset + next.len;
            rows.extend(following.next().map(|row| (row, Some(next))));
        }
        let bytes = if rows.len() > 1 { file.source.read_ahead(span.offset, span.len) } else { Vec::new() };
        Self { rows, start: span.offset, bytes }
    }
}

//! A pass over all rows in short steps, each on the newest view.
//!
//! A row that a concurrent write or compaction takes elsewhere may be seen twice or not at all.

use super::row::{Mark, Row};
use super::view::{Living, View};

/// The position of a pass.
#[derive(Debug)]
pub(in crate::mvcc) struct Scan(Cursor);

/// The log comes first, because a compaction takes rows out of it, and leaves them with their keys.
#[derive(Debug)]
enum Cursor {
    Log(Mark),
    Deleted(Vec<u8>),
    Live(Vec<u8>),
    End,
}

impl Default for Scan {
    fn default() -> Self {
        Self(Cursor::Log(Mark::default()))
    }
}

impl Scan {
    /// Whether the pass is complete.
    pub(in crate::mvcc) const fn is_over(&self) -> bool {
        matches!(self.0, Cursor::End)
    }

    /// Takes one step, which may find no row.
    pub(in crate::mvcc) fn step<'a>(&mut self, view: &'a View) -> Option<&'a Row> {
        // A key has at most one readable row that is not in the log.
        let unlogged = |row: Option<&'a Row>| row.filter(|row| row.mark().revision < view.compacted);
        let after = |row: &Row| [row.key(), &[0]].concat();
        let (row, next) = match &self.0 {
            Cursor::Log(from) => match view.log_from(*from).next() {
                Some(row) => (Some(row), Cursor::Log(Mark { sub: row.mark().sub + 1, ..row.mark() })),
                None => (None, Cursor::Deleted(Vec::new())),
            },
            Cursor::Deleted(from) => {
                match view.gone.iter_from(|known| known.row.key() < from.as_slice()).next() {
                    Some(key) => (unlogged(key.row_at(view.compacted)), Cursor::Deleted(after(&key.row))),
                    None => (None, Cursor::Live(Vec::new())),
                }
            }
            Cursor::Live(from) => {
                match view.current.iter_from(|known| known.row.key() < from.as_slice()).next() {
                    Some(Living { row }) => {
                        (unlogged(view.living_row_at(row, view.compacted)), Cursor::Live(after(row)))
                    }
                    None => (None, Cursor::End),
                }
            }
            Cursor::End => (None, Cursor::End),
        };
        self.0 = next;
        row
    }
}

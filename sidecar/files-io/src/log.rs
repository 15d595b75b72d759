//! Reads the committed transactions of a database's WAL into a draft, without a lock.

use std::fs::File;
use std::io;
use std::path::Path;

use outrigger_files::wal::{Cursor, Index};
use outrigger_files::{Block, Draft, Hash};

use crate::locks::{CONNECTED, Holder, READ_FILE, WRITE};
use crate::scope::{INDEX, WAL, sibling};
use crate::stage::{Stage, first_bytes, open, read_at};

/// The most frames that are read at once.
const READ_FRAMES: u32 = 32;

/// The `-wal` and `-shm` files of a database.
#[derive(Debug)]
pub(crate) struct Log {
    wal: Option<File>,
    /// Only an index that a connection uses. With `locking_mode=EXCLUSIVE` there is none.
    index: Option<File>,
}

/// The result of [`Log::read`].
#[derive(Debug)]
pub(crate) struct Progress {
    /// The end of the last transaction, unless the generation has none.
    pub(crate) cursor: Option<Cursor>,
    /// The index's count of commits.
    pub(crate) commits: Option<u32>,
    /// How many transactions were read.
    pub(crate) seen: u32,
    /// A writer was active. It publishes its commit through a memory mapping, for which there is no event.
    pub(crate) is_unsettled: bool,
}

/// Where the pages go.
pub(crate) struct Target<'a> {
    pub(crate) path: &'a Path,
    pub(crate) stage: &'a mut Stage,
    pub(crate) draft: &'a mut Draft,
}

impl Log {
    pub(crate) fn open(database: &Path) -> io::Result<Self> {
        let mut index = open(&sibling(database, INDEX))?;
        if index.as_ref().map(|index| CONNECTED.holder(index)).transpose()? != Some(Holder::Readers) {
            index = None;
        }
        Ok(Self { wal: open(&sibling(database, WAL))?, index })
    }

    /// Whether a connection uses the index.
    pub(crate) const fn is_connected(&self) -> bool {
        self.index.is_some()
    }

    /// Keeps checkpoints from writing the database file while this exists, as any reader of SQLite may. False if one is running.
    pub(crate) fn delay_checkpoints(&self) -> io::Result<bool> {
        self.index.as_ref().map_or(Ok(true), |index| READ_FILE.share(index))
    }

    /// The beginning of the current generation.
    pub(crate) fn start(&self) -> io::Result<Option<Cursor>> {
        let header = self.wal.as_ref().map(first_bytes).transpose()?.flatten();
        Ok(header.as_ref().and_then(Cursor::start))
    }

    /// Reads the rest of the generation of `from`, and then the current one. Returns `None` if frames were overwritten meanwhile.
    pub(crate) fn read(&self, from: Option<Cursor>, target: &mut Target<'_>) -> io::Result<Option<Progress>> {
        let writer = self.index.as_ref().map(|index| WRITE.holder(index)).transpose()?;
        let index = self.read_index()?.map_or_else(|| self.read_index(), |index| Ok(Some(index)))?;
        let start = self.start()?;
        // After a restart of the WAL, the index is ahead of the file's header.
        let current = start.filter(|start| index.is_none_or(|index| start.is_indexed_by(&index)));
        let mut seen = 0;
        let mut cursor = current;
        match from {
            Some(from) if current.is_some_and(|current| current.shares_generation(&from)) => {
                cursor = Some(from)
            }
            Some(mut ended) => seen += self.read_frames(&mut ended, u32::MAX, target)?,
            None => {}
        }
        if let Some(cursor) = &mut cursor {
            seen += self.read_frames(cursor, index.map_or(u32::MAX, |index| index.frames), target)?;
        }
        let is_complete = match index {
            Some(index) => cursor.map_or(index.frames == 0, |cursor| cursor.is_at(&index)),
            None => self.start()? == start,
        };
        Ok(is_complete.then(|| Progress {
            cursor: cursor.filter(|cursor| cursor.frames > 0),
            commits: index.map(|index| index.commits),
            seen,
            is_unsettled: writer == Some(Holder::Writer),
        }))
    }

    fn read_index(&self) -> io::Result<Option<Index>> {
        Ok(self.index.as_ref().map(first_bytes).transpose()?.flatten().as_ref().and_then(Index::parse))
    }

    /// Applies whole transactions, up to frame `end`, and returns their number. The cursor stops after the last one.
    fn read_frames(&self, committed: &mut Cursor, end: u32, target: &mut Target<'_>) -> io::Result<u32> {
        let Target { path, stage, draft } = target;
        let Some(wal) = self.wal.as_ref().filter(|_| committed.page_size == draft.entry.block_size) else {
            return Ok(0);
        };
        let mut cursor = *committed;
        let mut pages: Vec<(u32, Option<Block>)> = Vec::new();
        let mut count = 0;
        let mut previous = None;
        while cursor.frames < end {
            let mut buffer = vec![0; (end - cursor.frames).min(READ_FRAMES) as usize * cursor.frame_bytes()];
            let read = read_at(wal, &mut buffer, cursor.offset())?;
            if read.is_empty() {
                break;
            }
            for bytes in read.chunks(cursor.frame_bytes()) {
                let Some(frame) = cursor.advance(bytes) else { return Ok(count) };
                let block = stage.keep(path, cursor.page_size, frame.block, frame.content)?;
                pages.push((frame.block, block));
                // Up to the index's end all frames are committed, so the pages of a large transaction need no list of their own.
                if frame.commit.is_some() || end != u32::MAX {
                    for (number, block) in pages.drain(..) {
                        match block {
                            Some(block) => draft.blocks.insert(number, block),
                            None => draft.blocks.remove(&number),
                        };
                    }
                }
                let Some(length) = frame.commit else { continue };
                // SQLite can repeat a commit frame to fill a sector. Counting it could hide a missed commit.
                let last: Option<(u32, Option<Hash>)> = Some((frame.block, block.map(|block| block.hash)));
                count += u32::from(cursor.frames > committed.frames + 1 || previous != last);
                previous = last;
                draft.entry.size = u64::from(length) * u64::from(cursor.page_size);
                *committed = cursor;
            }
        }
        Ok(count)
    }
}

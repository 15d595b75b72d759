//! The *index*: a stored state's tree as a file. With it, a wrapper that has restarted downloads only what has changed since.
//!
//! It is a cache. One that is damaged or of another release is ignored, and the directory is compared with it in full before use.
//! It is a series of frames, each with its length, followed by the SHA-256 of all of them.

use std::collections::VecDeque;
use std::io::{self, Read, Write};

use ring::digest::{Context, SHA256};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::hashes::Hashes;
use crate::layout::{Head, Stored};
use crate::table::{Field, Table};
use crate::tree::Tree;

const VERSION: &str = concat!("2 ", env!("CARGO_PKG_VERSION"));
const FRAME_ROWS: usize = 256;
/// A smaller download is not worth an index.
const MIN_UNINDEXED_BYTES: u64 = 8 << 20;
/// The index is written again once this many times its size has been stored. That bounds both its cost and the download.
const UNINDEXED_RATIO: u64 = 4;

/// Where a tree was read from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Provenance {
    /// The cluster's ID.
    pub cluster: u64,
    /// No key of a later cut has a lower mod revision, and none of this cut or an earlier one has as high a one.
    pub next_revision: i64,
}

struct Frames<T> {
    stream: T,
    digest: Context,
    bytes: u64,
}

impl Tree {
    /// Whether so much has been stored since the last index that another one should be written.
    #[must_use]
    pub fn is_index_due(&self) -> bool {
        self.unindexed_bytes >= MIN_UNINDEXED_BYTES.max(UNINDEXED_RATIO * self.index_bytes)
    }

    /// Writes the index. The tree must have no staged changes.
    ///
    /// # Errors
    /// If the writer fails. The next index is then due as if it had not.
    pub fn write_index(&mut self, provenance: Provenance, to: io::Result<impl Write>) -> io::Result<()> {
        self.unindexed_bytes = 0;
        let mut frames = Frames { stream: to?, digest: Context::new(&SHA256), bytes: 0 };
        frames.write(&VERSION)?;
        // The head leaves out fields, which only a format with names allows.
        let head = serde_json::to_vec(&self.head)?;
        frames.write(&(provenance, head, self.hashes.key, self.hashes.count, &self.log))?;
        frames.write(&self.format_3_entries)?;
        frames.write_table(&self.entries)?;
        frames.write_table(&self.chunks)?;
        frames.write_table(&self.hashes.chunks)?;
        self.index_bytes = frames.bytes;
        frames.stream.write_all(frames.digest.finish().as_ref())?;
        frames.stream.flush()
    }

    /// Reads an index, unless it cannot be used.
    pub fn from_index(from: impl Read) -> Option<(Self, Provenance)> {
        let mut frames = Frames { stream: from, digest: Context::new(&SHA256), bytes: 0 };
        frames.read::<String>().filter(|version| version == VERSION)?;
        let (provenance, head, key, count, log): (Provenance, Vec<u8>, [u64; 2], u64, VecDeque<Stored>) =
            frames.read()?;
        let head = Head::parse(&head).ok()?;
        let mut tree = Self {
            format_3_entries: frames.read()?,
            root: head.root.clone(),
            generation: head.generation,
            next_file: head.next_file,
            bytes: head.bytes,
            head,
            ..Self::default()
        };
        tree.entries = frames.read_table()?;
        let chunks: Table<_, crate::tree::Chunk> = frames.read_table()?;
        tree.hashes = Hashes { key, count, chunks: frames.read_table()? };
        let mut digest = [0; 32];
        frames.stream.read_exact(&mut digest).ok().filter(|()| frames.digest.finish().as_ref() == digest)?;
        for (id, chunk) in chunks.rows() {
            if let Some(base) = chunk.base {
                tree.count_in(base);
            }
            if let Some(cut) = chunk.logged {
                tree.logged.insert((cut, id), ());
            }
        }
        tree.chunks = chunks;
        log.into_iter().for_each(|record| tree.add_record(record));
        (tree.unindexed_bytes, tree.index_bytes) = (0, frames.bytes);
        Some((tree, provenance))
    }
}

impl<W: Write> Frames<W> {
    fn write(&mut self, value: &impl Serialize) -> io::Result<()> {
        let frame = postcard::to_stdvec(value).map_err(io::Error::other)?;
        self.digest.update(&frame);
        self.bytes += frame.len() as u64;
        self.stream.write_all(&(frame.len() as u64).to_le_bytes())?;
        self.stream.write_all(&frame)
    }

    /// An empty frame ends it.
    fn write_table<K: Field + Ord, V: Field>(&mut self, table: &Table<K, V>) -> io::Result<()> {
        let mut rows = table.rows().fuse();
        loop {
            let frame: Vec<(K, V)> = rows.by_ref().take(FRAME_ROWS).collect();
            self.write(&frame)?;
            if frame.is_empty() {
                return Ok(());
            }
        }
    }
}

impl<R: Read> Frames<R> {
    fn read<T: DeserializeOwned>(&mut self) -> Option<T> {
        let (mut length, mut frame) = ([0; 8], Vec::new());
        self.stream.read_exact(&mut length).ok()?;
        self.stream.by_ref().take(u64::from_le_bytes(length)).read_to_end(&mut frame).ok()?;
        self.digest.update(&frame);
        self.bytes += frame.len() as u64;
        postcard::from_bytes(&frame).ok()
    }

    fn read_table<K: Field + Ord, V: Field>(&mut self) -> Option<Table<K, V>> {
        let mut table = Table::default();
        loop {
            let frame: Vec<(K, V)> = self.read()?;
            if frame.is_empty() {
                return Some(table);
            }
            frame.into_iter().for_each(|(key, value)| drop(table.insert(key, value)));
        }
    }
}

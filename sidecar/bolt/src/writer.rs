//! Writes a file in one pass: each page of a bucket once it is full, the metas last. Only one page of each level is in memory.

use std::io::{self, Seek, SeekFrom, Write};

use crate::PAGE_BYTES;
use crate::layout::{BRANCH, BUCKET, ELEMENT, HEADER, Header, IS_BUCKET, LEAF, META_PAGE, Meta};

/// Longest key that bbolt takes.
const MAX_KEY: usize = 32_768;
/// First page that is not a meta.
const FIRST_PAGE: u64 = 2;

/// Why a file cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The output failed.
    #[error("the file cannot be written")]
    Io(#[from] io::Error),
    /// Pairs came in another order than their keys have, or a key came twice.
    #[error("a key is not greater than the one before it")]
    Unsorted,
    /// bbolt has no such pairs.
    #[error("a key or a value is longer than bbolt's files can have")]
    TooLong,
}

/// Writes buckets, each from its sorted pairs.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    /// The next free page.
    next: u64,
    /// Names, and where each bucket begins.
    buckets: Vec<(Vec<u8>, u64)>,
    /// The bytes of one page, for the next one's.
    bytes: Vec<u8>,
}

/// Elements of one page: what is before each key differs between branches and leaves.
#[derive(Debug, Default)]
struct Page {
    /// For each element: flags or page, then its key and value together, and how much of that is the key.
    elements: Vec<(u64, usize, usize)>,
    data: Vec<u8>,
}

/// A page in the file.
#[derive(Debug)]
struct Written {
    first_key: Vec<u8>,
    id: u64,
}

impl Page {
    fn bytes(&self) -> usize {
        HEADER + self.elements.len() * ELEMENT + self.data.len()
    }

    /// Whether another element of this length starts a new page.
    ///
    /// A page instead overflows into the next while it has fewer than `least` elements, or more than an eighth of it would stay empty.
    fn is_full_for(&self, length: usize, least: usize) -> bool {
        let allocated = self.bytes().next_multiple_of(PAGE_BYTES);
        let free = allocated - self.bytes();
        ELEMENT + length > free && free <= allocated / 8 && self.elements.len() >= least
    }

    fn push(&mut self, tag: u64, key: &[u8], value: &[u8]) {
        self.elements.push((tag, key.len(), value.len()));
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    fn first_key(&self) -> &[u8] {
        let length = self.elements.first().map_or(0, |(_, key, _)| *key);
        self.data.get(..length).unwrap_or_default()
    }
}

impl<W: Write + Seek> Writer<W> {
    /// Begins a file at the beginning of `out`.
    ///
    /// # Errors
    /// When `out` fails.
    pub fn new(mut out: W) -> Result<Self, WriteError> {
        out.seek(SeekFrom::Start(FIRST_PAGE * PAGE_BYTES as u64))?;
        Ok(Self { out, next: FIRST_PAGE, buckets: Vec::new(), bytes: Vec::new() })
    }

    /// Writes a bucket whose pairs come with ascending keys.
    ///
    /// # Errors
    /// [`WriteError::Unsorted`] and [`WriteError::TooLong`] for the pairs, `E` from their source, or when the output fails.
    pub fn bucket<K, V, E>(
        &mut self,
        name: &str,
        pairs: impl IntoIterator<Item = Result<(K, V), E>>,
    ) -> Result<(), E>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
        E: From<WriteError>,
    {
        let mut branches = Vec::new();
        let (mut page, mut last) = (Page::default(), Vec::new());
        for pair in pairs {
            let (key, value) = pair?;
            let (key, value) = (key.as_ref(), value.as_ref());
            if key.len() > MAX_KEY || u32::try_from(value.len()).is_err() {
                return Err(WriteError::TooLong.into());
            }
            if last.as_slice() >= key {
                return Err(WriteError::Unsorted.into());
            }
            last.clear();
            last.extend_from_slice(key);
            if page.is_full_for(key.len() + value.len(), 1) {
                let leaf = self.flush(LEAF, &mut page)?;
                self.link(leaf, &mut branches, 0)?;
            }
            page.push(0, key, value);
        }
        let (mut top, mut level) = (self.flush(LEAF, &mut page)?, 0);
        while level < branches.len() {
            self.link(top, &mut branches, level)?;
            top = self.flush(BRANCH, &mut branches.get_mut(level).map(std::mem::take).unwrap_or_default())?;
            level += 1;
        }
        self.buckets.push((name.as_bytes().to_vec(), top.id));
        Ok(())
    }

    /// Adds a page to the open branch at this level. A full branch is written first, and added to the one above it.
    fn link(&mut self, mut child: Written, branches: &mut Vec<Page>, level: usize) -> Result<(), WriteError> {
        for branch in branches.iter_mut().skip(level) {
            // With two elements at least, each level has fewer pages than the one below it.
            let is_full = branch.is_full_for(child.first_key.len(), 2);
            let written = is_full.then(|| self.flush(BRANCH, branch)).transpose()?;
            branch.push(child.id, &child.first_key, &[]);
            let Some(written) = written else { return Ok(()) };
            child = written;
        }
        let mut top = Page::default();
        top.push(child.id, &child.first_key, &[]);
        branches.push(top);
        Ok(())
    }

    /// Writes the names of the buckets and the metas, and returns the output at its end.
    ///
    /// # Errors
    /// [`WriteError::Unsorted`] if two buckets have one name, or when the output fails.
    pub fn finish(mut self) -> Result<W, WriteError> {
        let mut buckets = std::mem::take(&mut self.buckets);
        buckets.sort();
        if buckets.windows(2).any(|pair| matches!(pair, [(one, _), (other, _)] if one == other)) {
            return Err(WriteError::Unsorted);
        }
        let mut page = Page::default();
        for (name, root) in buckets {
            let mut value = [0; BUCKET];
            value[..8].copy_from_slice(&root.to_le_bytes());
            page.push(IS_BUCKET.into(), &name, &value);
        }
        let root = self.flush(LEAF, &mut page)?.id;
        for transaction in 0..FIRST_PAGE {
            let page_bytes = u32::try_from(PAGE_BYTES).unwrap_or(u32::MAX);
            let meta = Meta { page_bytes, root, pages: self.next, transaction };
            let header = Header { id: transaction, kind: META_PAGE, elements: 0, overflow: 0 };
            self.out.seek(SeekFrom::Start(transaction * PAGE_BYTES as u64))?;
            let mut bytes = header.bytes().to_vec();
            bytes.extend(meta.bytes());
            bytes.resize(PAGE_BYTES, 0);
            self.out.write_all(&bytes)?;
        }
        self.out.seek(SeekFrom::Start(self.next * PAGE_BYTES as u64))?;
        self.out.flush()?;
        Ok(self.out)
    }

    /// Writes a page, which is empty afterwards.
    fn flush(&mut self, kind: u16, page: &mut Page) -> Result<Written, WriteError> {
        let pages = page.bytes().div_ceil(PAGE_BYTES).max(1);
        let overflow = u32::try_from(pages - 1).map_err(|_| WriteError::TooLong)?;
        let elements = u16::try_from(page.elements.len()).map_err(|_| WriteError::TooLong)?;
        let bytes = &mut self.bytes;
        bytes.clear();
        bytes.extend(Header { id: self.next, kind, elements, overflow }.bytes());
        // Where the data of an element begins, counted from the element itself.
        let mut from_element = page.elements.len() * ELEMENT;
        for (tag, key, value) in &page.elements {
            let small = |number: usize| u32::try_from(number).map_err(|_| WriteError::TooLong);
            let (at, key_bytes, value_bytes) = (small(from_element)?, small(*key)?, small(*value)?);
            if kind == LEAF {
                let flags = small(usize::try_from(*tag).unwrap_or(0))?;
                [flags, at, key_bytes, value_bytes].iter().for_each(|part| bytes.extend(part.to_le_bytes()));
            } else {
                [at, key_bytes].iter().for_each(|part| bytes.extend(part.to_le_bytes()));
                bytes.extend(tag.to_le_bytes());
            }
            from_element = from_element + key + value - ELEMENT;
        }
        bytes.extend_from_slice(&page.data);
        bytes.resize(pages * PAGE_BYTES, 0);
        self.out.write_all(bytes)?;
        let written = Written { first_key: page.first_key().to_vec(), id: self.next };
        self.next += pages as u64;
        page.elements.clear();
        page.data.clear();
        Ok(written)
    }
}

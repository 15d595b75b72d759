//! Reads a file that anybody may have made.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use crate::layout::{BRANCH, BUCKET, ELEMENT, HEADER, Header, IS_BUCKET, LEAF, META, Meta, u32_at, u64_at};

/// The page sizes that an etcd may have written: those of its machine.
const PAGE_SIZES: std::ops::RangeInclusive<u32> = 10..=16;
/// First page that is not a meta.
const FIRST_PAGE: u64 = 2;
/// More levels than any tree of 2^64 pages needs.
const MAX_LEVELS: usize = 64;

/// Bytes that can be read at any place.
pub trait ReadAt {
    /// Fills the buffer from this place on.
    ///
    /// # Errors
    /// When the source fails or ends before.
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()>;
}

impl ReadAt for File {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        self.read_exact_at(buffer, at)
    }
}

impl ReadAt for [u8] {
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        let from = usize::try_from(at).ok().and_then(|at| self.get(at..)?.get(..buffer.len()));
        buffer.copy_from_slice(from.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
}

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The source failed.
    #[error("the file cannot be read")]
    Io(#[from] io::Error),
    /// There is no meta with a right checksum.
    #[error("it is no file of bbolt, or its beginning is damaged")]
    NoMeta,
    /// The file is shorter than it says.
    #[error("it is cut: it has {has} of {needs} bytes")]
    Cut {
        /// The file's length.
        has: u64,
        /// What its pages take.
        needs: u64,
    },
    /// A page contradicts itself or others.
    #[error("page {page} is damaged: {what}")]
    Damaged {
        /// The page's id.
        page: u64,
        /// What is wrong with it.
        what: &'static str,
    },
}

/// A bucket's place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket(Root);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Root {
    Page(u64),
    /// A small bucket lies in the place of its page's number.
    Inline(Vec<u8>),
}

/// An open file.
#[derive(Debug)]
pub struct Reader<'a, R: ?Sized> {
    from: &'a R,
    meta: Meta,
}

/// An element of a page: a branch's has a page, a leaf's has flags and a value.
struct Element<'a> {
    key: &'a [u8],
    value: &'a [u8],
    flags: u32,
    page: u64,
}

impl<'a, R: ReadAt + ?Sized> Reader<'a, R> {
    /// Opens a file of `length` bytes; what follows its last page is left alone.
    ///
    /// # Errors
    /// [`ReadError::NoMeta`], [`ReadError::Cut`], or when the source fails.
    pub fn open(from: &'a R, length: u64) -> Result<Self, ReadError> {
        let meta_at = |place: u64| -> Result<Option<Meta>, ReadError> {
            let mut bytes = [0; HEADER + META + 8];
            if place + bytes.len() as u64 > length {
                return Ok(None);
            }
            from.read_at(&mut bytes, place)?;
            let found = Meta::parse(bytes.get(HEADER..).unwrap_or_default());
            let is_sound = |meta: &Meta| {
                let size = u64::from(meta.page_bytes);
                let is_known = size.is_power_of_two() && PAGE_SIZES.contains(&size.trailing_zeros());
                is_known && (place == 0 || place == size)
            };
            Ok(found.filter(is_sound))
        };
        // The second meta is a page after the first. Only where the first is damaged is its place not known: elsewhere there is
        // what clients wrote, which may look like one.
        let first = meta_at(0)?;
        let places = match first {
            Some(first) => vec![u64::from(first.page_bytes)],
            None => PAGE_SIZES.map(|power| 1 << power).collect(),
        };
        let mut newest = first;
        for place in places {
            newest = newest.into_iter().chain(meta_at(place)?).max_by_key(|meta| meta.transaction);
        }
        let meta = newest.ok_or(ReadError::NoMeta)?;
        let needs = meta.pages.saturating_mul(meta.page_bytes.into());
        if needs > length {
            return Err(ReadError::Cut { has: length, needs });
        }
        Ok(Self { from, meta })
    }

    /// The bucket of this name; `None` if there is none.
    ///
    /// # Errors
    /// As [`Reader::pairs`].
    pub fn bucket(&self, name: &str) -> Result<Option<Bucket>, ReadError> {
        let mut found = None;
        self.walk(&Root::Page(self.meta.root), &mut |element, page| {
            if element.flags & IS_BUCKET != 0 && element.key == name.as_bytes() {
                let root = u64_at(element.value, 0);
                let root = root.ok_or(ReadError::Damaged { page, what: "a bucket has no page" })?;
                found = Some(Bucket(match root {
                    0 => Root::Inline(element.value.get(BUCKET..).unwrap_or_default().to_vec()),
                    root => Root::Page(root),
                }));
            }
            Ok::<_, ReadError>(())
        })?;
        Ok(found)
    }

    /// Gives each key of a bucket with its value, in their order.
    ///
    /// # Errors
    /// [`ReadError::Damaged`], `E` from `take`, or when the source fails.
    pub fn pairs<E: From<ReadError>>(
        &self,
        bucket: &Bucket,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.walk(&bucket.0, &mut |element, _| match element.flags {
            0 => take(element.key, element.value),
            // Nobody here asks for buckets within buckets.
            _ => Ok(()),
        })
    }

    fn walk<E: From<ReadError>>(
        &self,
        root: &Root,
        take: &mut dyn FnMut(&Element<'_>, u64) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut last: Option<Vec<u8>> = None;
        let mut leaf = |page: &[u8], id: u64, header: Header| {
            for element in elements(page, id, header) {
                let element = element?;
                // Keys that only grow also end a circle of pages.
                if last.as_deref().is_some_and(|last| last >= element.key) {
                    return Err(damaged(id, "its keys are not in order").into());
                }
                let last = last.get_or_insert_with(Vec::new);
                last.clear();
                last.extend_from_slice(element.key);
                take(&element, id)?;
            }
            Ok(())
        };
        let root = match root {
            Root::Page(root) => *root,
            Root::Inline(page) => {
                let header = Header::parse(page).ok_or_else(|| damaged(0, "a bucket is cut"))?;
                return leaf(page, 0, Header { kind: LEAF, ..header });
            }
        };
        // Pages that are still to be read, the next one last, with their levels; each page of the file may come once.
        let (mut open, mut left) = (vec![(root, 0)], self.meta.pages);
        while let Some((id, level)) = open.pop() {
            let (page, header) = self.page(id, left)?;
            left -= u64::from(header.overflow) + 1;
            match header.kind {
                LEAF => leaf(&page, id, header)?,
                BRANCH if level < MAX_LEVELS && header.elements > 0 => {
                    let below = elements(&page, id, header).map(|element| Ok((element?.page, level + 1)));
                    let below = below.collect::<Result<Vec<_>, ReadError>>()?;
                    open.extend(below.into_iter().rev());
                }
                _ => return Err(damaged(id, "it is neither branch nor leaf").into()),
            }
        }
        Ok(())
    }

    /// Reads a page that may run on for up to `left` pages: no tree has more than the file.
    fn page(&self, id: u64, left: u64) -> Result<(Vec<u8>, Header), ReadError> {
        if id < FIRST_PAGE || id >= self.meta.pages {
            return Err(damaged(id, "there is no such page"));
        }
        let size = u64::from(self.meta.page_bytes);
        let mut page = vec![0; self.meta.page_bytes as usize];
        self.from.read_at(&mut page, id * size)?;
        let header = Header::parse(&page).filter(|header| header.id == id);
        let header = header.ok_or_else(|| damaged(id, "it has the number of another page"))?;
        let pages = u64::from(header.overflow) + 1;
        if pages > self.meta.pages - id {
            return Err(damaged(id, "it is longer than the file"));
        }
        if pages > left {
            return Err(damaged(id, "it is reached twice"));
        }
        let length =
            usize::try_from(pages * size).map_err(|_| damaged(id, "it is longer than the memory"))?;
        page.resize(length, 0);
        let overflow = page.get_mut(self.meta.page_bytes as usize..).unwrap_or_default();
        self.from.read_at(overflow, (id + 1) * size)?;
        Ok((page, header))
    }
}

const fn damaged(page: u64, what: &'static str) -> ReadError {
    ReadError::Damaged { page, what }
}

/// The elements of a page; the number of them was read from it, too.
///
/// Each begins behind the one before it, so that together they are no larger than the page.
fn elements(page: &[u8], id: u64, header: Header) -> impl Iterator<Item = Result<Element<'_>, ReadError>> {
    let mut free = HEADER + usize::from(header.elements) * ELEMENT;
    (0..usize::from(header.elements)).map(move |number| {
        let begin = HEADER + number * ELEMENT;
        let mut read = || {
            let part = |place: usize| u32_at(page, begin + place);
            let (flags, at, key, value, below) = if header.kind == LEAF {
                (part(0)?, part(4)?, part(8)?, part(12)?, 0)
            } else {
                (0, part(0)?, part(4)?, 0, u64_at(page, begin + 8)?)
            };
            let from = begin.checked_add(usize::try_from(at).ok()?).filter(|from| *from >= free)?;
            let (key, value) = (usize::try_from(key).ok()?, usize::try_from(value).ok()?);
            let (key, rest) = page.get(from..)?.split_at_checked(key)?;
            free = from + key.len() + value;
            Some(Element { key, value: rest.get(..value)?, flags, page: below })
        };
        read().ok_or_else(|| damaged(id, "an element is beyond its end, or upon another one"))
    })
}

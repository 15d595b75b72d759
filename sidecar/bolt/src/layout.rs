//! The parts of a page, as numbers at fixed places.

/// Bytes before a page's elements.
pub(crate) const HEADER: usize = 16;
/// Bytes of an element before its key and value, in branches and leaves alike.
pub(crate) const ELEMENT: usize = 16;
/// Bytes of a bucket's value: its root page and a sequence.
pub(crate) const BUCKET: usize = 16;
/// Bytes of a meta that its checksum covers; the checksum follows.
pub(crate) const META: usize = 56;

pub(crate) const BRANCH: u16 = 0x01;
pub(crate) const LEAF: u16 = 0x02;
pub(crate) const META_PAGE: u16 = 0x04;
/// Flag of a leaf's element that is a bucket.
pub(crate) const IS_BUCKET: u32 = 0x01;

pub(crate) const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// In the place of the free list's page: there is none, and whoever writes to the file next finds the free pages by reading all.
const NO_FREE_LIST: u64 = u64::MAX;

/// A page's first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) id: u64,
    pub(crate) kind: u16,
    pub(crate) elements: u16,
    /// Pages that follow this one and belong to it.
    pub(crate) overflow: u32,
}

impl Header {
    pub(crate) fn bytes(self) -> [u8; HEADER] {
        let mut out = [0; HEADER];
        out[..8].copy_from_slice(&self.id.to_le_bytes());
        out[8..10].copy_from_slice(&self.kind.to_le_bytes());
        out[10..12].copy_from_slice(&self.elements.to_le_bytes());
        out[12..].copy_from_slice(&self.overflow.to_le_bytes());
        out
    }

    pub(crate) fn parse(page: &[u8]) -> Option<Self> {
        Some(Self {
            id: u64_at(page, 0)?,
            kind: u16::from_le_bytes(*page.get(8..)?.first_chunk()?),
            elements: u16::from_le_bytes(*page.get(10..)?.first_chunk()?),
            overflow: u32_at(page, 12)?,
        })
    }
}

/// What a meta says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_bytes: u32,
    /// The page with the names of the buckets.
    pub(crate) root: u64,
    /// The number of pages in use: no page has this id or a higher one.
    pub(crate) pages: u64,
    /// The last transaction; the one with an even id is on page 0.
    pub(crate) transaction: u64,
}

impl Meta {
    /// The meta with its checksum, as it follows the page's header.
    pub(crate) fn bytes(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(META + 8);
        for part in [MAGIC, VERSION, self.page_bytes, 0] {
            out.extend(part.to_le_bytes());
        }
        // The root bucket's sequence is 0: nobody draws numbers from it.
        for part in [self.root, 0, NO_FREE_LIST, self.pages, self.transaction] {
            out.extend(part.to_le_bytes());
        }
        out.extend(checksum(&out).to_le_bytes());
        out
    }

    /// Reads a meta; `None` if it is none, or damaged.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let is_sound = u32_at(bytes, 0)? == MAGIC
            && u32_at(bytes, 4)? == VERSION
            && u64_at(bytes, META)? == checksum(bytes.get(..META)?);
        is_sound.then_some(Self {
            page_bytes: u32_at(bytes, 8)?,
            root: u64_at(bytes, 16)?,
            pages: u64_at(bytes, 40)?,
            transaction: u64_at(bytes, 48)?,
        })
    }
}

/// FNV-1a with 64 bits.
fn checksum(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

//! Values that are stored in files, and what the keyspace needs from those files.
//!
//! Where a value is stored changes no response, digest or size, so members need not agree on it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

/// The file ID of a value that a received snapshot did not contain. No file has it, so reading the value repairs it.
pub const NO_FILE: u64 = 0;

/// The bytes of one value in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Where the value starts.
    pub offset: u32,
    /// Its length.
    pub len: u32,
    /// Its CRC-32C.
    pub crc: u32,
}

impl Extent {
    /// The offset after the value.
    #[must_use]
    pub const fn end(self) -> u64 {
        self.offset as u64 + self.len as u64
    }
}

/// Identifies the value of one version of a key on every member.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ValueId {
    /// The key.
    pub key: Bytes,
    /// The revision that wrote the value.
    pub revision: i64,
    /// Its length.
    pub len: u32,
    /// Its CRC-32C.
    pub crc: u32,
}

impl ValueId {
    /// Whether these bytes have the value's length and checksum.
    #[must_use]
    pub fn matches(&self, value: &[u8]) -> bool {
        value.len() == self.len as usize && crc32c::crc32c(value) == self.crc
    }
}

/// The version of a key that a stored value belongs to.
pub trait Owner: Debug {
    /// What another member needs to find its copy.
    fn id(&self) -> ValueId;

    /// Points every view to a copy of the value.
    fn move_to(&self, place: Place);
}

/// A value in a file, with what its repair needs.
#[derive(Clone, Copy, Debug)]
pub struct ValueRef<'a> {
    /// Its bytes in the file.
    pub extent: Extent,
    /// Its version.
    pub owner: &'a dyn Owner,
}

/// Why a value was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoCopy {
    /// The copy is damaged, or all are, depending on who was asked.
    #[error("is lost, because no member has an intact copy: overwrite or delete the key")]
    Lost,
    /// A later attempt may succeed.
    #[error(
        "cannot be read from this member's disk, and no other member supplied it: retry, or use another member"
    )]
    NotNow,
    /// A compaction has dropped the version.
    #[error("was compacted while it was being read: retry")]
    Compacted,
}

/// A value that could neither be read nor repaired.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the value of key \"{}\" at revision {} {cause}", shown(&id.key), id.revision)]
pub struct Unreadable {
    /// The value.
    pub id: Box<ValueId>,
    /// The reason.
    pub cause: NoCopy,
}

/// A key as escaped text that fits into a gRPC status, which clients limit to 8 KiB.
fn shown(key: &[u8]) -> String {
    const MAX_BYTES: usize = 512;
    let (start, rest) = key.split_at(key.len().min(MAX_BYTES));
    let text = str::from_utf8(start)
        .map_or_else(|_| start.escape_ascii().to_string(), |text| text.escape_debug().to_string());
    if rest.is_empty() { text } else { text + "..." }
}

/// Whether a read may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It may, and so returns its bytes or an error.
    Blocking,
    /// It returns nothing instead.
    NonBlocking,
}

/// How much of a value was read in parts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The length of the parts so far.
    pub bytes: u32,
    /// Their CRC-32C.
    pub crc: u32,
}

/// Where the cache had a value when it was last read. Another value may have taken the slot since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheSlot(pub u32);

/// Reads the values of one file, and verifies each checksum.
pub trait ValueSource: Send + Sync + Debug {
    /// Reads a value through the cache, and updates its slot. A damaged value is repaired. May block.
    ///
    /// # Errors
    /// When no member supplies a damaged value.
    fn read(&self, value: ValueRef<'_>, slot: &mut CacheSlot) -> Result<Bytes, NoCopy>;

    /// As [`ValueSource::read`], but returns `None` instead of waiting for the disk or a repair.
    fn try_read(&self, extent: Extent, slot: &mut CacheSlot) -> Option<Bytes>;

    /// Reads this member's copy past the cache, without a repair. May block.
    ///
    /// # Errors
    /// [`NoCopy::NotNow`] if the disk hangs or the WAL still has the value, and otherwise [`NoCopy::Lost`].
    fn read_local(&self, extent: Extent) -> Result<Bytes, NoCopy>;

    /// Reads a value for a pass over the whole keyspace, without caching it. May block.
    ///
    /// # Errors
    /// As [`ValueSource::read`].
    fn read_once(&self, value: ValueRef<'_>) -> Result<Bytes, NoCopy> {
        self.read_local(value.extent)
    }

    /// Reads bytes past the cache without verifying them. Returns none if that would block or fail.
    fn read_ahead(&self, _offset: u32, _len: u32) -> Vec<u8> {
        Vec::new()
    }

    /// Whether reads of this file are known to fail.
    fn is_suspect(&self) -> bool {
        false
    }

    /// Reads the `len` bytes after `progress`, and advances it. The last part is returned only if all parts were intact.
    ///
    /// # Errors
    /// As [`ValueSource::read`].
    fn read_part(
        &self,
        value: ValueRef<'_>,
        progress: &mut Progress,
        len: u32,
        access: Access,
    ) -> Result<Option<Bytes>, NoCopy> {
        let value = match access {
            Access::Blocking => Some(self.read_once(value)?),
            Access::NonBlocking => self.try_read(value.extent, &mut CacheSlot::default()),
        };
        Ok(value.map(|value| {
            let start = progress.bytes as usize;
            progress.bytes += len;
            value.slice(start..progress.bytes as usize)
        }))
    }
}

/// A file of values. It is not deleted while an `Arc` of this exists.
#[derive(Debug)]
pub struct ValueFile {
    /// Unique within a data directory.
    pub id: u64,
    /// Its contents.
    pub source: Arc<dyn ValueSource>,
}

/// Value files by ID.
pub type ValueFiles = BTreeMap<u64, Arc<ValueFile>>;

/// Where a value starts.
#[derive(Clone, Debug)]
pub struct Place {
    /// The file.
    pub file: Arc<ValueFile>,
    /// The offset in it.
    pub offset: u32,
    pub(crate) slot: CacheSlot,
}

impl Place {
    /// The place of a value that was not read yet.
    #[must_use]
    pub fn new(file: Arc<ValueFile>, offset: u32) -> Self {
        Self { file, offset, slot: CacheSlot::default() }
    }
}

/// Where new values go.
pub trait ValueStore: Send + Sync + Debug {
    /// Values up to this length stay in memory.
    fn max_inline_bytes(&self) -> usize;

    /// Appends a value without a sync, and makes it readable. Returns `None` if the disk is full.
    fn append(&self, value: &[u8]) -> Option<Place>;
}

/// The value files of a keyspace that is restored from a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Values {
    /// The files that the snapshot refers to.
    pub files: ValueFiles,
    /// Takes all other values. Without it they stay in memory.
    pub store: Option<Arc<dyn ValueStore>>,
}

/// The bytes of a value.
#[derive(Debug)]
pub(crate) enum Value<'a> {
    Inline(&'a [u8]),
    Read(Bytes),
}

impl Deref for Value<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(bytes) => bytes,
            Self::Read(bytes) => bytes,
        }
    }
}

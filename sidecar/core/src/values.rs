//! Values that are stored in files, and what the keyspace needs from those files.
//!
//! Where a value is stored changes no response, digest or size, so members need not agree on it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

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
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// A state of the keyspace, as a source of values for repairs.
pub trait Copies: Send + Sync + Debug {
    /// The revision of its last write.
    fn last_revision(&self) -> i64;

    /// Its copy of a value, unless that is damaged or gone. A copy may outlive its compaction for a moment. May block.
    fn copy_of(&self, id: &ValueId) -> Option<Bytes>;

    /// Whether a compaction has dropped this version.
    fn has_compacted(&self, id: &ValueId) -> bool;

    /// The same state for another thread.
    fn share(&self) -> Arc<dyn Copies>;
}

/// Whether a read may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It may, and so always returns its bytes.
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
///
/// A blocking read repairs a damaged value. If it cannot, it does not return: the member can neither apply nor serve without the value.
pub trait ValueSource: Send + Sync + Debug {
    /// Reads a value through the cache, and updates its slot. May block.
    ///
    /// The applier passes its `view`, from which the member serves the repairs of its peers while the applier waits for its own.
    fn read(&self, value: ValueRef<'_>, slot: &mut CacheSlot, view: Option<&dyn Copies>) -> Bytes;

    /// Reads a value for a pass over the whole keyspace, without caching it. May block.
    fn read_once(&self, value: ValueRef<'_>) -> Bytes;

    /// As [`ValueSource::read_once`], for a caller that can try again: returns `None` if no copy is reachable now.
    fn read_unless_unreachable(&self, value: ValueRef<'_>) -> Option<Bytes> {
        Some(self.read_once(value))
    }

    /// Looks for damage in a value that nobody has asked for. May block.
    fn verify(&self, value: ValueRef<'_>) {
        self.read_once(value);
    }

    /// As [`ValueSource::read`], but returns `None` instead of waiting for the disk or a repair.
    fn try_read(&self, extent: Extent, slot: &mut CacheSlot) -> Option<Bytes>;

    /// As [`ValueSource::read_once`], but returns `None` instead of repairing the value.
    fn read_if_intact(&self, extent: Extent) -> Option<Bytes> {
        self.try_read(extent, &mut CacheSlot::default())
    }

    /// Reads the `len` bytes after `progress`, and advances it. The last part is returned only if all parts were intact.
    fn read_part(
        &self,
        value: ValueRef<'_>,
        progress: &mut Progress,
        len: u32,
        access: Access,
    ) -> Option<Bytes> {
        let value = match access {
            Access::Blocking => self.read_once(value),
            Access::NonBlocking => self.try_read(value.extent, &mut CacheSlot::default())?,
        };
        let start = progress.bytes as usize;
        progress.bytes += len;
        Some(value.slice(start..progress.bytes as usize))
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
    /// Takes all other values from feature level 2 on. Without it they stay in memory.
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

//! The keys of format 1, and the checksum of a state.
//!
//! | Key under `outrigger.dev/files/ELECTION/` | Value |
//! | --- | --- |
//! | `head` | [`Head`], as JSON |
//! | `import` | Empty. It exists, with a lease, while an import runs |
//! | `slots/FILE/SLOT/CUT` | Slot 0 is a file's [`Entry`](crate::Entry), or empty if it was removed. Slot `n + 1` is its block `n` |
//! | `versions` | The latest versions of the program, as JSON |
//!
//! The numbers are hexadecimal and of fixed width, so a range read returns the head, and then each file from its entry to its end.
//! Of the keys of one slot, the one with the highest `CUT` that is not beyond the head counts.

use outrigger_settings::singleton::ELECTION;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

/// The version of the layout.
pub const FORMAT: u32 = 1;

/// The names of one election's keys.
#[derive(Clone, Debug)]
pub struct Keys {
    prefix: String,
}

impl Keys {
    /// The election's name is escaped, so that the files of `a` do not include those of `a/b`.
    #[must_use]
    pub fn of(election: &str) -> Self {
        let escape = |byte: u8| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' => char::from(byte).to_string(),
            _ => format!("%{byte:02X}"),
        };
        // Each page has a key in every member's memory, so the usual election gets a short name.
        let name: String =
            if election == ELECTION { "_".to_owned() } else { election.bytes().map(escape).collect() };
        Self { prefix: format!("outrigger.dev/files/{name}/") }
    }

    /// What all keys begin with.
    #[must_use]
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The key of the [`Head`].
    #[must_use]
    pub fn head(&self) -> String {
        format!("{}head", self.prefix)
    }

    /// The key that an import holds.
    #[must_use]
    pub fn import(&self) -> String {
        format!("{}import", self.prefix)
    }

    /// The key that lists the program's versions.
    #[must_use]
    pub fn versions(&self) -> String {
        format!("{}versions", self.prefix)
    }

    pub(crate) fn slot(&self, Key { file, slot, cut }: Key) -> String {
        format!("{}slots/{file:012x}/{slot:06x}/{cut:012x}", self.prefix)
    }

    /// What follows `slots/` in a key.
    pub(crate) fn strip_slots<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        key.strip_prefix(self.prefix.as_bytes())?.strip_prefix(b"slots/")
    }
}

/// One version of an entry or a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Key {
    pub(crate) file: u64,
    pub(crate) slot: u32,
    pub(crate) cut: u64,
}

impl Key {
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = str::from_utf8(text).ok()?.split('/');
        let mut next =
            |width: usize| u64::from_str_radix(parts.next().filter(|it| it.len() == width)?, 16).ok();
        let key = Self { file: next(12)?, slot: next(6)?.try_into().ok()?, cut: next(12)? };
        parts.next().is_none().then_some(key)
    }
}

/// Names the last complete cut.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// See [`FORMAT`].
    pub format: u32,
    /// A random number from the first cut. It tells these files from those of another cluster with the same election.
    pub origin: u64,
    /// It is 0 while the first cut is incomplete.
    pub cut: u64,
    /// When the cut was taken, in seconds since 1970.
    pub time: i64,
    /// The size of all files.
    pub bytes: u64,
    /// The number of entries.
    pub count: u64,
    /// The wrapping sum of a [term](Hash::term) for each slot.
    pub(crate) checksum: u64,
    /// A file's number is never used again.
    pub(crate) next_file: u64,
    /// The fencing token of the last transaction's writer, and how many that one has written. No two transactions have the same pair.
    pub(crate) writer: i64,
    pub(crate) sequence: u64,
}

/// The first half of a SHA-256. Clients choose the contents, so they must not be able to make a change look like none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hash([u8; 16]);

impl Hash {
    /// The hash of a block or an entry.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(digest(&SHA256, bytes).as_ref().first_chunk().copied().unwrap_or_default())
    }

    /// What a slot with this content adds to the checksum.
    pub(crate) fn term(self, file: u64, slot: u32) -> u64 {
        let placed = Self::of(&[&file.to_be_bytes()[..], &slot.to_be_bytes(), &self.0].concat());
        u64::from_be_bytes(placed.0.first_chunk().copied().unwrap_or_default())
    }
}

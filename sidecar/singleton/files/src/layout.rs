//! The keys of formats 2 and 3.
//!
//! Format 3 adds extended attributes, FIFOs and the set-ID bits of files. A head has it only while the state has one of those, so version
//! 0.5.0 can read all other states.
//!
//! A change may not fit into one transaction, and the writer can die between two of them. So a key's name includes the cut that created
//! it, and the key `head` names the last complete cut. Every revision of the keyspace therefore holds one whole state.
//!
//! | Key under `outrigger.dev/files/ELECTION/` | Value |
//! | --- | --- |
//! | `head` | [`Head`], as JSON |
//! | `hold` | No new run starts, because an adoption is being undone: the token of the last run, and the RaftCluster's mark |
//! | `import` | It has a lease while an import runs. During an adoption it has none, and names the stage and the mark |
//! | `owner` | On Kubernetes, the mark of the RaftCluster that has stored, imported or accepted the files |
//! | `run` | The token and the host of the last run or import, as JSON |
//! | `t` GENERATION FILE INDEX CUT | A [record](crate::record) with 128 KiB of a file. Index 0 has its entry too |
//! | `t` GENERATION `~` CUT PART | A record with the small changes of a cut |
//! | `versions` | The latest versions of the program, as JSON |
//!
//! The state is the latest version of each chunk, followed by those changes of the log that are later than that version. An import writes
//! a new *generation*, which shares no key with the previous one. Every member keeps all names in memory, so the numbers are written in base 64 without
//! separators. They have fixed widths, so a range read returns the head, the chunks and the log in that order.

use outrigger_settings::singleton::ELECTION;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use crate::root::Root;

/// The latest version of the layout.
pub const FORMAT: u32 = 3;
/// The first version with these keys.
pub(crate) const FORMAT_2: u32 = 2;
/// What the keys of every election's files begin with.
pub const ALL_FILES: &str = "outrigger.dev/files/";
/// The unit in which files are compared.
pub const BLOCK_BYTES: u64 = 4 << 10;
/// The unit in which files are stored outside the log. With it, 20 GiB take 163,840 keys.
pub const CHUNK_BYTES: u64 = 128 << 10;
/// What the quota counts for a key beside its value: the name, and 80 bytes for the version.
pub(crate) const KEY_BYTES: u64 = 180;
/// In ascending order.
const DIGITS: &[u8; 64] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz~";
/// The digits of a generation, and of a file, an index and a cut. With them, a chunk's name in a RaftCluster has 44 bytes.
const GENERATION_WIDTH: usize = 3;
const CHUNK_WIDTHS: [usize; 3] = [7, 4, 7];
/// Those of a cut and a part.
const LOG_WIDTHS: [usize; 2] = [7, 4];

/// Why the keys are no state.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// A later release has written them.
    #[error(
        "the files are stored in format {0}, and this version reads up to format {FORMAT}: use the version that wrote them"
    )]
    Newer(u64),
    /// Keys were changed or deleted by another client.
    #[error(
        "the stored files are damaged, because {0}: restore a backup, or pass an earlier revision or the last leader's directory to \
         `outrigger files import --replace`"
    )]
    Damaged(String),
}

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
        // Every member keeps all keys in memory, so the usual election gets a short name.
        let name: String =
            if election == ELECTION { "_".to_owned() } else { election.bytes().map(escape).collect() };
        Self { prefix: format!("{ALL_FILES}{name}/") }
    }

    /// The keys of the election to which this key belongs.
    #[must_use]
    pub fn containing(key: &[u8]) -> Option<Self> {
        let (name, _) = str::from_utf8(key).ok()?.strip_prefix(ALL_FILES)?.split_once('/')?;
        Some(Self { prefix: format!("{ALL_FILES}{name}/") })
    }

    /// What all keys begin with.
    #[must_use]
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The first name after all keys.
    #[must_use]
    pub fn end(&self) -> String {
        format!("{}0", self.prefix.trim_end_matches('/'))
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

    /// The key that keeps new runs from starting, without fencing the current one.
    #[must_use]
    pub fn hold(&self) -> String {
        format!("{}hold", self.prefix)
    }

    /// The key that says whose files these are.
    #[must_use]
    pub fn owner(&self) -> String {
        format!("{}owner", self.prefix)
    }

    /// The key that lists the program's versions.
    #[must_use]
    pub fn versions(&self) -> String {
        format!("{}versions", self.prefix)
    }

    /// What the keys of a generation begin with.
    #[must_use]
    pub fn generation(&self, generation: u64) -> String {
        format!("{}t{}", self.prefix, digits([generation], [GENERATION_WIDTH]))
    }

    /// The first name of any generation's keys, including those of format 1, and the first name after them.
    pub(crate) fn generations(&self) -> [String; 2] {
        [format!("{}slots/", self.prefix), format!("{}u", self.prefix)]
    }

    pub(crate) fn name(&self, generation: u64, key: Key) -> String {
        let prefix = self.generation(generation);
        match key {
            Key::Chunk { chunk: ChunkId { file, index }, cut } => {
                format!("{prefix}{}", digits([file, index, cut], CHUNK_WIDTHS))
            }
            Key::Log { cut, part } => format!("{prefix}~{}", digits([cut, part], LOG_WIDTHS)),
        }
    }
}

/// A chunk of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChunkId {
    /// The file's number.
    pub file: u64,
    /// Its position in the file, in chunks.
    pub index: u64,
}

impl ChunkId {
    /// The chunk that has this byte of a file.
    #[must_use]
    pub const fn at(file: u64, offset: u64) -> Self {
        Self { file, index: offset / CHUNK_BYTES }
    }

    /// All chunks of a file.
    #[must_use]
    pub const fn all_of(file: u64) -> std::ops::Range<Self> {
        Self { file, index: 0 }..Self { file, index: u64::MAX }
    }

    /// The chunks that lie wholly within these bytes of a file.
    #[must_use]
    pub fn within(file: u64, range: &std::ops::Range<u64>) -> std::ops::Range<Self> {
        let first = Self { file, index: range.start.div_ceil(CHUNK_BYTES) };
        first..Self::at(file, range.end).max(first)
    }

    /// The next chunk of the file.
    #[must_use]
    pub const fn after(self) -> Self {
        Self { index: self.index + 1, ..self }
    }

    /// Its first byte in the file.
    #[must_use]
    pub const fn offset(self) -> u64 {
        self.index * CHUNK_BYTES
    }
}

/// A key of a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Chunk { chunk: ChunkId, cut: u64 },
    Log { cut: u64, part: u64 },
}

impl Key {
    /// Reads what follows the generation's prefix.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        if let Some([cut, part]) = text.strip_prefix(b"~").and_then(|rest| numbers(rest, LOG_WIDTHS)) {
            return Some(Self::Log { cut, part });
        }
        numbers(text, CHUNK_WIDTHS)
            .map(|[file, index, cut]| Self::Chunk { chunk: ChunkId { file, index }, cut })
    }

    pub(crate) const fn cut(self) -> u64 {
        let (Self::Chunk { cut, .. } | Self::Log { cut, .. }) = self;
        cut
    }
}

fn digits<const N: usize>(numbers: [u64; N], widths: [usize; N]) -> String {
    let places = numbers
        .into_iter()
        .zip(widths)
        .flat_map(|(number, width)| (0..width).rev().map(move |place| number >> (6 * place)));
    places.filter_map(|value| DIGITS.get(value as usize % 64).copied().map(char::from)).collect()
}

fn numbers<const N: usize>(mut text: &[u8], widths: [usize; N]) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for (number, width) in numbers.iter_mut().zip(widths) {
        for digit in text.split_off(..width)? {
            *number = *number << 6 | DIGITS.binary_search(digit).ok()? as u64;
        }
    }
    text.is_empty().then_some(numbers)
}

/// What the writer remembers about a key that is part of the state.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Stored {
    pub(crate) cut: u64,
    /// What the key adds to the checksum.
    pub(crate) term: u64,
    /// What the quota counts for it.
    pub(crate) bytes: u64,
}

impl Stored {
    /// The term is the beginning of the SHA-256 of the key's numbers and its value.
    pub(crate) fn new(key: Key, value: &[u8]) -> Self {
        let numbers = match key {
            Key::Chunk { chunk, cut } => [chunk.file, chunk.index, cut],
            Key::Log { cut, part } => [0, part, cut],
        };
        let mut digest = Context::new(&SHA256);
        digest.update(numbers.map(u64::to_be_bytes).as_flattened());
        digest.update(value);
        let term = u64::from_be_bytes(digest.finish().as_ref().first_chunk().copied().unwrap_or_default());
        Self { cut: key.cut(), term, bytes: value.len() as u64 + KEY_BYTES }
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
    /// The wrapping sum of a term for each key.
    pub(crate) checksum: u64,
    /// A file's number is never used again within a generation.
    pub(crate) next_file: u64,
    /// The fencing token of the last transaction's writer, and how many that one has written. No two transactions have the same pair.
    pub writer: i64,
    pub(crate) sequence: u64,
    /// The generation that has the state. It is 0 in format 1.
    #[serde(default)]
    pub generation: u64,
    /// The log's records of earlier cuts do not count.
    #[serde(default)]
    pub(crate) log_start: u64,
    /// How much of the quota these files may take. The writers of other elections leave that much free.
    #[serde(default)]
    pub reserved: u64,
    /// The directory itself. Version 0.5.0 drops it, which leaves each node's directory as it is.
    #[serde(default)]
    pub(crate) root: Root,
}

impl Head {
    /// The head before the first cut. `origin` is a random number.
    #[must_use]
    pub fn empty(origin: u64) -> Self {
        Self { origin, ..Self::default() }
    }

    /// Reads the value of the head's key.
    ///
    /// # Errors
    /// If it is invalid, or of a later format.
    pub fn parse(value: &[u8]) -> Result<Self, LoadError> {
        let json: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
        let format = json.get("format").and_then(serde_json::Value::as_u64).unwrap_or_default();
        if format > FORMAT.into() {
            return Err(LoadError::Newer(format));
        }
        serde_json::from_value(json).map_err(|_| LoadError::Damaged("their head is invalid".to_owned()))
    }

    /// Whether its state is a generation of keys. One of format 1 must be converted, and an empty head has none.
    #[must_use]
    pub const fn has_generation(&self) -> bool {
        self.format >= FORMAT_2
    }

    /// How much of the quota others must leave to these files. Format 1 reserves nothing, and takes about the files' size.
    #[must_use]
    pub fn share_of_quota(&self) -> u64 {
        if self.has_generation() { self.reserved } else { self.reserved.max(self.bytes) }
    }
}

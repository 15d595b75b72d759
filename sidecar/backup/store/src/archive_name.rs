//! The names of bases and segments. They sort by chain, and then by their last entry.

use std::fmt;
use std::str::Split;

use time::OffsetDateTime;
use time::macros::format_description;

use crate::Stored;
use crate::name::{Checksum, Mark};

const RECIPIENTS: &str = ".to-";

/// Where the bases are, given the folder of a cluster ID.
#[must_use]
pub fn base_folder(cluster: &str) -> String {
    format!("{cluster}/base")
}

/// Where the segments are, given the folder of a cluster ID.
#[must_use]
pub fn log_folder(cluster: &str) -> String {
    format!("{cluster}/log")
}

/// A Unix time in milliseconds, in RFC 3339.
#[must_use]
pub fn time_text(millis: i64) -> String {
    let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(millis) * 1_000_000).ok();
    time.and_then(|time| time.format(format).ok()).unwrap_or_default()
}

/// A position in an archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    /// The chain: a run of entries without a gap. A later chain has a higher number.
    pub chain: u64,
    /// The last entry.
    pub index: u64,
    /// The revision after it. In a segment that was written while catching up, an earlier one.
    pub revision: i64,
    /// When it was seen, as a Unix time.
    pub millis: i64,
}

impl Point {
    /// Sorts just before the keys of the segments that end at or after this entry.
    #[must_use]
    pub fn offset(self, cluster: &str) -> String {
        format!("{}/{:013}-{:020}", log_folder(cluster), self.chain, self.index)
    }

    fn stem(self) -> String {
        format!("{:013}-{:020}-{}-{}", self.chain, self.index, self.revision, self.millis)
    }

    /// Also returns the fields that follow.
    fn parse(name: &str) -> Option<(Self, Split<'_, char>)> {
        let mut fields = name.split('.').next()?.split('-');
        let (chain, index) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let (revision, millis) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        Some((Self { chain, index, revision, millis }, fields))
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {} at {}", self.revision, time_text(self.millis))
    }
}

/// A state from which the log is replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Base {
    /// Its position.
    pub point: Point,
    /// Its file.
    pub file: Stored,
}

impl Base {
    /// The key of a new base in the folder of a cluster ID.
    #[must_use]
    pub fn key(
        cluster: &str,
        point: Point,
        checksum: Checksum,
        recipients: Option<&str>,
        mark: Option<Mark<'_>>,
    ) -> String {
        let mut name = checksum.after(&point.stem());
        name.extend(recipients.map(|fingerprint| format!("{RECIPIENTS}{fingerprint}")));
        format!("{}/{}.base", base_folder(cluster), mark.map_or(name.clone(), |mark| mark.after(&name)))
    }

    /// The fingerprint of the keys that it is encrypted to. `None` if it is plaintext, or if its name has no fingerprint.
    #[must_use]
    pub fn recipients(&self) -> Option<&str> {
        self.file.key.rsplit('/').next()?.split_once(RECIPIENTS)?.1.split('.').next()
    }

    /// `None` for any other file.
    #[must_use]
    pub fn parse(file: &Stored) -> Option<Self> {
        let (_, name) = file.key.strip_suffix(".base")?.rsplit_once("/base/")?;
        Checksum::of(name).filter(|_| !name.contains('/'))?;
        Some(Self { point: Point::parse(name)?.0, file: file.clone() })
    }
}

/// A run of committed entries. An empty one starts a chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    /// Its last entry.
    pub end: Point,
    /// The index before its first entry.
    pub after: u64,
    /// The term of its last entry.
    pub term: u64,
    /// The checksum of its last entry.
    pub entry_checksum: u32,
    /// Whether one of its entries decides an earlier one, so that a replay must read it first.
    pub has_decisions: bool,
    /// The checksum of the file.
    pub checksum: Checksum,
}

impl Segment {
    /// Its key in the folder of a cluster ID.
    #[must_use]
    pub fn key(&self, cluster: &str) -> String {
        let Self { end, after, term, entry_checksum, has_decisions, checksum } = self;
        let stem = format!("{}-{after}-{term}-{entry_checksum}-{}", end.stem(), u8::from(*has_decisions));
        format!("{}/{}.log", log_folder(cluster), checksum.after(&stem))
    }

    /// `None` for any other file.
    #[must_use]
    pub fn parse(key: &str) -> Option<Self> {
        let (cluster, name) = key.rsplit_once("/log/")?;
        let (end, mut fields) = Point::parse(name)?;
        let segment = Self {
            end,
            after: fields.next()?.parse().ok()?,
            term: fields.next()?.parse().ok()?,
            entry_checksum: fields.next()?.parse().ok()?,
            has_decisions: fields.next()? == "1",
            checksum: Checksum::of(name)?,
        };
        (segment.key(cluster) == key).then_some(segment)
    }
}

//! A view as bytes and back.
//!
//! A snapshot has the rows that stood at the compacted revision and were written before it, and then every write since, in order.
//! Restoring is replaying: the rows go through the same function as those of commands. Rows that wait to be swept are left out.
//! Each chunk begins with its kind, and can be decoded alone:
//!
//! | kind | content |
//! | --- | --- |
//! | 1 header | format `u8`, revision `i64`, compacted revision `i64` |
//! | 2 leases | repeated: id `i64`, TTL in seconds `i64`, index of the entry that granted it `u64` |
//! | 3 alarms | repeated: kind `u8`, member `u64` |
//! | 4 rows from before | repeated: length `u32`, row (its form is in `row`) |
//! | 5 writes since | repeated: length `u32`, row |
//! | 6 the application's log | what it may cost, and three times number, term and save: the last command that is dropped, the saved state, the one that is being saved; `u64` each, zeros for none |
//! | 7 commands of the application | repeated: term, the caller's member and call, time and seed `u64`, skipped `u8`, length `u32`, command; the first follows the last one that is dropped |
//! | 8 the application's saved state | repeated: length `u32`, bytes |
//! | 9 the state that is being saved | as 8 |
//! | 10 summary | one `HistorySummary` in protobuf encoding |
//! | 12 auth | repeated: length `u32`, an `AuthRecord` in protobuf encoding |
//! | 13 time and hold | once the application's log has had a stamp or a hold: the time of the last command, the id of the hold and its command, `u64` each, zeros for no hold |
//! | 14 blocked commands | repeated: the id of its hold `u64`, the end of the block `u64`, length `u32`, command |
//! | 15 lost keys | repeated: length `u32`, a live key whose value is lost |
//! | 16 application versions | [`crate::app_log::Versions::encode`], if there are any |
//! | 17 idempotency keys | repeated: length `u32`, a [`crate::app_log::KeyRecords`] in protobuf encoding |
//! | 11 end | how many leases, alarms, rows, writes, commands, bytes of both states, bytes of the summary, auth records, records of kinds 13, 14, 16 and 17, and lost keys: `u64` each |
//!
//! Numbers are little-endian. The kinds come in the order of the table, and nothing follows the end: a snapshot that lost
//! chunks is refused. The store of the chunks must detect bit rot.
//!
//! The format number is 5 once the table of idempotency keys is in use. Until then it is 4, which has no kind 17. `legacy` reads the lower ones.
//!
//! Rows may refer to value files. The snapshot file then has format version 2. A row with the file ID 0 has had its value left out.
//!
//! A released layout must not change. Another layout needs a new format number and a new feature level.

mod expand;
mod legacy;
mod read;
mod restore;
mod write;

pub use expand::{ExpandedChunk, with_stored_values};
pub(super) use restore::restore;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Header,
    Leases,
    Alarms,
    Before,
    Since,
    AppLog,
    AppCommands,
    AppSaved,
    AppSaving,
    Summary,
    Auth,
    AppTimeAndHold,
    AppBlocked,
    Lost,
    AppVersions,
    AppKeys,
    End,
}

/// The format number of a snapshot without idempotency keys.
const FORMAT: u8 = 4;
/// The format number of a snapshot that has [`Kind::AppKeys`].
const FORMAT_WITH_KEYS: u8 = 5;

impl Kind {
    /// In the order of their bytes, which start at 1.
    const ALL: [Self; 17] = [
        Self::Header,
        Self::Leases,
        Self::Alarms,
        Self::Before,
        Self::Since,
        Self::AppLog,
        Self::AppCommands,
        Self::AppSaved,
        Self::AppSaving,
        Self::Summary,
        Self::End,
        Self::Auth,
        Self::AppTimeAndHold,
        Self::AppBlocked,
        Self::Lost,
        Self::AppVersions,
        Self::AppKeys,
    ];

    /// The kind of a chunk that starts with this byte.
    fn of(byte: u8) -> Option<Self> {
        Self::ALL.get(usize::from(byte).checked_sub(1)?).copied()
    }

    /// The byte that a chunk of this kind starts with.
    fn byte(self) -> u8 {
        let byte = (1..).zip(Self::ALL).find_map(|(byte, kind)| (kind == self).then_some(byte));
        assert!(byte.is_some(), "every kind of chunk has a byte");
        byte.unwrap_or_default()
    }
}

/// The format number in a snapshot's first chunk.
fn format_of(header: &[u8]) -> Option<u8> {
    header.get(1).copied()
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    leases: u64,
    alarms: u64,
    before: u64,
    since: u64,
    app_commands: u64,
    app_state_bytes: u64,
    summary_bytes: u64,
    auth: u64,
    /// Records of the kinds [`Kind::AppTimeAndHold`], [`Kind::AppBlocked`], [`Kind::AppVersions`] and [`Kind::AppKeys`].
    app_records: u64,
    lost: u64,
}

impl Counts {
    /// The content of the end chunk.
    fn encode(self) -> Vec<u8> {
        let Self {
            leases,
            alarms,
            before,
            since,
            app_commands,
            app_state_bytes,
            summary_bytes,
            auth,
            app_records,
            lost,
        } = self;
        [leases, alarms, before, since, app_commands, app_state_bytes, summary_bytes, auth, app_records, lost]
            .iter()
            .flat_map(|count| count.to_le_bytes())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fixture cannot show this, because a new kind of chunk may be written only for new data.
    #[test]
    fn released_layouts_gain_no_kinds_of_chunks() {
        let bytes: Vec<u8> = (0..=u8::MAX).filter_map(Kind::of).map(Kind::byte).collect();
        assert_eq!(bytes, Vec::from_iter(1..=17), "these formats are released: add one at level 5");
        assert_eq!((FORMAT, FORMAT_WITH_KEYS), (4, 5));
    }
}

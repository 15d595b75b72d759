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
//! | 7 commands of the application | repeated: term `u64`, the caller's member and call `u64`, length `u32`, command; the first follows the last one that is dropped |
//! | 8 the application's saved state | repeated: length `u32`, bytes |
//! | 9 the state that is being saved | as 8 |
//! | 10 end | how many leases, alarms, rows, writes, commands, bytes of both states: `u64` each |
//!
//! Numbers are little-endian. A kind never follows a higher one, and nothing follows the end: a snapshot that lost
//! chunks is refused. The store of the chunks must detect bit rot.
//!
//! That is the second layout. The first one has the same format number, header and rows, and these kinds:
//!
//! | kind | content |
//! | --- | --- |
//! | 1 header | as above |
//! | 2 leases | repeated: id `i64`, TTL in seconds `i64` |
//! | 3 rows from before | as 4 above |
//! | 4 writes since | as 5 above |
//! | 5 end | how many leases, rows, writes: `u64` each |
//!
//! The third layout has format number 2. It is written only for a view with a summary of compacted history or with auth state, both
//! of which need feature level 2. Kinds 1 to 9 are those of the second layout:
//!
//! | kind | content |
//! | --- | --- |
//! | 10 summary | one `HistorySummary` in protobuf encoding |
//! | 12 auth | repeated: length `u32`, an `AuthRecord` in protobuf encoding; these chunks come before the end |
//! | 11 end | as in the second layout, then the bytes of the summary `u64`, and the number of auth records `u64` unless it is 0 |
//!
//! The fourth layout has format number 3. It is written only once the application's log has had a stamp or a hold, which need feature level 2.
//! It is the third layout with these changes:
//!
//! | kind | content |
//! | --- | --- |
//! | 7 commands of the application | repeated: term, the caller's member and call, time and seed `u64`, skipped `u8`, length `u32`, command |
//! | 13 time and hold | the time of the last command, the id of the hold and its command: `u64` each, zeros for no hold; follows the auth chunks |
//! | 14 blocked commands | repeated: the id of its hold `u64`, the end of the block `u64`, length `u32`, command |
//! | 11 end | as in the third layout, but always with the number of auth records, then the number of records of kinds 13 and 14 `u64` |
//!
//! The fifth layout has format number 4, and is always written from feature level 3 on. A row may have the file ID 0, which means that its value
//! was left out. It is the fourth layout with these changes:
//!
//! | kind | content |
//! | --- | --- |
//! | 13 time and hold | only once the application's log has had a stamp or a hold |
//! | 15 lost keys | repeated: length `u32`, a live key whose value is lost; follows kind 14 |
//! | 16 application versions | [`crate::app_log::Versions::encode`], if there are any; one record, counted with kinds 13 and 14 |
//! | 11 end | as in the fourth layout, then the number of lost keys `u64` |
//!
//! The sixth layout has format number 5. It is written once the table of idempotency keys is in use, which needs feature level 4.
//! It is the fifth layout with one more kind:
//!
//! | kind | content |
//! | --- | --- |
//! | 17 idempotency keys | repeated: length `u32`, a [`crate::app_log::KeyRecords`] in protobuf encoding; counted with kinds 13 and 14 |
//!
//! From feature level 2 on, rows of kinds 4 and 5 may refer to value files. The snapshot file then has format version 2.
//!
//! A released layout must not change. Another layout needs a new format number and a new feature level.

mod expand;
mod read;
mod write;

pub use expand::ExpandedChunk;
pub(super) use read::restore;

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

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Layout {
    /// Written at feature level 0.
    First,
    #[default]
    Second,
    Third,
    Fourth,
    Fifth,
    Sixth,
}

impl Layout {
    /// The format number in the header.
    const fn format(self) -> u8 {
        match self {
            Self::First | Self::Second => 1,
            Self::Third => 2,
            Self::Fourth => 3,
            Self::Fifth => 4,
            Self::Sixth => 5,
        }
    }

    /// The byte that a chunk of each kind starts with.
    const fn kinds(self) -> &'static [(u8, Kind)] {
        match self {
            Self::First => {
                &[(1, Kind::Header), (2, Kind::Leases), (3, Kind::Before), (4, Kind::Since), (5, Kind::End)]
            }
            Self::Second => &[
                (1, Kind::Header),
                (2, Kind::Leases),
                (3, Kind::Alarms),
                (4, Kind::Before),
                (5, Kind::Since),
                (6, Kind::AppLog),
                (7, Kind::AppCommands),
                (8, Kind::AppSaved),
                (9, Kind::AppSaving),
                (10, Kind::End),
            ],
            Self::Third => &[
                (1, Kind::Header),
                (2, Kind::Leases),
                (3, Kind::Alarms),
                (4, Kind::Before),
                (5, Kind::Since),
                (6, Kind::AppLog),
                (7, Kind::AppCommands),
                (8, Kind::AppSaved),
                (9, Kind::AppSaving),
                (10, Kind::Summary),
                (12, Kind::Auth),
                (11, Kind::End),
            ],
            Self::Fourth | Self::Fifth | Self::Sixth => &[
                (1, Kind::Header),
                (2, Kind::Leases),
                (3, Kind::Alarms),
                (4, Kind::Before),
                (5, Kind::Since),
                (6, Kind::AppLog),
                (7, Kind::AppCommands),
                (8, Kind::AppSaved),
                (9, Kind::AppSaving),
                (10, Kind::Summary),
                (12, Kind::Auth),
                (13, Kind::AppTimeAndHold),
                (14, Kind::AppBlocked),
                (15, Kind::Lost),
                (16, Kind::AppVersions),
                (17, Kind::AppKeys),
                (11, Kind::End),
            ],
        }
    }

    fn kind_of(self, byte: u8) -> Option<Kind> {
        let kind = self.kinds().iter().find_map(|(number, kind)| (*number == byte).then_some(*kind));
        kind.filter(|kind| !matches!(kind, Kind::Lost | Kind::AppVersions) || self >= Self::Fifth)
            .filter(|kind| *kind != Kind::AppKeys || self >= Self::Sixth)
    }

    fn byte_of(self, kind: Kind) -> u8 {
        let found = self.kinds().iter().find(|(_, known)| *known == kind);
        assert!(found.is_some(), "a view is written only in a layout that holds all of it");
        found.map_or(0, |(byte, _)| *byte)
    }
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
    fn encode(self, layout: Layout) -> Vec<u8> {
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
        let counts: &[u64] = match layout {
            Layout::First => &[leases, before, since],
            Layout::Second => &[leases, alarms, before, since, app_commands, app_state_bytes],
            Layout::Third | Layout::Fourth | Layout::Fifth | Layout::Sixth => {
                &[leases, alarms, before, since, app_commands, app_state_bytes, summary_bytes]
            }
        };
        let is_fourth = layout >= Layout::Fourth;
        let auth = (auth > 0 || is_fourth).then_some(&auth);
        counts
            .iter()
            .chain(auth)
            .chain(is_fourth.then_some(&app_records))
            .chain((layout >= Layout::Fifth).then_some(&lost))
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
        for (layout, format, last_kind) in [
            (Layout::First, 1, 5),
            (Layout::Second, 1, 10),
            (Layout::Third, 2, 12),
            (Layout::Fourth, 3, 14),
            (Layout::Fifth, 4, 16),
            (Layout::Sixth, 5, 17),
        ] {
            let kinds: Vec<u8> = (0..=u8::MAX).filter(|byte| layout.kind_of(*byte).is_some()).collect();
            assert_eq!(
                kinds,
                Vec::from_iter(1..=last_kind),
                "{layout:?} is released: add a layout at level 5"
            );
            assert_eq!(layout.format(), format, "{layout:?}");
        }
    }
}

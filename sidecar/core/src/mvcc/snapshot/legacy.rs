//! Reads the snapshot layouts that are no longer written, by converting each chunk to the current layout.
//!
//! | layout | format | kinds | difference from the next layout |
//! | --- | --- | --- | --- |
//! | fourth | 3 | 1 to 14 | Kind 13 is always there. The end has no number of lost keys |
//! | third | 2 | 1 to 12 | Commands have no time, seed and flag. There is a summary or auth state. The end stops after the number of auth records, which is left out if it is 0 |
//! | second | 1 | 1 to 10 | The end is kind 10, and stops after the bytes of both states |
//! | first | 1 | 1 to 5 | The kinds are header, leases, rows from before, writes since, and end. A lease has no index. The end counts leases, rows and writes |

use std::borrow::Cow;

use super::super::state::view::View;
use super::super::values::spill::Spill;
use super::read::{Restoring, UNKNOWN_KIND, take_bytes};
use super::{Counts, FORMAT, Kind};
use crate::values::ValueFiles;

/// The record of an application's log that was never used, which the first layout lacks.
const UNUSED_APP_LOG: [u8; 80] = [0; 80];
/// The id and the TTL.
const FIRST_LEASE_BYTES: usize = 16;
/// The term and the caller.
const COMMAND_HEAD_BYTES: usize = 24;
/// The time, the seed and the flag of a command that has none of them.
const NO_STAMP: [u8; 17] = [0; 17];

/// Rebuilds a view from a snapshot of an old format.
///
/// The header does not tell the first two layouts apart, so each chunk goes to every layout that has accepted the chunks before it. Their end
/// chunks differ, so at most one accepts the whole snapshot. No row is valid in both, so none is held twice.
pub(super) struct Reader {
    candidates: Vec<(Layout, Restoring)>,
}

impl Reader {
    /// The reader for a header's format number, if that is an old one.
    pub(super) fn of(format: u8) -> Option<Self> {
        let layouts: &[Layout] = match format {
            1 => &[Layout::First, Layout::Second],
            2 => &[Layout::Third],
            3 => &[Layout::Fourth],
            _ => return None,
        };
        Some(Self { candidates: layouts.iter().map(|layout| (*layout, Restoring::default())).collect() })
    }

    /// Reads the chunk that starts with `byte`.
    pub(super) fn chunk(
        &mut self,
        byte: u8,
        records: &[u8],
        files: &ValueFiles,
        spill: &mut Spill,
    ) -> Result<(), &'static str> {
        let mut last_error = "";
        self.candidates.retain_mut(|(layout, restoring)| {
            let read = layout.kind_of(byte).ok_or(UNKNOWN_KIND).and_then(|kind| {
                let converted = layout.convert(kind, records, restoring)?;
                if (*layout, kind) == (Layout::First, Kind::End) {
                    restoring.chunk(Kind::AppLog, &UNUSED_APP_LOG, files, spill)?;
                }
                restoring.chunk(kind, &converted, files, spill)
            });
            read.inspect_err(|error| last_error = *error).is_ok()
        });
        if self.candidates.is_empty() { Err(last_error) } else { Ok(()) }
    }

    /// The view, if the end chunk was read.
    pub(super) fn finish(self) -> Option<View> {
        self.candidates.into_iter().find_map(|(_, restoring)| restoring.finish())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Layout {
    First,
    Second,
    Third,
    Fourth,
}

impl Layout {
    fn kind_of(self, byte: u8) -> Option<Kind> {
        match (self, byte) {
            (Self::First, 3) => Some(Kind::Before),
            (Self::First, 4) => Some(Kind::Since),
            (Self::First, 5) | (Self::Second, 10) => Some(Kind::End),
            (Self::First, ..=2) | (Self::Second, ..=9) | (Self::Third, ..=12) | (Self::Fourth, ..=14) => {
                Kind::of(byte)
            }
            _ => None,
        }
    }

    /// A chunk's records in the current layout. `read` has the chunks before it.
    fn convert<'a>(
        self,
        kind: Kind,
        records: &'a [u8],
        read: &Restoring,
    ) -> Result<Cow<'a, [u8]>, &'static str> {
        let converted = if kind == Kind::Header {
            [&[FORMAT], records.get(1..).unwrap_or_default()].concat()
        } else if kind == Kind::Leases && self == Self::First {
            // The index of the grant is 0. A lease that is cut off stays too short.
            records.chunks(FIRST_LEASE_BYTES).flat_map(|lease| [lease, &[0; 8]].concat()).collect()
        } else if kind == Kind::AppCommands && self < Self::Fourth {
            with_empty_stamps(records)?
        } else if kind == Kind::End {
            self.check_end(records, read)?;
            read.counts.encode()
        } else {
            return Ok(Cow::Borrowed(records));
        };
        Ok(Cow::Owned(converted))
    }

    /// Checks that the end chunk counts what was read. The layout has no kind of chunk for what it does not count.
    fn check_end(self, records: &[u8], read: &Restoring) -> Result<(), &'static str> {
        let Counts { leases, before, since, auth, app_records, .. } = read.counts;
        let first_counts = |count: usize| read.counts.encode().into_iter().take(8 * count).collect();
        let expected: Vec<u8> = match self {
            Self::First => [leases, before, since].into_iter().flat_map(u64::to_le_bytes).collect(),
            Self::Second => first_counts(6),
            Self::Third if auth > 0 => first_counts(8),
            Self::Third if read.view.summary.is_some() => first_counts(7),
            Self::Third => return Err("the summary or the auth state is missing"),
            Self::Fourth if app_records > 0 => first_counts(9),
            Self::Fourth => return Err("the application's time is missing"),
        };
        if records == expected { Ok(()) } else { Err("the end does not count the records before it") }
    }
}

fn with_empty_stamps(mut rest: &[u8]) -> Result<Vec<u8>, &'static str> {
    let mut converted = Vec::with_capacity(rest.len());
    while !rest.is_empty() {
        let (head, tail) =
            rest.split_at_checked(COMMAND_HEAD_BYTES).ok_or("a command of the application is cut off")?;
        rest = tail;
        take_bytes(&mut rest)?;
        let (command, _) = tail.split_at(tail.len() - rest.len());
        converted.extend([head, &NO_STAMP, command].into_iter().flatten());
    }
    Ok(converted)
}

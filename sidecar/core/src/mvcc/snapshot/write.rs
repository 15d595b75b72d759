//! From a view to chunks.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use outrigger_mutants::mutant;

use super::super::commands::alarm_command::AlarmKind;
use super::super::commands::auto_compact_command::HistorySummary;
use super::super::state::row::Row;
use super::super::state::view::View;
use super::super::stored::{rows_before, rows_since};
use super::{Counts, FORMAT, FORMAT_WITH_KEYS, Kind};
use crate::app_log::{AppLog, AppSnapshot, Applied, Blocked, KeyRecords};
use crate::auth::AuthRecord;
use crate::lease::Lease;
use crate::types::MemberId;
use crate::values::{Extent, NO_FILE, Owner as _, Unreadable, ValueId};

pub(super) const CHUNK_BYTES: usize = 256 * 1024;
/// The length field of a record.
pub(super) const LENGTH_BYTES: usize = 4;
/// The most that a command's record takes besides the command.
const APP_COMMAND_FIELDS_BYTES: usize = 5 * 8 + 1 + 4;
/// The idempotency keys are written in records of about this size.
const KEY_RECORD_BYTES: usize = 32 << 10;

/// One record of a chunk.
enum Record<'a> {
    Header,
    Lease(Lease),
    Alarm(AlarmKind, MemberId),
    Before(&'a Row),
    Since(&'a Row),
    AppLog,
    AppCommand(&'a Applied),
    /// A piece of the saved state, or of the one that is being saved.
    AppState(Kind, &'a Bytes),
    Summary(&'a HistorySummary),
    Auth(AuthRecord),
    AppTimeAndHold,
    AppBlocked(&'a Blocked),
    Lost(&'a Bytes),
    AppVersions,
    AppKeys(KeyRecords),
    End,
}

fn kept_commands(view: &View) -> impl Iterator<Item = &Applied> + Send + '_ {
    let last = view.app_log.last().number;
    view.app_log.after(0).filter(move |applied| applied.at.number < last || !mutant!(AppCommandForgotten))
}

fn pieces(state: Option<&Arc<AppSnapshot>>) -> impl Iterator<Item = &Bytes> + Send {
    state.into_iter().flat_map(|state| state.pieces())
}

impl View {
    /// The chunks of a snapshot, one at a time. A row larger than a chunk is a chunk of its own. May block.
    ///
    /// A stored value is left in its file if `is_durable` holds for the file's ID and the value's extent. All others are in the chunks.
    pub fn chunks_referring<'a>(
        &'a self,
        is_durable: impl Fn(u64, Extent) -> bool + Send + 'a,
    ) -> impl Iterator<Item = Result<Bytes, Unreadable>> + Send + 'a {
        chunks(self, Box::new(move |out, row| put_row(out, row, &is_durable)))
    }

    /// The chunks of a self-contained snapshot that leaves out these stored values. May block.
    pub fn chunks_without<'a>(
        &'a self,
        omitted: &'a BTreeSet<ValueId>,
    ) -> impl Iterator<Item = Result<Bytes, Unreadable>> + Send + 'a {
        let put = |out: &mut Vec<u8>, row: &Row| {
            let is_omitted = !omitted.is_empty() && row.is_stored() && omitted.contains(&row.id());
            put_self_contained(out, row, is_omitted)
        };
        chunks(self, Box::new(put))
    }
}

type PutRow<'a> = Box<dyn Fn(&mut Vec<u8>, &Row) -> Result<(), Unreadable> + Send + 'a>;

fn chunks<'a>(
    view: &'a View,
    put_row: PutRow<'a>,
) -> impl Iterator<Item = Result<Bytes, Unreadable>> + Send + 'a {
    let has_versions = !view.app_log.versions().is_empty() && !mutant!(AppVersionsForgotten);
    let records = std::iter::once(Record::Header)
        .chain(view.leases.iter().map(Record::Lease))
        .chain(view.alarms.iter().map(|(kind, member)| Record::Alarm(kind, member)))
        .chain(rows_before(view).map(Record::Before))
        .chain(rows_since(view).map(Record::Since))
        .chain(std::iter::once(Record::AppLog))
        .chain(kept_commands(view).map(Record::AppCommand))
        .chain(pieces(view.app_log.snapshot()).map(|piece| Record::AppState(Kind::AppSaved, piece)))
        .chain(
            pieces(view.app_log.saving())
                .filter(|_| !mutant!(AppSaveForgotten))
                .map(|piece| Record::AppState(Kind::AppSaving, piece)),
        )
        .chain(view.summary.as_deref().map(Record::Summary))
        .chain(view.auth.records().map(Record::Auth))
        .chain(view.app_log.is_stamped().then_some(Record::AppTimeAndHold))
        .chain(view.app_log.blocked().iter().map(Record::AppBlocked))
        .chain(view.lost.iter().map(Record::Lost))
        .chain(has_versions.then_some(Record::AppVersions))
        .chain(
            view.app_log
                .keys()
                .records(KEY_RECORD_BYTES)
                .filter(|_| !mutant!(KeysForgotten))
                .map(Record::AppKeys),
        )
        .chain(std::iter::once(Record::End));
    Chunks { view, put_row, records, pending: None, counts: Counts::default() }
}

struct Chunks<'a, I> {
    view: &'a View,
    put_row: PutRow<'a>,
    records: I,
    /// The record that did not fit the last chunk.
    pending: Option<(Kind, Vec<u8>)>,
    counts: Counts,
}

impl<'a, I: Iterator<Item = Record<'a>>> Chunks<'a, I> {
    /// Encodes a record into a buffer that is no longer needed.
    fn encode(&mut self, record: &Record<'a>, mut out: Vec<u8>) -> Result<(Kind, Vec<u8>), Unreadable> {
        out.clear();
        self.counts.add(record);
        let kind = match record {
            Record::Header => {
                put_header(&mut out, self.view);
                Kind::Header
            }
            Record::Lease(lease) => {
                put_lease(&mut out, lease);
                Kind::Leases
            }
            Record::Alarm(kind, member) => {
                put_alarm(&mut out, *kind, *member);
                Kind::Alarms
            }
            Record::Before(row) => {
                (self.put_row)(&mut out, row)?;
                Kind::Before
            }
            Record::Since(row) => {
                (self.put_row)(&mut out, row)?;
                Kind::Since
            }
            Record::AppLog => {
                put_app_log(&mut out, &self.view.app_log);
                Kind::AppLog
            }
            Record::AppState(kind, piece) => {
                put_bytes(&mut out, piece);
                *kind
            }
            Record::AppCommand(applied) => {
                put_app_command(&mut out, applied);
                Kind::AppCommands
            }
            Record::Summary(summary) => {
                out = prost::Message::encode_to_vec(*summary);
                self.counts.summary_bytes = out.len() as u64;
                Kind::Summary
            }
            Record::Auth(record) => {
                put_bytes(&mut out, &record.to_bytes());
                Kind::Auth
            }
            Record::AppTimeAndHold => {
                put_time_and_hold(&mut out, &self.view.app_log);
                Kind::AppTimeAndHold
            }
            Record::AppBlocked(blocked) => {
                put_blocked(&mut out, blocked);
                Kind::AppBlocked
            }
            Record::Lost(key) => {
                put_bytes(&mut out, key);
                Kind::Lost
            }
            Record::AppVersions => {
                out = self.view.app_log.versions().encode();
                Kind::AppVersions
            }
            Record::AppKeys(records) => {
                put_bytes(&mut out, &prost::Message::encode_to_vec(records));
                Kind::AppKeys
            }
            Record::End => {
                out = self.counts.encode();
                Kind::End
            }
        };
        Ok((kind, out))
    }
}

impl Counts {
    fn add(&mut self, record: &Record<'_>) {
        match record {
            Record::Lease(_) => self.leases += 1,
            Record::Alarm(..) => self.alarms += 1,
            Record::Before(_) => self.before += 1,
            Record::Since(_) => self.since += 1,
            Record::AppCommand(_) => self.app_commands += 1,
            Record::AppState(_, piece) => self.app_state_bytes += piece.len() as u64,
            Record::Auth(_) => self.auth += 1,
            Record::AppTimeAndHold | Record::AppBlocked(_) | Record::AppVersions | Record::AppKeys(_) => {
                self.app_records += 1
            }
            Record::Lost(_) => self.lost += 1,
            Record::Header | Record::AppLog | Record::Summary(_) | Record::End => {}
        }
    }
}

fn put_header(out: &mut Vec<u8>, view: &View) {
    let has_keys = !view.app_log.keys().is_unused() && !mutant!(KeysForgotten);
    out.put_u8(if has_keys { FORMAT_WITH_KEYS } else { FORMAT });
    out.put_i64_le(view.revision);
    out.put_i64_le(view.compacted);
}

fn put_lease(out: &mut Vec<u8>, lease: &Lease) {
    out.put_i64_le(lease.id.0);
    out.put_i64_le(lease.ttl_seconds);
    out.put_u64_le(lease.granted_at.0);
}

fn put_alarm(out: &mut Vec<u8>, kind: AlarmKind, member: MemberId) {
    out.put_u8(kind as u8);
    out.put_u64_le(member.0);
}

fn put_app_command(out: &mut Vec<u8>, applied: &Applied) {
    out.reserve_exact(APP_COMMAND_FIELDS_BYTES + applied.command.len());
    out.put_u64_le(applied.at.term.0);
    out.put_u64_le(applied.caller.member.0);
    out.put_u64_le(applied.caller.call);
    out.put_u64_le(applied.stamp.time_millis);
    out.put_u64_le(applied.stamp.seed);
    out.put_u8(applied.skipped.into());
    put_bytes(out, &applied.command);
}

fn put_time_and_hold(out: &mut Vec<u8>, log: &AppLog) {
    out.put_u64_le(log.time_millis());
    out.put_u64_le(log.hold().map_or(0, |hold| hold.id));
    out.put_u64_le(log.hold().map_or(0, |hold| hold.number));
}

fn put_blocked(out: &mut Vec<u8>, blocked: &Blocked) {
    out.put_u64_le(blocked.id);
    out.put_u64_le(blocked.until_millis);
    put_bytes(out, &blocked.command);
}

fn put_app_log(out: &mut Vec<u8>, log: &AppLog) {
    out.put_u64_le(log.limit_bytes());
    let state =
        |state: Option<&Arc<AppSnapshot>>| state.map(|state| (state.at, state.save)).unwrap_or_default();
    for (at, save) in [(log.before(), 0), state(log.snapshot()), state(log.saving())] {
        out.put_u64_le(at.number);
        out.put_u64_le(at.term.0);
        out.put_u64_le(save);
    }
}

fn put_row(out: &mut Vec<u8>, row: &Row, is_durable: impl Fn(u64, Extent) -> bool) -> Result<(), Unreadable> {
    match row.location().filter(|(file, extent)| is_durable(*file, *extent)) {
        Some((file, extent)) => put_referring(out, row, file, extent.offset),
        None => put_self_contained(out, row, false)?,
    }
    Ok(())
}

fn put_referring(out: &mut Vec<u8>, row: &Row, file: u64, offset: u32) {
    out.put_u32_le(u32::try_from(row.referring_len()).unwrap_or(u32::MAX));
    row.write_referring(out, file, offset);
}

/// Appends a row that needs no file of this member. An omitted value is one that the sender could not read.
pub(super) fn put_self_contained(out: &mut Vec<u8>, row: &Row, is_omitted: bool) -> Result<(), Unreadable> {
    if is_omitted {
        put_referring(out, row, NO_FILE, 0);
        return Ok(());
    }
    out.put_u32_le(u32::try_from(row.len()).unwrap_or(u32::MAX));
    row.write_with_value(out)
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    // They came with one request, which the API bounds far below 4 GiB.
    let len = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    out.reserve_exact(LENGTH_BYTES + bytes.len());
    out.put_u32_le(len);
    out.put_slice(bytes);
}

impl<'a, I: Iterator<Item = Record<'a>>> Iterator for Chunks<'a, I> {
    type Item = Result<Bytes, Unreadable>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_chunk().transpose()
    }
}

impl<'a, I: Iterator<Item = Record<'a>>> Chunks<'a, I> {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, Unreadable> {
        let (kind, first) = match self.pending.take() {
            Some(pending) => pending,
            None => {
                let Some(record) = self.records.next() else { return Ok(None) };
                self.encode(&record, Vec::new())?
            }
        };
        let mut chunk = Vec::with_capacity((first.len() + 1).max(if kind > Kind::Alarms { 4096 } else { 0 }));
        chunk.put_u8(kind.byte());
        chunk.put_slice(&first);
        let mut buffer = first;
        while let Some(record) = self.records.next() {
            let (next_kind, record) = self.encode(&record, buffer)?;
            if next_kind != kind || chunk.len() + record.len() > CHUNK_BYTES {
                self.pending = Some((next_kind, record));
                break;
            }
            chunk.put_slice(&record);
            buffer = record;
        }
        Ok(Some(chunk.into()))
    }
}

//! A number by which members compare what they hold.

use super::state::row::{Meta, Row};
use super::state::view::View;
use super::stored::rows_since;
use crate::app_log::{AppLog, Position};

/// A digest of everything that can be read from the view: equal states give equal digests, whatever their history.
///
/// It walks the whole state, so it also detects a damaged structure. It is not cryptographic.
pub(super) fn digest(view: &View) -> u64 {
    let mut digest = Digest(0);
    digest.number(view.revision);
    digest.number(view.compacted);
    if let Some(summary) = &view.summary {
        digest.bytes(&prost::Message::encode_to_vec(&**summary));
    }
    view.auth.records().for_each(|record| digest.bytes(&record.to_bytes()));
    for lease in view.leases.iter() {
        digest.number(lease.id.0);
        digest.number(lease.ttl_seconds);
        digest.word(lease.granted_at.0);
        view.leases.keys(lease.id).for_each(|key| digest.bytes(key));
    }
    for (kind, member) in view.alarms.iter() {
        digest.number(i64::from(kind as i32));
        digest.word(member.0);
    }
    view.lost.iter().for_each(|key| digest.bytes(key));
    digest.word(view.app_log.limit_bytes());
    digest.position(view.app_log.before());
    for state in [view.app_log.snapshot(), view.app_log.saving()] {
        digest.word(state.map_or(0, |state| state.pieces().len() as u64 + 1));
        if let Some(state) = state {
            digest.position(state.at);
            digest.word(state.save);
            state.pieces().iter().for_each(|piece| digest.bytes(piece));
        }
    }
    for applied in view.app_log.after(0) {
        digest.word(applied.at.term.0);
        digest.word(applied.caller.member.0);
        digest.word(applied.caller.call);
        digest.bytes(&applied.command);
    }
    if view.app_log.is_stamped() {
        digest.stamps_and_skips(&view.app_log);
    }
    if !view.app_log.versions().is_empty() {
        digest.bytes(&view.app_log.versions().encode());
    }
    for records in view.app_log.keys().records(32 << 10) {
        digest.bytes(&prost::Message::encode_to_vec(&records));
    }
    for current in view.current.iter() {
        digest.row(&current.row);
    }
    for old in view.superseded().filter(|old| old.end.revision > view.compacted) {
        digest.number(old.end.revision);
        digest.number(i64::from(old.end.sub));
        digest.row(&old.row);
    }
    for row in rows_since(view) {
        digest.number(row.mark().revision);
        digest.number(i64::from(row.mark().sub));
        digest.number(i64::from(row.is_tombstone()));
        digest.bytes(row.key());
    }
    digest.0
}

struct Digest(u64);

impl Digest {
    fn word(&mut self, word: u64) {
        // A multiplication by an odd constant and a rotation spread every bit; the constant is 2^64 over the golden
        // ratio (Knuth, The Art of Computer Programming 3, §6.4).
        self.0 = (self.0 ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29);
    }

    /// A value counts with its length and checksum, so that damage on a disk changes no digest.
    fn row(&mut self, row: &Row) {
        let (Meta { create_revision, version, lease }, (len, crc)) = (row.meta(), row.fingerprint());
        self.bytes(row.key());
        for number in [
            row.mark().revision,
            row.mark().sub.into(),
            create_revision,
            version,
            lease,
            len.into(),
            crc.into(),
        ] {
            self.number(number);
        }
    }

    fn position(&mut self, at: Position) {
        self.word(at.number);
        self.word(at.term.0);
    }

    fn stamps_and_skips(&mut self, log: &AppLog) {
        self.word(log.time_millis());
        if let Some(hold) = log.hold() {
            self.word(hold.id);
            self.word(hold.number);
        }
        for blocked in log.blocked() {
            self.word(blocked.id);
            self.word(blocked.until_millis);
            self.bytes(&blocked.command);
        }
        for applied in log.after(0) {
            self.word(applied.stamp.time_millis);
            self.word(applied.stamp.seed);
            self.word(applied.skipped.into());
        }
    }

    fn number(&mut self, number: i64) {
        self.word(number.cast_unsigned());
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks::<8>();
        words.iter().for_each(|word| self.word(u64::from_le_bytes(*word)));
        let mut last = [0; 8];
        last.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
        self.word(u64::from_le_bytes(last));
    }
}

//! From chunks to a view.

use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::super::commands::alarm_command::SetAlarm;
use super::super::state::row::{Mark, Row};
use super::super::state::view::View;
use super::super::values::spill::Spill;
use super::{Counts, FORMAT, FORMAT_WITH_KEYS, Kind};
use crate::app_log::{AppSnapshot, Applied, Blocked, Caller, Hold, Position, Stamp, Versions};
use crate::auth::{AuthLoader, AuthRecord};
use crate::lease::Lease;
use crate::types::{Index, LeaseId, MemberId, Term};
use crate::values::ValueFiles;

pub(super) const UNKNOWN_KIND: &str = "the kind of chunk is unknown";
const INVALID_AUTH: &str = "the users and roles are invalid";

/// A view that is being rebuilt from chunks of the current layout.
#[derive(Default)]
pub(super) struct Restoring {
    has_keys: bool,
    pub(super) view: View,
    auth: AuthLoader,
    last: Option<Kind>,
    /// The lowest mark that the next write may have.
    next: Mark,
    pub(super) counts: Counts,
}

impl Restoring {
    /// The view, if the end chunk was read.
    pub(super) fn finish(self) -> Option<View> {
        (self.last == Some(Kind::End)).then_some(self.view)
    }

    pub(super) fn chunk(
        &mut self,
        kind: Kind,
        rest: &[u8],
        files: &ValueFiles,
        spill: &mut Spill,
    ) -> Result<(), &'static str> {
        let follows = match self.last {
            None => kind == Kind::Header,
            // There is one record of the application's log, always.
            Some(last) if last < Kind::AppLog => kind >= last && kind != Kind::Header && kind <= Kind::AppLog,
            Some(last) => last != Kind::End && kind >= last && kind != Kind::AppLog,
        };
        if !follows {
            return Err("the chunk is out of order");
        }
        if kind == Kind::End && self.has_keys && self.last != Some(Kind::AppKeys) {
            return Err("the idempotency keys are missing");
        }
        self.last = Some(kind);
        self.records(kind, rest, files, spill)
    }

    fn records(
        &mut self,
        kind: Kind,
        mut rest: &[u8],
        files: &ValueFiles,
        spill: &mut Spill,
    ) -> Result<(), &'static str> {
        match kind {
            Kind::Header => self.header(rest),
            Kind::Summary => self.summary(rest),
            Kind::Auth => self.auth(rest),
            Kind::Lost => self.lost(rest),
            Kind::AppVersions => self.app_versions(rest),
            Kind::AppKeys if self.has_keys => self.app_keys(rest),
            Kind::AppKeys => Err(UNKNOWN_KIND),
            Kind::End => self.end(rest),
            Kind::Leases => {
                while !rest.is_empty() {
                    self.lease(&mut rest)?;
                }
                Ok(())
            }
            Kind::Alarms => {
                while !rest.is_empty() {
                    self.alarm(&mut rest)?;
                }
                Ok(())
            }
            Kind::AppLog => self.app_log(rest),
            Kind::AppTimeAndHold => self.time_and_hold(rest),
            Kind::AppBlocked => {
                while !rest.is_empty() {
                    self.blocked(&mut rest)?;
                }
                Ok(())
            }
            Kind::AppSaved | Kind::AppSaving => {
                while !rest.is_empty() {
                    let piece = Bytes::copy_from_slice(take_bytes(&mut rest)?);
                    self.counts.app_state_bytes += piece.len() as u64;
                    if !self.view.app_log.restore_piece(kind == Kind::AppSaved, piece) {
                        return Err("there are bytes of an application's state that is none");
                    }
                }
                Ok(())
            }
            Kind::AppCommands => {
                while !rest.is_empty() {
                    self.app_command(&mut rest)?;
                }
                Ok(())
            }
            Kind::Before | Kind::Since => {
                while !rest.is_empty() {
                    let row = take_row(&mut rest, files)?;
                    if kind == Kind::Before { self.before(row, spill)? } else { self.since(row, spill)? }
                }
                Ok(())
            }
        }
    }

    fn header(&mut self, mut rest: &[u8]) -> Result<(), &'static str> {
        if rest.len() != 17 {
            return Err("the header has the wrong length");
        }
        self.has_keys = match rest.get_u8() {
            FORMAT => false,
            FORMAT_WITH_KEYS => true,
            _ => return Err("the format is of another version"),
        };
        self.view.revision = rest.get_i64_le();
        self.view.compacted = rest.get_i64_le();
        if self.view.revision < 1 || self.view.compacted > self.view.revision {
            return Err("the header's revisions contradict each other");
        }
        // Later writes count on from the revision.
        if self.view.revision == i64::MAX {
            return Err("the header's revision is the last that there is");
        }
        Ok(())
    }

    fn lease(&mut self, rest: &mut &[u8]) -> Result<(), &'static str> {
        let mut next = || rest.try_get_i64_le().map_err(|_| "a lease is cut off");
        let (id, ttl_seconds) = (LeaseId(next()?), next()?);
        let granted_at = Index(next()?.cast_unsigned());
        let lease = Lease { id, ttl_seconds, granted_at };
        self.counts.leases += 1;
        if self.view.leases.grant(lease) { Ok(()) } else { Err("a lease is there twice") }
    }

    fn alarm(&mut self, rest: &mut &[u8]) -> Result<(), &'static str> {
        if rest.len() < 9 {
            return Err("an alarm is cut off");
        }
        let (kind, member) = (i32::from(rest.get_u8()), rest.get_u64_le());
        self.counts.alarms += 1;
        let raised = SetAlarm { kind, member, is_raised: true };
        self.view.alarms.set(&raised).map_err(|_| "an alarm is unknown, or one too many")?;
        let is_new = self.view.alarms.len() as u64 == self.counts.alarms;
        if is_new { Ok(()) } else { Err("an alarm is there twice") }
    }

    fn before(&mut self, row: Row, spill: &mut Spill) -> Result<(), &'static str> {
        self.counts.before += 1;
        if row.is_tombstone() || row.mark().revision >= self.view.compacted {
            return Err("a row from before the compaction is none");
        }
        let row = spill.stored(&row).unwrap_or(row);
        if self.view.install_unlogged(&row).is_some() { Err("a row is there twice") } else { Ok(()) }
    }

    fn since(&mut self, row: Row, spill: &mut Spill) -> Result<(), &'static str> {
        self.counts.since += 1;
        let mark = row.mark();
        let is_in_order = mark >= self.next && mark.revision >= self.view.compacted;
        if !is_in_order || mark.revision > self.view.revision {
            return Err("a write is out of order");
        }
        self.next = Mark { sub: mark.sub + 1, ..mark };
        self.view.install(spill.stored(&row).unwrap_or(row));
        Ok(())
    }

    fn app_log(&mut self, mut rest: &[u8]) -> Result<(), &'static str> {
        if rest.len() != 80 {
            return Err("the application's log has the wrong length");
        }
        self.view.app_log.set_limit(rest.get_u64_le());
        let mut next = || {
            let at = Position { number: rest.get_u64_le(), term: Term(rest.get_u64_le()) };
            (at, rest.get_u64_le())
        };
        let [before, saved, saving] = [next(), next(), next()];
        let is_none = |(at, save): (Position, u64)| at.number == 0 && (at.term, save) == (Term(0), 0);
        if before.1 != 0 || [before, saved, saving].into_iter().any(|one| one.0.number == 0 && !is_none(one))
        {
            return Err("the application's log contradicts itself");
        }
        let before = before.0;
        let state = |(at, save): (Position, u64)| (at.number > 0).then(|| AppSnapshot::begin(at, save));
        self.view.app_log.restore(before, state(saved), state(saving));
        Ok(())
    }

    fn app_command(&mut self, rest: &mut &[u8]) -> Result<(), &'static str> {
        if rest.len() < 41 {
            return Err("a command of the application is cut off");
        }
        let term = Term(rest.get_u64_le());
        let caller = Caller { member: MemberId(rest.get_u64_le()), call: rest.get_u64_le() };
        let stamp = Stamp { time_millis: rest.get_u64_le(), seed: rest.get_u64_le() };
        let skipped = rest.get_u8();
        if skipped > 1 {
            return Err("a command of the application has an unknown flag");
        }
        let command = Bytes::copy_from_slice(take_bytes(rest)?);
        self.counts.app_commands += 1;
        let at = Position { number: self.view.app_log.last().number + 1, term };
        let follows = self.view.app_log.keep(Applied { at, caller, command, stamp, skipped: skipped == 1 });
        if follows {
            Ok(())
        } else {
            Err("a command of the application has an earlier term or time than the one before it")
        }
    }

    fn time_and_hold(&mut self, mut rest: &[u8]) -> Result<(), &'static str> {
        if rest.len() != 24 || self.counts.app_records > 0 {
            return Err("the application's time has the wrong length, or is there twice");
        }
        self.counts.app_records += 1;
        self.view.app_log.restore_time(rest.get_u64_le());
        let hold = Hold { id: rest.get_u64_le(), number: rest.get_u64_le() };
        if hold.number == 0 {
            return Ok(());
        }
        self.view.app_log.begin_hold(hold).map_err(|_| "the held command cannot be skipped")
    }

    fn blocked(&mut self, rest: &mut &[u8]) -> Result<(), &'static str> {
        if rest.len() < 16 || self.counts.app_records == 0 {
            return Err("a blocked command is cut off, or the application's time is missing");
        }
        self.counts.app_records += 1;
        let (id, until_millis) = (rest.get_u64_le(), rest.get_u64_le());
        let command = Bytes::copy_from_slice(take_bytes(rest)?);
        self.view.app_log.block(Blocked { id, until_millis, command });
        Ok(())
    }

    fn summary(&mut self, rest: &[u8]) -> Result<(), &'static str> {
        let summary = prost::Message::decode(rest).map_err(|_| "the summary does not decode")?;
        self.counts.summary_bytes = rest.len() as u64;
        if self.view.summary.replace(Arc::new(summary)).is_some() {
            Err("the summary is there twice")
        } else {
            Ok(())
        }
    }

    fn auth(&mut self, mut rest: &[u8]) -> Result<(), &'static str> {
        while !rest.is_empty() {
            let record =
                AuthRecord::from_bytes(take_bytes(&mut rest)?).ok_or("an auth record does not decode")?;
            self.counts.auth += 1;
            self.auth.add(record).map_err(|_| INVALID_AUTH)?;
        }
        Ok(())
    }

    fn lost(&mut self, mut rest: &[u8]) -> Result<(), &'static str> {
        while !rest.is_empty() {
            let key = take_bytes(&mut rest)?;
            self.counts.lost += 1;
            if self.view.row(key).is_none() || self.view.lost.insert(Bytes::copy_from_slice(key)).is_some() {
                return Err("a lost key does not exist, or is there twice");
            }
        }
        Ok(())
    }

    fn app_versions(&mut self, rest: &[u8]) -> Result<(), &'static str> {
        let log = &mut self.view.app_log;
        log.restore_versions(
            Versions::decode(rest, log.last().number).ok_or("the application's versions are invalid")?,
        );
        self.counts.app_records += 1;
        Ok(())
    }

    fn app_keys(&mut self, mut rest: &[u8]) -> Result<(), &'static str> {
        const INVALID: &str = "the idempotency keys are invalid";
        let mut keys = self.view.app_log.keys().clone();
        while !rest.is_empty() {
            let records = prost::Message::decode(take_bytes(&mut rest)?).map_err(|_| INVALID)?;
            keys.restore(&records).then_some(()).ok_or(INVALID)?;
            self.counts.app_records += 1;
        }
        self.view.app_log.set_keys(keys);
        Ok(())
    }

    fn end(&mut self, rest: &[u8]) -> Result<(), &'static str> {
        self.view.auth = Arc::new(std::mem::take(&mut self.auth).finish().map_err(|_| INVALID_AUTH)?);
        let expected = self.counts.encode();
        if rest.len() != expected.len() {
            return Err("the end has the wrong length");
        }
        if rest == expected { Ok(()) } else { Err("records are missing") }
    }
}

pub(super) fn take_row(rest: &mut &[u8], files: &ValueFiles) -> Result<Row, &'static str> {
    Row::parse(take_bytes(rest)?, files).ok_or("a row does not decode")
}

pub(super) fn take_bytes<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], &'static str> {
    const CUT_OFF: &str = "a record is cut off";
    if rest.len() < 4 {
        return Err(CUT_OFF);
    }
    let len = usize::try_from(rest.get_u32_le()).map_err(|_| CUT_OFF)?;
    let (bytes, after) = rest.split_at_checked(len).ok_or(CUT_OFF)?;
    *rest = after;
    Ok(bytes)
}

//! The alarms that clients raise: replicated with the keys, and in force until a client clears them.
//!
//! What a member is short of by itself is not kept here: that ends with its cause, and never waits for a client.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::mvcc::commands::alarm_command::{AlarmKind, SetAlarm};
use crate::mvcc::commands::command::KvOp;
use crate::mvcc::response::KvRefusal;
use crate::types::MemberId;

/// How many alarms may stand at once, because a client may name members that do not exist.
pub const MAX_ALARMS: usize = 1024;

/// The alarms that stand, ordered by kind, then member. Cloning is O(1).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alarms(Arc<BTreeSet<(AlarmKind, MemberId)>>);

impl Alarms {
    /// All alarms, with the members that they are about.
    pub fn iter(&self) -> impl Iterator<Item = (AlarmKind, MemberId)> + Send + '_ {
        self.0.iter().copied()
    }

    /// How many alarms stand.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no alarm stands.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Refuses what an alarm of any member forbids, as etcd's appliers do (`etcdserver/apply`): `NOSPACE` what grows the state,
    /// `CORRUPT` every change.
    ///
    /// What only reads is allowed, because it is usually answered without the log.
    pub(in crate::mvcc) fn permit(&self, op: &KvOp) -> Result<(), KvRefusal> {
        if self.is_empty() {
            return Ok(());
        }
        let stands = |wanted| self.iter().any(|(kind, _)| kind == wanted);
        let is_harmless = match op {
            KvOp::SetAlarm(_)
            | KvOp::SetAppLimit(_)
            | KvOp::SkipApp(_)
            | KvOp::DeclareLoss(_)
            | KvOp::SetAppVersion(_)
            | KvOp::Auth(_) => true,
            KvOp::Txn(txn) => txn.is_read_only(),
            KvOp::Put(_)
            | KvOp::DeleteRange(_)
            | KvOp::Compact(_)
            | KvOp::AutoCompact(_)
            | KvOp::LeaseGrant(_)
            | KvOp::LeaseRevoke(_)
            | KvOp::AppCommand(_)
            | KvOp::AppBatch(_)
            | KvOp::RememberKeys(_)
            | KvOp::Amend(_)
            | KvOp::SaveApp(_) => false,
        };
        if is_harmless {
            Ok(())
        } else if stands(AlarmKind::Corrupt) {
            Err(KvRefusal::Corrupt)
        } else if op.grows() {
            Err(KvRefusal::NoSpace)
        } else {
            Ok(())
        }
    }

    /// Raises or clears an alarm; raising one that stands changes nothing.
    ///
    /// # Errors
    /// `AlarmNotFound` if there is none to clear, `TooManyAlarms`, `UnknownCommand` for an unknown kind.
    pub(in crate::mvcc) fn set(&mut self, change: &SetAlarm) -> Result<(), KvRefusal> {
        let kind = AlarmKind::from_i32(change.kind).ok_or(KvRefusal::UnknownCommand)?;
        let alarm = (kind, MemberId(change.member));
        match (self.0.contains(&alarm), change.is_raised) {
            (true, true) => Ok(()),
            (false, true) if self.len() >= MAX_ALARMS => Err(KvRefusal::TooManyAlarms),
            (false, true) => {
                Arc::make_mut(&mut self.0).insert(alarm);
                Ok(())
            }
            (true, false) => {
                Arc::make_mut(&mut self.0).remove(&alarm);
                Ok(())
            }
            (false, false) => Err(KvRefusal::AlarmNotFound),
        }
    }
}

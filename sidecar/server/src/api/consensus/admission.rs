//! Turns a proposal into a log entry, or refuses it before it is proposed: callers retry, and each attempt would be written to every member's WAL.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use outrigger_core::app_log::{AppLog, MAX_LIMIT_BYTES, ReserveUse};
use outrigger_core::mvcc::AppCommand;
use outrigger_core::types::MemberId;
use outrigger_shell::app::admission::{ReserveGate, SMALL_COMMAND_BYTES, SMALL_COMMAND_INTERVAL};
use tonic::Status;

use super::{ConsensusContext, no_application, not_proposed};
use crate::handle::inbox::NodeHandle;

/// This member's use of the reserve.
#[derive(Debug)]
pub(super) struct Admission {
    started: Instant,
    gate: Mutex<ReserveGate>,
}

impl Default for Admission {
    fn default() -> Self {
        Self { started: Instant::now(), gate: Mutex::default() }
    }
}

/// The member's state at one moment, for all proposals that are admitted together.
pub(super) struct MemberState {
    pub(super) node: Arc<NodeHandle>,
    pub(super) member: MemberId,
    time_millis: u64,
    uptime: Duration,
    is_connected: bool,
}

impl MemberState {
    pub(super) fn now(context: &ConsensusContext) -> Result<Self, Status> {
        let node = context.serving().map_err(not_proposed)?;
        let status = node.status();
        Ok(Self {
            member: status.member,
            time_millis: context.metrics.cluster_time_millis(&status),
            uptime: context.admission.started.elapsed(),
            is_connected: context.position.borrow().is_some(),
            node,
        })
    }
}

/// The entry for a proposal, without its caller.
pub(super) fn admit(
    context: &ConsensusContext,
    state: &MemberState,
    command: Bytes,
    shrinks: bool,
) -> Result<AppCommand, Status> {
    let &MemberState { time_millis, uptime, is_connected, .. } = state;
    let log = state.node.app_log().borrow();
    if log.is_blocked(&command, time_millis.max(log.time_millis())) {
        return Err(blocked());
    }
    if !is_connected {
        return Err(no_application());
    }
    let gate = &context.admission.gate;
    let reserve = gate.lock().unwrap_or_else(PoisonError::into_inner).admit(uptime, &log, &command, shrinks);
    let reserve = reserve.ok_or_else(|| log_full(&log))?.into();
    // 0 stands for no seed.
    let seed = rand::random::<u64>().max(1);
    Ok(AppCommand { command, time_millis, seed, reserve, ..AppCommand::default() })
}

/// The refusal of a command that the log has no room for, with the ways out.
pub(super) fn log_full(log: &AppLog) -> Status {
    let (used, limit) = (log.size_bytes(), log.limit_bytes());
    if limit == 0 {
        return Status::unavailable(
            "the leader has not said yet what the application's commands may take: try again; every member needs --listen-app",
        );
    }
    let left = limit.saturating_add(log.reserve_bytes()).saturating_sub(used).min(log.reserve_bytes());
    let shrinking = if log.has_room(&[], ReserveUse::FirstHalf) {
        format!(
            "shrink the state with a command that is proposed with `shrinks` ({left} bytes are reserved for those); without that option, one command of up \
             to {SMALL_COMMAND_BYTES} bytes is accepted every {} s",
            SMALL_COMMAND_INTERVAL.as_secs()
        )
    } else {
        format!(
            "shrink the state with a command that is proposed with `shrinks` ({left} bytes are reserved for those)"
        )
    };
    Status::resource_exhausted(format!(
        "the application's commands take {used} of {limit} bytes, and are dropped only after a save (TakeSnapshot). If saves are too slow or the state is \
         over the limit, {}{shrinking}",
        raise_limit_or(limit)
    ))
}

/// The start of a remedy: the advice to raise the limit, unless it is at its maximum.
pub(super) const fn raise_limit_or(limit_bytes: u64) -> &'static str {
    if limit_bytes < MAX_LIMIT_BYTES {
        "raise --app-limit-bytes on every member (spec.application.limit, at most 256Mi), or "
    } else {
        "256 MiB is the maximum, so "
    }
}

/// The failure of a proposal whose command was committed and then skipped.
pub(super) fn skipped(number: u64) -> Status {
    Status::invalid_argument(format!(
        "command {number} was skipped by an administrator: no replica applied it"
    ))
}

/// The refusal of a copy of a skipped command.
pub(super) fn blocked() -> Status {
    Status::invalid_argument(
        "an identical command was skipped by an administrator: its copies are refused for 10 minutes, so do not retry it",
    )
}

#[cfg(test)]
mod tests {
    use outrigger_core::mvcc::{Command, KeySpace, KvOp, SetAppLimit};
    use outrigger_core::state_machine::StateMachine;
    use outrigger_core::types::{Index, Term};

    use super::*;

    #[test]
    fn a_limit_at_its_maximum_is_not_to_be_raised() {
        for (bytes, advises) in [(MAX_LIMIT_BYTES - 1, true), (MAX_LIMIT_BYTES, false)] {
            let mut space = KeySpace::default();
            let limit = Command::new(KvOp::SetAppLimit(SetAppLimit { bytes }));
            space.apply((Index(1), Term(1)), &limit.encode_to_bytes()).result.unwrap();
            assert_eq!(log_full(space.view().app_log()).message().contains("raise"), advises);
        }
    }
}

//! Which proposals of an application may use the reserve beyond the log's limit.
//!
//! A program that does not mark its shrinking commands must be able to shrink its state too. So a member lets a small command through now and then,
//! slowly enough that the reserve lasts for a while, and only into its first half.

use std::time::Duration;

use outrigger_core::app_log::{AppLog, ReserveUse};

/// The largest command that may use the reserve without being marked.
pub const SMALL_COMMAND_BYTES: usize = 4 << 10;
/// A member admits one of them in this time.
pub const SMALL_COMMAND_INTERVAL: Duration = Duration::from_secs(5);

/// One member's use of the reserve.
#[derive(Debug, Default)]
pub struct ReserveGate {
    /// When the next small command may pass.
    next_small: Duration,
}

impl ReserveGate {
    /// How much of the reserve a command is proposed with; `None` if it is refused. `now` is of a monotonic clock.
    pub fn admit(
        &mut self,
        now: Duration,
        log: &AppLog,
        command: &[u8],
        shrinks: bool,
    ) -> Option<ReserveUse> {
        let reserve = if shrinks { ReserveUse::All } else { ReserveUse::Nothing };
        if log.has_room(command, reserve) {
            return Some(reserve);
        }
        let is_small = command.len() <= SMALL_COMMAND_BYTES;
        if !is_small || now < self.next_small || !log.has_room(command, ReserveUse::FirstHalf) {
            return None;
        }
        self.next_small = now + SMALL_COMMAND_INTERVAL;
        Some(ReserveUse::FirstHalf)
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::mvcc::{AppCommand, Command, KeySpace, KvOp, SetAppLimit};
    use outrigger_core::state_machine::StateMachine as _;

    use super::*;

    const LIMIT: usize = 64 << 10;

    /// A log whose commands cost this much.
    fn log(cost: usize) -> AppLog {
        let mut space = KeySpace::default();
        let command = vec![7; cost - 128].into();
        let command = AppCommand { command, reserve: ReserveUse::All.into(), ..AppCommand::default() };
        for op in [KvOp::SetAppLimit(SetAppLimit { bytes: LIMIT as u64 }), KvOp::AppCommand(command)] {
            space.apply_command(&Command::new(op)).result.unwrap();
        }
        space.view().app_log().clone()
    }

    #[test]
    fn a_full_log_admits_marked_commands_and_one_small_command_every_five_seconds() {
        let mut gate = ReserveGate::default();
        for (seconds, cost, length, shrinks, expected) in [
            (0, LIMIT / 2, 1, false, Some(ReserveUse::Nothing)),
            (0, LIMIT, SMALL_COMMAND_BYTES + 1, false, None),
            (0, LIMIT, SMALL_COMMAND_BYTES, false, Some(ReserveUse::FirstHalf)),
            (4, LIMIT, 1, false, None),
            (4, LIMIT, SMALL_COMMAND_BYTES + 1, true, Some(ReserveUse::All)),
            (5, LIMIT, 1, false, Some(ReserveUse::FirstHalf)),
            (20, LIMIT + LIMIT / 4, 1, false, None),
            (20, LIMIT + LIMIT / 4, 1, true, Some(ReserveUse::All)),
            (20, LIMIT + LIMIT / 2, 1, true, None),
        ] {
            let admitted = gate.admit(Duration::from_secs(seconds), &log(cost), &vec![7; length], shrinks);
            assert_eq!(admitted, expected, "{length} bytes after {cost} at {seconds} s, shrinks: {shrinks}");
        }
    }
}

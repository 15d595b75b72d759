//! Commands as the log carries them, and the checks that need no state.

pub(super) mod alarm_command;
pub(super) mod amend_command;
pub(super) mod app_command;
pub(super) mod auto_compact_command;
pub(super) mod check;
pub(super) mod command;
pub(super) mod loss_command;
pub(super) mod span;
mod txn;

//! The members, what they report, and which senders are accepted.

pub(super) mod level_zero;
pub(super) mod members;
pub(super) mod peers;
pub(super) mod strangers;

//! The members, what they report, and which senders are accepted.

pub(super) mod members;
pub(super) mod oldest_level;
pub(super) mod peers;
pub(super) mod strangers;

//! Elections and leadership transfer.

pub(super) mod candidates;
pub(super) mod divergence;
pub(super) mod elections;
pub(super) mod hand_over;

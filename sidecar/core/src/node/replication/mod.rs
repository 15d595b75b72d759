//! Raft messages to and from peers.

pub(super) mod addressee;
pub(super) mod announcements;
pub(super) mod learners;
mod pairs;
pub(super) mod peer;
pub(super) mod rounds;
pub(super) mod split_appends;
pub(super) mod validate;

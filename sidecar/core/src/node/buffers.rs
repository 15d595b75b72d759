//! How many bytes of entries a node holds in memory at each stage of a proposal.
//!
//! The limits only delay or reject requests, so members with different limits apply the same entries. Each stage accepts one
//! entry of any size while it is empty.

/// The limits of a node's buffers. The default is for a member without a memory limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Buffers {
    /// Proposals of this member's clients that have no answer yet; more are rejected.
    pub pending_bytes: usize,
    /// Forwarded proposals that the leader has not answered; more wait. The queue to a peer must hold more than this.
    pub forwarded_bytes: usize,
    /// Uncommitted entries on the leader, at least 1 MiB; more proposals are rejected.
    pub uncommitted_bytes: u64,
    /// Entries that wait for the applier, and as many that wait behind a WAL write; a follower drops further appends.
    pub backlog_bytes: u64,
    /// Applied entries that are kept for followers that are slightly behind; older ones are read from the WAL.
    pub cache_bytes: usize,
}

impl Buffers {
    /// The limits of a member without a memory limit.
    pub const FULL: Self = Self {
        pending_bytes: 64 << 20,
        forwarded_bytes: 24 << 20,
        uncommitted_bytes: 64 << 20,
        backlog_bytes: 64 << 20,
        cache_bytes: 8 << 20,
    };
}

impl Default for Buffers {
    fn default() -> Self {
        Self::FULL
    }
}

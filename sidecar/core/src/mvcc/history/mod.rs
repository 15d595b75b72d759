//! Compaction, and the summary of compacted history.

pub(super) mod auto_compact;
pub(super) mod compaction;
pub(super) mod summary;

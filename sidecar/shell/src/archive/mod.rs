//! The log archive (ADR 20): what a member hands out, the formats of bases and segments, and their replay.

pub mod base;
mod replay;
mod segment;
mod tail;

pub use replay::{Change, Replay};
pub use segment::{Batch, Link, Segment};
pub use tail::{LookAhead, Position, Tail, TailError, tail};

/// Why a base or segment cannot be replayed.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// It has another format number.
    #[error(
        "it has format {0}, which this version cannot read: use the version that wrote it, or a newer one"
    )]
    Format(u8),
    /// It does not decode.
    #[error("it is damaged: {0}")]
    Damaged(&'static str),
    /// The state in a base does not decode.
    #[error(transparent)]
    Restore(#[from] outrigger_core::state_machine::RestoreError),
    /// An entry does not decode, or needs a newer version.
    #[error(transparent)]
    Entry(#[from] outrigger_core::error::Fatal),
    /// A segment starts after the entry that follows this one.
    #[error("the entries after {0} are missing")]
    Missing(u64),
    /// A segment continues another history.
    #[error("it does not continue the log at entry {0}")]
    Unchained(u64),
    /// The replay's state is not the one that the cluster had.
    #[error("the restored state differs from the cluster's at entry {0}")]
    Differs(u64),
}

/// The format number of bases with every value, and of segments without [`Batch::later_decisions`].
const FORMAT: u8 = 1;

/// What follows the magic bytes and a format number of at most `newest`.
fn body<'a>(file: &'a [u8], magic: &[u8], newest: u8) -> Result<&'a [u8], ArchiveError> {
    match file.strip_prefix(magic) {
        Some([format, body @ ..]) if (FORMAT..=newest).contains(format) => Ok(body),
        Some([format, ..]) => Err(ArchiveError::Format(*format)),
        Some([]) | None => Err(ArchiveError::Damaged("its first bytes are wrong")),
    }
}

//! The report of a failed check.

use std::fmt;

use bytes::Bytes;

use super::Finding;

/// How much of a command or result a report shows.
const SHOWN_BYTES: usize = 200;

/// The first command at which replicas differ or fail. `Debug` prints the same text as `Display`, so `unwrap` is readable.
#[derive(Clone)]
#[non_exhaustive]
pub struct Divergence {
    /// The command's position, from 1.
    pub number: u64,
    /// The command.
    pub command: Vec<u8>,
    /// What went wrong.
    pub kind: Kind,
    /// The replicas that differ from replica 0 at this command, or that failed.
    pub replicas: Vec<usize>,
    /// The seed, for [`Check::seed`](super::Check::seed) or `OUTRIGGER_TEST_SEED`.
    pub seed: u64,
    detail: String,
}

/// What a [`Divergence`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Kind {
    /// A method of the state machine panicked or returned an error.
    Failure,
    /// The results differ.
    Result,
    /// The results are equal, but the states differ.
    State,
}

impl Divergence {
    pub(super) fn first(findings: &[Finding], commands: &[Bytes], seed: u64) -> Option<Self> {
        let first = findings.iter().min_by_key(|finding| (finding.index, finding.kind))?;
        let alike = || findings.iter().filter(|other| (other.index, other.kind) == (first.index, first.kind));
        let advice = if first.kind == Kind::Failure {
            ""
        } else if findings.iter().all(|finding| finding.has_loaded) {
            " Only replicas that loaded a saved state differ: check that save and load keep every field."
        } else {
            " Replicas differ even without a load: look for HashMap or HashSet order, clocks, random numbers and global state."
        };
        Some(Self {
            number: first.index as u64 + 1,
            command: commands.get(first.index)?.to_vec(),
            kind: first.kind,
            replicas: alike().map(|finding| finding.replica).collect(),
            seed,
            detail: format!("replica {} {}.{advice}", first.replica, first.detail),
        })
    }
}

impl fmt::Display for Divergence {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, command, kind: _, replicas, seed, detail } = self;
        let command = show(command);
        write!(
            formatter,
            "at command {number}, {command}: {detail} Affected replicas: {replicas:?}. OUTRIGGER_TEST_SEED={seed}"
        )
    }
}

impl fmt::Debug for Divergence {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl std::error::Error for Divergence {}

pub(super) fn show(bytes: &[u8]) -> String {
    match bytes.split_at_checked(SHOWN_BYTES) {
        Some((shown, [_, ..])) => format!("\"{}\"... ({} bytes)", shown.escape_ascii(), bytes.len()),
        Some(_) | None => format!("\"{}\"", bytes.escape_ascii()),
    }
}

//! The application's version at each command (ADR 16).
//!
//! A rise takes a command number of its own, so each position and each saved state has exactly one version.

use std::sync::Arc;

use outrigger_mutants::mutant;

use super::{AppLog, Applied, Position, Stamp};
use crate::types::Term;

/// A number and a version.
const STEP_BYTES: usize = 12;

/// The versions in force, oldest first. The version before the first step is 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions(Arc<[Step]>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Step {
    /// The number of the rise; 0 for the version that the cluster started at.
    number: u64,
    version: u32,
}

impl Versions {
    /// The version of this command, and of the state after it.
    #[must_use]
    pub fn at(&self, number: u64) -> u32 {
        let step = self.0.iter().rfind(|step| step.number <= number || mutant!(AppReplayedAtNewVersion));
        step.map_or(0, |step| step.version)
    }

    /// The version of the next command.
    #[must_use]
    pub fn current(&self) -> u32 {
        self.at(u64::MAX)
    }

    /// The new version, if the command with this number is a rise.
    #[must_use]
    pub fn raised_by(&self, number: u64) -> Option<u32> {
        self.0.iter().find(|step| step.number == number).map(|step| step.version)
    }

    /// Whether no version was ever recorded.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The stored form: for each step its number as `u64` and its version as `u32`, big-endian.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.0
            .iter()
            .flat_map(|step| step.number.to_be_bytes().into_iter().chain(step.version.to_be_bytes()))
            .collect()
    }

    /// Parses the stored form of a log that ends at command `last`. `None` if it is invalid or empty.
    #[must_use]
    pub fn decode(bytes: &[u8], last: u64) -> Option<Self> {
        let step = |bytes: &[u8]| {
            let (number, version) = bytes.split_first_chunk()?;
            Some(Step {
                number: u64::from_be_bytes(*number),
                version: u32::from_be_bytes(version.try_into().ok()?),
            })
        };
        let steps: Arc<[Step]> = bytes.chunks(STEP_BYTES).map(step).collect::<Option<_>>()?;
        let rises = steps.is_sorted_by(|one, next| one.number < next.number && one.version < next.version);
        (rises && steps.last()?.number <= last).then_some(Self(steps))
    }

    fn push(&mut self, step: Step) {
        self.0 = self.0.iter().copied().chain([step]).collect();
    }
}

impl AppLog {
    /// The application's versions.
    #[must_use]
    pub const fn versions(&self) -> &Versions {
        &self.versions
    }

    /// The version that a replica without a state must support: that of the saved state, or else of the first command.
    #[must_use]
    pub fn oldest_needed_version(&self) -> u32 {
        self.versions.at(self.snapshot.as_ref().map_or(0, |saved| saved.at.number))
    }

    /// Whether the next replica that connects chooses the version.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.last.number == 0 && self.versions.is_empty()
    }

    /// Takes the versions of a snapshot or a backup.
    pub fn restore_versions(&mut self, versions: Versions) {
        self.versions = versions;
    }

    /// Sets the version of an unused log, and otherwise does nothing.
    pub(crate) fn start_at_version(&mut self, version: u32) {
        if self.is_unused() || mutant!(AppVersionStartedTwice) {
            self.versions.push(Step { number: 0, version });
            // The backup format with versions extends the one with stamps.
            self.is_stamped |= version > 0;
        }
    }

    /// Appends a rise, even to a full log, unless the version is that high already.
    pub(crate) fn raise_version(&mut self, term: Term, version: u32) {
        let at = Position { number: self.last.number + 1, term };
        let stamp = Stamp { time_millis: self.time_millis, seed: 0 };
        let is_higher = version > self.versions.current() || mutant!(AppVersionLowered);
        if is_higher && self.keep(Applied { at, stamp, skipped: true, ..Applied::default() }) {
            self.versions.push(Step { number: at.number, version });
        }
    }
}

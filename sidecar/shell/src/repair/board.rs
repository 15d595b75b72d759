//! What a member's repairs wait for, shared between its threads, its peers and its administrator.

use std::sync::{Mutex, MutexGuard, PoisonError};

use outrigger_core::types::{Index, MemberId};
use outrigger_core::values::ValueId;
use outrigger_mutants::mutant;
use outrigger_storage::snapshot_store::Hold;

/// What a member knows and has promised about the entry at which its applier waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Standing {
    /// It has never applied the entry.
    Unapplied,
    /// The entry was in its WAL at the start, so an earlier process may have applied and acknowledged it.
    Replaying,
    /// It applies the entry only as the cluster decides, also after a restart.
    Held(Hold),
}

/// An applier that waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The entry.
    pub index: Index,
    /// See [`Standing`].
    pub standing: Standing,
}

/// What a person can do about the entry at which the applier waits, apart from starting the unreachable members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Nothing: the members may still get past it on their own.
    Wait,
    /// Give up the copies of the unreachable members. Checksums then decide it.
    Confirm,
    /// Replace the cluster. The entry may have been acknowledged, and its outcome is unknown without the value.
    Restore,
}

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Set while the applier waits.
    pub waiting: Option<Waiting>,
    /// The value that it waits for.
    pub awaited: Option<ValueId>,
    /// Set while the applier waits.
    pub remedy: Option<Remedy>,
    /// The members that may have that value, and do not respond.
    pub silent: Vec<MemberId>,
    /// The first current values that are neither repaired nor declared lost.
    pub unrepaired: Vec<ValueId>,
    /// The count of damage events at the last pass, if that left only lost values and superseded versions.
    pub beyond_repair: Option<u64>,
    /// How often the healer has looked for work. Two rounds after a failed read, its outcome is listed here.
    pub healer_rounds: u64,
    /// The entry whose value a person has given up.
    pub confirmed_entry: Option<Index>,
    /// Whether a person has given up the unrepaired values. The next pass clears it.
    pub are_values_confirmed: bool,
}

/// The shared [`Findings`].
#[derive(Debug, Default)]
pub struct Board(Mutex<Findings>);

impl Board {
    /// Locks the findings.
    pub fn findings(&self) -> MutexGuard<'_, Findings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a person has given up what is missing now. Does nothing while an entry waits that this would not decide.
    pub fn confirm(&self) {
        let mut findings = self.findings();
        if findings.remedy.is_some_and(|remedy| remedy != Remedy::Confirm) && !mutant!(ConfirmedEntryFails) {
            return;
        }
        findings.confirmed_entry = findings.waiting.map(|waiting| waiting.index);
        findings.are_values_confirmed = !findings.unrepaired.is_empty();
    }
}

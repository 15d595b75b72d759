//! The judge of histories: is there one order of all operations that explains every answer and respects real time?
//!
//! There are two ways to a proof:
//! * `revisions`: the answers of an MVCC store carry revisions, and a revision *is* a place in one order. If that order explains
//!   everything, it is the proof, in linear time. Two writes in one place, or an operation in front of one that had ended before
//!   it began, are a violation, whatever the values are.
//! * `search`: if only values of a key are not explained, and a write of unknown outcome may be why, a search decides: the
//!   memoised one of Wing & Gong as improved by Lowe ("Testing for linearizability", 2017). It looks at values only and lets
//!   writes of unknown outcome stand anywhere. Running out of budget is a violation, never a pass.
//!
//! `acknowledged` asks the simpler question whether every acknowledged write is there, `once` whether each happened once.

use thiserror::Error;

use crate::history::{Call, KeyId, Operation, Outcome};

pub mod acknowledged;
pub mod once;
mod revisions;
mod search;

pub use revisions::Contradiction;

/// How a history was found to be linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The revisions in the answers are an order that explains all of it.
    Revisions,
    /// The revisions explain all keys but some, for each of which a search found an order.
    Search {
        /// Why the revisions do not explain the last of these keys: the reason can only be a write of unknown outcome that nobody
        /// read.
        contradiction: Contradiction,
        /// Steps of the search, over all of these keys.
        steps: u64,
    },
}

/// Why a history is not accepted.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum Violation {
    /// The revisions that clients were told contradict each other or real time.
    #[error("the revisions are no order: {0}")]
    Revisions(#[source] Contradiction),
    /// No order of the key's operations explains the answers.
    #[error(
        "key {} is not linearizable: no order of its {operations} operations explains every answer; \
         the longest explained part ends before {stuck:?}",
        key.0
    )]
    NotLinearizable {
        /// The key.
        key: KeyId,
        /// How many operations it has.
        operations: usize,
        /// The operation that no order reached.
        stuck: Box<Operation>,
    },
    /// The search ended without a verdict, which counts as a failure.
    #[error("key {}: no verdict after {steps} steps; a history that cannot be judged is not accepted", key.0)]
    OutOfBudget {
        /// The key.
        key: KeyId,
        /// Steps taken.
        steps: u64,
    },
}

/// Steps that the search may take on all keys together: some seconds of one core.
pub const DEFAULT_BUDGET_STEPS: u64 = 20_000_000;

/// Judges a history over keys that were all absent at its start.
///
/// # Errors
/// A [`Violation`] when it is not linearizable, or when `budget_steps` do not suffice to know.
pub fn check(history: &[Operation], budget_steps: u64) -> Result<Proof, Violation> {
    let unexplained = revisions::check(history).map_err(Violation::Revisions)?;
    let mut proof = Proof::Revisions;
    let mut steps = 0;
    for (key, contradiction) in unexplained {
        let operations: Vec<Operation> =
            history.iter().filter(|operation| operation.key == key).copied().collect();
        if !may_be_explained(&operations) {
            return Err(Violation::Revisions(contradiction));
        }
        steps += search::check_key(key, &operations, budget_steps.saturating_sub(steps))?;
        proof = Proof::Search { contradiction, steps };
    }
    Ok(proof)
}

/// Whether the key has a write of unknown outcome, which may explain what the revisions do not.
fn may_be_explained(operations: &[Operation]) -> bool {
    operations.iter().any(|other| other.outcome == Outcome::Unknown && other.call != Call::Get)
}

#[cfg(test)]
mod tests;

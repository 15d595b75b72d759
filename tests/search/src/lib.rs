//! Exhaustive searches of small protocols. Each drives the types that ship through every order of its steps.

mod explore;
mod floor;
mod holds;
mod ledger;
mod locks;
mod routing;

use outrigger_mutants::Mutant;

pub use explore::{Counterexample, Explored};

/// One protocol's search.
#[derive(Clone, Copy, Debug)]
pub struct Search {
    /// The protocol.
    pub name: &'static str,
    /// Visits every state, or stops at the first that breaks a rule.
    pub run: fn() -> Result<Explored, Counterexample>,
    /// The mutants that it must find.
    pub finds: &'static [Mutant],
}

/// All searches.
pub const ALL: [Search; 5] = [floor::SEARCH, holds::SEARCH, ledger::SEARCH, locks::SEARCH, routing::SEARCH];

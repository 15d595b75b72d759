//! The layout of a log archive in a store (ADR 20).
//!
//! A file's name has all that resuming, choosing and pruning need, so none of them needs a private key.

mod chain;
mod clock;
#[cfg(test)]
mod tests;

pub use crate::archive_name::{Base, Point, Segment, base_folder, log_folder, time_text};
pub use chain::{Chain, Target};
pub use clock::{Doubt, Located, Sighting, Sightings, Unseen};

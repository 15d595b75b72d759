//! The layout of a log archive in a store (ADR 20).
//!
//! A file's name has all that resuming, choosing and pruning need, so none of them needs a private key.

mod catalog;
mod names;
#[cfg(test)]
mod tests;

pub use catalog::{Catalog, Chain, Target, Unreachable, oldest_needed};
pub use names::{Base, Point, Segment, base_folder, log_folder, time_text};

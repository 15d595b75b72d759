//! Verifies the value files, the snapshot and the WAL once a day, so that damage is found while the other members still have their copies.

mod episodes;
mod pass;
mod repair;
mod scrubber;

pub use repair::{Finding, Repairs};
pub use scrubber::{Completed, Load, Report, Scrubber};

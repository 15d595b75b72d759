//! Writes a stored state into a directory, for a standby, a beginning run or an export. `outrigger-capture` goes the other way.
//!
//! [`Staging`] collects the downloaded changes. [`Mirror`] puts them in place, and its [`Witness`] notices what other processes change.
//! A run takes over the mirror's watches and hands them back at its end, so neither step has to read the files again.

mod mirror;
mod staging;
mod witness;

pub use mirror::Mirror;
pub use staging::Staging;
pub use witness::Witness;

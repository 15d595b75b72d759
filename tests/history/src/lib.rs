//! What clients asked and were told ([`history`]), and whether that is linearizable ([`linearizability`]).
//!
//! The simulator and the tests of real processes share this checker.

pub mod history;
pub mod linearizability;

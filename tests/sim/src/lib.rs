//! Simulates whole clusters in one thread: the code that ships, over a clock, disks, a network and randomness from one seed.
//!
//! [`world`] runs a [`schedule`], [`generate`] makes one from a seed, [`invariants`] are checked as it runs, [`linearizability`]
//! judges what clients were told, [`shrink`] makes a failing schedule small, [`runs`] drives many.

pub mod command;
pub mod coverage;
pub mod disk;
pub mod generate;
mod input;
pub mod invariants;
pub mod observation;
pub mod random;
pub mod runs;
pub mod schedule;
pub mod shrink;
pub mod world;

use outrigger_history::{history, linearizability};

//! The consensus core of Outrigger: pure, synchronous, deterministic.
//!
//! Everything in comes as an [`event::Event`], everything out leaves as [`effects::Effects`]; core never reads a
//! clock, a file, a socket or a random number, so a simulator can own all of them.

pub mod admin;
pub mod app_log;
pub mod applier;
pub mod auth;
pub mod auto_compaction;
mod configuration;
mod dedup_windows;
pub mod effects;
pub mod error;
pub mod event;
pub mod lease;
pub mod level;
pub mod lock;
pub mod log;
mod log_view;
pub mod membership;
pub mod memory_pressure;
pub mod mvcc;
pub mod node;
mod raft_types;
pub mod rebuild;
pub mod roster;
pub mod snapshot;
pub mod state_machine;
pub mod status;
mod tree;
pub mod types;
pub mod values;
pub mod watch;
mod wire;

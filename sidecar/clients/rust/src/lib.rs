#![doc = include_str!("../README.md")]

mod application;
mod batches;
mod callback;
mod client;
mod codec;
mod connection;
mod error;
mod link;
mod machine;
mod member;
mod proposer;
mod replica;
mod saved;
mod sessions;
mod spool;
pub mod testing;
mod transfer;
mod version;
mod watch;

#[allow(
    dead_code,
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::allow_attributes_without_reason,
    reason = "generated from the .proto files by `make generate`"
)]
mod wire {
    include!("wire.rs.in");
}

pub use application::Application;
pub use client::Client;
pub use error::{BulkError, Error};
pub use machine::{Context, LoadError, SaveError, SaveMethod, StateMachine};
pub use member::TIMEOUT;
pub use proposer::Options;
pub use wire::{WatchResponse, WatchedMember};

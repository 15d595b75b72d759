//! Repairs damaged values from the other members (ADR 14), and decides what happens when none has a copy (ADR 15).
//!
//! `fetch` serves readers, `heal` repairs whole files in the background, and `unblock` serves an applier that waits for a value.

mod board;
mod decide;
mod fetch;
mod heal;
mod unblock;

pub use board::{Board, Findings, Remedy, Standing, Waiting};
pub use fetch::{Fetcher, Network, Reply, Response};
pub use heal::{Healed, Healer};
pub use unblock::{Next, RETRY_INTERVAL, Unblocker};

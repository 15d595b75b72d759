//! Locks and elections, on the keys that etcd's clients use for them.
//!
//! `queue` builds the commands and reads. [`Call`] decides what one `Lock` or `Campaign` call does next.

mod call;
mod queue;

pub use call::{Call, Failure, Grant, Input, Step};
pub use queue::{Entry, Queue, point, proclaim, resign, unlock};

#[cfg(test)]
mod tests;

//! How a singleton's files are kept in the keyspace. This crate does no I/O (docs/internals/adr/0029-singleton-files.md).
//!
//! A *cut* is one state of the directory. Its changes may not fit into one transaction, and the writer can die between two of them.
//! So a key's name includes the cut that created it, and the key `head` names the last complete cut. Every revision of the keyspace
//! therefore holds one whole state, and so does every backup.
//!
//! [`Tree`] collects changes and turns them into a [`Cut`]. [`Writer`] guards each transaction of that cut. [`Loader`] reads a state
//! back. [`wal`] finds the pages that SQLite has committed.

mod cut;
mod entry;
mod layout;
mod load;
#[cfg(test)]
mod tests;
mod tree;
pub mod wal;
mod writer;

pub use cut::{Cut, Operation, Transaction, Value};
pub use entry::{Entry, Kind};
pub use layout::{FORMAT, Hash, Head, Keys};
pub use load::{Item, LoadError, Loaded, Loader};
pub use tree::{Block, Draft, Extent, LimitError, MAX_BYTES, MAX_COUNT, Tree};
pub use writer::{Condition, Fence, Superseded, Writer};

//! The decisions about a singleton's files. This crate does no I/O (docs/internals/adr/0029-singleton-files.md).
//!
//! A *cut* is the state of the directory at one moment. [`Changes`] says what must be read to get it, and [`Names`] says where each file
//! is. [`Tree`] compares what was read with what is stored, and turns the difference into a [`Cut`]. [`Writer`] guards each transaction
//! of that cut. [`Loader`] reads a state back or follows it, and [`Known`] decides whether a program may start from it.
//! [`Ledger`] decides when the program's output may leave.

mod attributes;
mod changes;
mod cut;
mod hashes;
mod index;
mod known;
mod layout;
mod ledger;
mod legacy;
mod load;
mod names;
mod record;
mod root;
mod table;
#[cfg(test)]
mod tests;
mod tree;
mod writer;

pub use attributes::{ACCESS_ACL, Attribute, Attributes, CAPABILITIES, DEFAULT_ACL};
pub use changes::{Changes, Doubt, Event, Inode, InodeChanges, NameChanges, WatchId};
pub use cut::Cut;
pub use hashes::{Hashes, Piece};
pub use index::Provenance;
pub use known::{Known, Position, Refusal, Start};
pub use layout::{ALL_FILES, BLOCK_BYTES, CHUNK_BYTES, ChunkId, FORMAT, Head, Keys, LoadError};
pub use ledger::{Evidence, Ledger, Taken, Verdict};
pub use load::{Loaded, Loader, Read};
pub use names::{Difference, Names};
pub use record::{Entry, Kind, Name, Patch, ROOT};
pub use root::Root;
pub use table::{Extent, Swap, Table, use_swap};
pub use tree::{LimitError, MAX_COUNT, MAX_LINKS, MAX_SIZE, Spool, Tree};
pub use writer::{Condition, Fence, Operation, Superseded, Transaction, Writer};

//! Follows the directory of a running program, and writes a directory from a stored state. `outrigger-files` has the decisions.
//!
//! [`Monitor`] collects the events of inotify and the program's reported calls, and holds its output. [`Capture`] reads what has changed,
//! at one moment for all files. It never writes to the program's files, and takes none of their locks. [`Staging`] and [`Mirror`] go
//! the other way.

mod capture;
mod contents;
mod directory;
mod error;
mod holders;
mod mirror;
mod monitor;
mod mounts;
mod mutant;
mod namespace;
mod scope;
mod sockets;
mod spool;
pub mod sqlite;
mod staging;
mod swap;
#[cfg(test)]
mod tests;
mod threads;
mod watcher;
mod witness;

pub use capture::{Capture, Findings};
pub use directory::Directory;
pub use error::{CaptureError, DirectoryError};
pub use mirror::Mirror;
pub use monitor::{Monitor, Program, Relayed, Waiter};
pub use mutant::is_planted;
pub use staging::Staging;
pub use swap::swap_within;
pub use witness::Witness;

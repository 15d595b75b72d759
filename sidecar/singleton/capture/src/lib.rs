//! Follows the directory of a running program. `outrigger-files` has the decisions.
//!
//! [`Monitor`] collects the events of inotify and the program's reported calls, and holds its output. [`Capture`] reads what has changed,
//! at one moment for all files. It never writes to the program's files, and takes none of their locks. `outrigger-mirror` goes the other
//! way, and shares the directory's [`Scope`] and [`Namespace`] with it.

mod capture;
mod contents;
mod directory;
mod error;
mod holders;
mod monitor;
mod mounts;
mod mutant;
mod namespace;
mod scope;
mod sockets;
mod spool;
pub mod sqlite;
mod swap;
#[cfg(test)]
mod tests;
mod threads;
mod watcher;

pub use capture::{Capture, Findings};
pub use contents::compare_file;
pub use directory::Directory;
pub use error::{CaptureError, DirectoryError};
pub use holders::held_files;
pub use monitor::{Monitor, Program, Relayed, Waiter};
pub use mutant::is_planted;
pub use namespace::{Namespace, Node};
pub use scope::{OWN, Scope};
pub use spool::FileSpool;
pub use swap::swap_within;
pub use threads::inode_of;
pub use watcher::Named;

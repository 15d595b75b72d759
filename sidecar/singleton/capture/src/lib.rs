//! Follows the directory of a running program. `outrigger-files` has the decisions.
//!
//! [`Monitor`] collects the events of inotify and the program's reported calls, and holds its output. [`Capture`] reads what has changed,
//! at one moment for all files. It never writes to the program's files, and takes none of their locks. `outrigger-mirror` goes the other
//! way, and shares the directory's [`Scope`] and [`Namespace`] with it.

mod attributes;
mod capture;
mod contents;
mod directory;
mod error;
mod holders;
mod meter;
mod monitor;
mod mounts;
mod namespace;
mod program;
mod scope;
mod sockets;
mod spool;
pub mod sqlite;
mod swap;
#[cfg(test)]
mod tests;
mod watcher;

pub use attributes::read_attributes;
pub use capture::{Capture, Findings};
pub use contents::{as_owner_of, compare_file, inode_of, modified_nanos};
pub use directory::Directory;
pub use error::{CaptureError, DirectoryError};
pub use holders::held_files;
pub use meter::Meter;
pub use monitor::{Monitor, Relayed, Trial, Waiter};
pub use namespace::{Namespace, Node};
pub use program::Descendants;
pub use scope::{OWN, Scope};
pub use sockets::can_identify_sockets;
pub use spool::FileSpool;
pub use swap::swap_within;
pub use watcher::Named;

//! Follows the directory of a running program, and writes a directory from a stored state. `outrigger-files` has the decisions.
//!
//! [`Monitor`] collects the events of inotify and the program's reported calls, and holds its output. [`Capture`] reads what has changed,
//! at one moment for all files. It never writes to the program's files, and takes none of their locks. [`Staging`] and [`Directory`] go
//! the other way.

mod capture;
mod contents;
mod directory;
mod error;
mod filter;
mod monitor;
mod mutant;
mod namespace;
mod scope;
mod shells;
mod sockets;
mod spool;
pub mod sqlite;
mod staging;
#[cfg(test)]
mod tests;
mod threads;
mod watcher;

pub use capture::{Capture, Findings};
pub use directory::Directory;
pub use error::{CaptureError, DirectoryError, FilterError};
pub use filter::{Handover, check_filter, enter_filter};
pub use monitor::{Monitor, Program, Relayed, Waiter};
pub use mutant::is_planted;
pub use shells::{follow_shells, resume_shell};
pub use spool::FileSpool;
pub use staging::Staging;

//! Follows the directory of a running program, and writes a directory from a stored state. `outrigger-files` has the layout.
//!
//! [`Capture`] finds what has changed. It never writes to the program's files, and opens none of them with SQLite: a connection of its
//! own would keep the program's last one from checkpointing and removing the WAL, and a program that then moves or replaces the file would
//! corrupt it. [`Directory`] and [`Restore`] go the other way.

mod capture;
mod database;
mod directory;
mod error;
mod locks;
mod log;
mod plain;
mod restore;
mod scope;
mod stage;
#[cfg(test)]
mod tests;
mod watch;

pub use capture::{Capture, Findings};
pub use directory::Directory;
pub use error::{CaptureError, DirectoryError};
pub use restore::Restore;
pub use watch::Quiet;

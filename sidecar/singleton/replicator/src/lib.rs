//! Stores a singleton's files in the cluster (docs/internals/adr/0029-singleton-files.md).
//!
//! [`Files`] is what a candidate keeps between its runs. One thread follows the stored files into its directory, and stores the changes
//! during each run's [`Session`].
//! [`import`], [`Adoption`] and [`Download`] move files in and out. All reach the cluster through a [`Keyspace`], usually [`Members`].

mod adoption;
mod candidate;
mod directory_thread;
mod download;
mod error;
mod follow;
mod import;
mod keyspace;
mod last_run;
mod members;
mod node;
mod owner;
mod prepare;
mod quota;
mod removal;
mod replicate;
mod run;
mod session;
mod standby;
mod status;
mod store;
mod succession;
#[cfg(test)]
mod tests;

pub use adoption::Adoption;
pub use candidate::{Files, Options};
pub use download::{Download, Downloaded};
pub use error::{Failure, FailureKind, FilesError};
pub use import::import;
pub use keyspace::Keyspace;
pub use members::{MAX_RESPONSE_BYTES, Members};
pub use run::Stage;
pub use session::{Session, Stored};
pub use status::Status;
pub use store::{OnFailure, Store, compare, give_up_after, put};

/// Seconds since 1970.
fn unix_time() -> i64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed()
}

/// A new [origin](outrigger_files::Head::origin).
fn random_origin() -> u64 {
    use std::hash::BuildHasher as _;
    // JSON tools round larger numbers.
    std::hash::RandomState::new().hash_one(()) >> 11
}

//! Operations that repeat their requests until an outcome: a watch, a lease's renewal, a scrub, and the skip of a command.
//!
//! Each passes what happens meanwhile, such as a retry, to the caller's `note`.

mod error;
pub mod lease;
mod position;
pub mod scrub;
pub mod skip;
mod watch;

pub use error::FollowError;
pub use watch::Watch;

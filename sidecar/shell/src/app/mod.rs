//! What a member does for the state machine of the application beside it.

pub mod admission;
pub mod divergence;
pub mod evidence;
pub mod feed;
pub mod health;
pub mod rise;
pub mod saver;
pub mod version;

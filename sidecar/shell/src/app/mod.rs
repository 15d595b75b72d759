//! What a member does for the state machine of the application beside it.

pub mod admission;
pub mod backlog;
pub mod divergence;
pub mod evidence;
pub mod feed;
pub mod health;
pub mod lag;
pub mod rise;
pub mod saver;
mod speed;
pub mod version;

//! How the services reach a running member: its inbox, its published state and its watches.

pub mod archive;
pub mod delete_budget;
pub mod inbox;
pub mod lifecycle_commands;
pub mod process_state;
pub mod publication;
pub mod scrub;
pub mod watch;

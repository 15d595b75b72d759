//! The operator on Kubernetes: it gathers the facts from an API server, and carries out the plan through it.
//!
//! One pass is `observe → validate → plan → apply → execute → status` (`pass`). What it does is decided on live objects,
//! never on a cache: a watch only says *when* to look. Nothing here knows raft: members are seen through
//! `outrigger.v1.Admin`.

mod backup;
mod leader;
mod manager;
mod objects;
mod observed;
mod reconcile;
mod router;
mod users;

pub use self::leader::leadership::Election;
pub use self::manager::run::{Options, run};
pub use self::objects::errors::ControllerError;

//! The operator on Kubernetes: it gathers the facts from an API server, and carries out the plan through it.
//!
//! One pass is `observe → validate → plan → apply → execute → status` (`pass`). What it does is decided on live objects,
//! never on a cache: a watch only says *when* to look. Nothing here knows raft: members are seen through
//! `outrigger.v1.Admin`.

mod act;
mod apply;
mod backup_schedule;
mod backups;
mod certificates;
mod containers;
mod diff;
mod election;
mod errors;
mod events;
mod execute;
mod fail_point;
#[cfg(test)]
mod fake_api;
mod http;
mod job_start;
mod jobs;
mod leadership;
mod metrics;
mod nodes;
mod observe;
mod obstacles;
mod owners;
mod pass;
mod placement;
mod pod_status;
mod requeue;
mod restores;
mod rollout_slots;
mod run;
mod scopes;
mod status;
mod volumes;
mod watched;

pub use self::errors::ControllerError;
pub use self::leadership::Election;
pub use self::run::{Options, run};

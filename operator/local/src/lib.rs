//! Runs a manifest as processes on this machine: one sidecar per replica, each on its own loopback address, with the DNS zone of a headless
//! service, and data that outlives the run.
//!
//! It replaces the kubelet (starts, restarts, stops), the API server (checks the manifest, keeps the status) and the operator (the same
//! [`outrigger_resources::cluster::plan`] over the same admin API). There are no containers: the template's containers are not run, and
//! limits are not enforced; the status says so.

mod apps;
pub mod args;
mod certificates;
pub mod commands;
pub mod control;
pub mod dns;
pub mod environment;
pub mod errors;
mod file_lock;
pub mod follow;
mod last_exit;
pub mod layout;
mod list;
mod log;
mod logs;
pub mod loopback;
pub mod manifest;
pub mod member;
pub mod observe;
mod pass;
mod range;
pub mod record;
mod restore;
mod roll;
pub mod runner;
pub mod screen;
mod settled_scale;
pub mod setup;
pub mod speak;
pub mod stopped;
pub mod view;
pub mod volumes;

pub use errors::LocalError;
pub use runner::{Options, run};

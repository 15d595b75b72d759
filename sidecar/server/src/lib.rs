//! The sidecar: a raft member beside every pod of a RaftCluster.

pub mod api;
pub mod audit;
pub mod cli;
pub mod config;
pub mod etcd_file;
mod exclusions;
pub mod handle;
pub mod lifecycle;
pub mod memory;
pub mod metrics;
pub mod net;
pub mod process;
pub mod runtime;
pub mod wiring;

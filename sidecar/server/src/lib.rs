//! The sidecar: a raft member beside every pod of a RaftCluster.

pub mod api;
pub mod audit;
pub mod config;
pub mod handle;
pub mod lifecycle;
pub mod memory;
pub mod metrics;
pub mod net;
pub mod process;
pub mod runtime;
pub mod wiring;

pub use outrigger_etcd_file as etcd_file;

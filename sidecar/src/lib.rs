//! The sidecar: a raft member beside every pod of a RaftCluster.

pub mod admin_socket;
pub mod api;
pub mod app_limit;
pub mod apply_task;
pub mod cli;
pub mod compactor;
pub mod config;
pub mod discovery;
pub mod disk;
pub mod driver;
pub mod etcd_file;
pub mod fatal;
#[cfg(test)]
mod faulty_fs;
pub mod inbox;
mod level;
pub mod lifecycle;
pub mod lifecycle_commands;
pub mod listener;
pub mod log_thread;
pub mod metrics;
pub mod output;
pub mod process_state;
pub mod publication;
pub mod snapshots;
pub mod space;
mod stop_signal;
pub mod telemetry;
pub mod tls;
pub mod transport;
pub mod volume;
pub mod watch;
pub mod wiring;

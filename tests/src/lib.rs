//! What the tests and the benchmark share: real processes, the real etcd and etcdctl, a real DNS server, the checker.
//!
//! Each test starts the servers that it needs.

pub mod addresses;
pub mod archiver;
pub mod attacks;
pub mod availability;
pub mod binaries;
pub mod client_pki;
pub mod clients;
pub mod cluster;
pub mod compat;
pub mod counter_app;
pub mod delay;
pub mod dns;
pub mod etcd_cluster;
pub mod etcd_wire;
pub mod example_app;
pub mod http1;
pub mod isolation;
pub mod journal;
pub mod local_runner;
pub mod nemesis;
pub mod pki;
pub mod proc_stat;
pub mod process;
pub mod releases;
pub mod s3_server;
pub mod stored_values;
pub mod survivors;
pub mod turn;
pub mod verdict;
pub mod wait;
pub mod wal_damage;
pub mod workload;

pub use outrigger_history::{history, linearizability};

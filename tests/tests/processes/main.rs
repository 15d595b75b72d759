//! Real processes on loopback addresses, some tests at a time: each has addresses and folders of its own.
//!
//! Tests below [`alone`] have the machine to themselves (`outrigger_tests::turn`).

mod alone;
mod app_failures;
mod app_log;
mod app_skip;
mod app_snapshot;
mod application;
mod auth;
mod backup;
mod backup_recovery;
mod by_hand;
mod client_limits;
mod client_tls;
mod clients;
mod compaction;
mod compat;
mod divergence;
mod dns;
mod etcd_metrics;
mod etcdctl;
mod examples;
mod faults;
mod full_ports;
mod gateway;
mod harness;
mod kill9;
mod large_requests;
mod learners;
mod lease;
mod local_scale;
mod local_verbs;
mod lock;
mod manual_replica;
mod memory_budget;
mod operator_users;
mod range_stream;
mod scale;
mod snapshot;
mod snapshot_auth;
mod stage;
mod stalls;
mod value_files;
mod versions;
mod watch;
mod wipe;

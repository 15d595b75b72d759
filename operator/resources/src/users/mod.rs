//! Decides what a cluster's RaftUsers need: etcd users, roles and Secrets. Nothing here does I/O.

pub mod certificates;
pub mod labels;
pub mod local;
pub mod passwords;
pub mod permissions;
pub mod plan;
pub mod provided;
pub mod secret;
pub mod tasks;

//! The `RaftCluster` resource, the decisions about it, and the operator that carries them out on Kubernetes.
//!
//! `crd` holds the types, `cluster` the pure decisions (facts in, at most one step out), `admin_client` the calls to members, `controller`
//! the operator, and `plugin` is `kubectl outrigger`. Nothing here reads raft's log or a member's disk: members are seen only through
//! `outrigger.v1.Admin`.

pub mod admin_client;
#[cfg(feature = "kubernetes")]
pub mod args;
pub mod backup;
pub mod certificates;
pub mod cluster;
#[cfg(feature = "kubernetes")]
pub mod commands;
pub mod completion;
#[cfg(feature = "kubernetes")]
pub mod controller;
pub mod crd;
#[cfg(feature = "kubernetes")]
mod deadline;
pub mod members;
pub mod output;
#[cfg(feature = "kubernetes")]
pub mod plugin;
#[cfg(test)]
mod releases;
pub mod users;

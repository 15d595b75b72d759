//! The `RaftCluster` resource and the decisions about it. The operator, the kubectl plugin and the local runner share them.
//!
//! `crd` holds the types, `cluster` the pure decisions (facts in, at most one step out), and `admin_client` the calls to members. Nothing here
//! calls an API server, or reads raft's log or a member's disk: members are seen only through `outrigger.v1.Admin`.

pub mod admin_client;
pub mod backup;
pub mod certificates;
pub mod cluster;
pub mod completion;
pub mod crd;
pub mod members;
pub mod output;
#[cfg(test)]
mod releases;
pub mod users;
pub mod velero;

//! The operator, which carries out the decisions of `outrigger-resources` on Kubernetes, and its command line.
//!
//! Nothing here reads raft's log or a member's disk: members are seen only through `outrigger.v1.Admin`.

pub mod args;
pub mod commands;
pub mod controller;

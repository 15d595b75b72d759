//! Carries a singleton's files to and from the cluster's members.

mod members;

pub use members::Members;

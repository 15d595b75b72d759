//! Which operator replica and which release reconciles a cluster.

pub(crate) mod election;
pub(crate) mod leadership;
pub(crate) mod owners;

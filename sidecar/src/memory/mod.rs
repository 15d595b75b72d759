//! The memory budget: one limit, from `--memory-limit` or the cgroup, sizes every buffer and the value cache.
//!
//! The budget only delays or rejects requests and never affects what is applied, so the members of a cluster may have different ones.

mod budget;
mod cgroup;

pub use budget::{
    Budget, ClientBuffers, Demand, MIN_LIMIT_BYTES, PeerBuffers, WatchBuffers, needed_for_keyspace,
};
pub use cgroup::{Cgroup, Version};

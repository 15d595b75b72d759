//! The memory budget: one limit, from `--memory-limit` or the cgroup, sizes every buffer and the value cache.
//!
//! The budget only delays or rejects requests and never affects what is applied, so the members of a cluster may have different ones.

mod budget;
mod cgroup;
mod usage;

pub use budget::{Budget, ClientBuffers, Demand, PeerBuffers, WatchBuffers};
pub use cgroup::{Cgroup, Version};
pub use outrigger_settings::memory::{MIN_LIMIT_BYTES, needed_for_keyspace};
pub use usage::UsageFile;

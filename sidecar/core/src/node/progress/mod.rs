//! The progress of the WAL and the applier, and what happens when either falls behind.

pub(super) mod applying;
pub(crate) mod committed;
pub(super) mod durability;
pub(super) mod full_followers;
pub(super) mod health;
mod memory;
pub(super) mod space;
pub(super) mod stalls;
pub(super) mod value_wait;

//! The reconcilers.

pub(crate) mod backups;
pub(crate) mod execute;
pub(crate) mod pass;
pub(crate) mod recovery;
pub(crate) mod requeue;
pub(crate) mod rollout_slots;
pub(crate) mod sidecar_readiness;
mod tools;
pub(crate) mod update;
mod velero;
pub(crate) mod volumes;

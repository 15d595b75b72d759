//! What a reconcile observes of pods, containers and nodes.

pub(crate) mod availability;
pub(crate) mod budgets;
pub(crate) mod containers;
pub(crate) mod enforcement;
#[cfg(test)]
mod fake_member;
mod kubelet;
pub(crate) mod nodes;
pub(crate) mod observe;
pub(crate) mod obstacles;
mod pinned;
pub(crate) mod placement;
pub(crate) mod pod_status;
pub(crate) mod storage;

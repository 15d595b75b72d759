//! The facts about the application's containers and the pod template that a rolling update depends on.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::ids::Ordinal;

/// What a rolling update depends on, beside the members' reports. The default fits members without application containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rollout {
    /// `spec.updateStrategy.activeStandby`.
    pub active_standby: Option<bool>,
    /// `status.observedActiveStandby`, as the previous reconcile wrote it.
    pub observed_active_standby: Option<bool>,
    /// How long exactly one pod has been ready; see [`OneReady`](crate::readiness::OneReady).
    pub one_ready_for: Duration,
    /// The pods were created from more than one template.
    pub mixed_templates: bool,
    /// The StatefulSet controller has not observed the current template, so no pod counts as outdated yet.
    pub template_pending: bool,
    /// `spec.minReadySeconds`.
    pub min_ready: Duration,
    /// The pods that have not been ready for that long; empty if it is zero.
    pub not_available: BTreeSet<Ordinal>,
    /// The pods whose application containers are not running.
    pub down: BTreeMap<Ordinal, Down>,
}

/// Why the application containers of a pod are not running. The worst comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Down {
    /// A container has not started yet, or the pod is being replaced.
    Starting,
    /// A container has exited, or keeps exiting.
    Crashing,
}

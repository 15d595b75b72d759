//! The facts about the application's containers and the pod template that a rolling update or a scale-down depends on.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::ids::PodId;
use crate::singleton::Singleton;

/// On a RaftCluster: `POD@GENERATION`, separated by commas. The pods are restarted or removed without waiting for the application.
///
/// It applies only while `metadata.generation` has that value, so the next edit of the spec ends it.
pub const ALLOW_DISRUPTION_ANNOTATION: &str = "outrigger.dev/allow-disruption";

/// How long the other pods must have been ready before the application's leader is restarted.
///
/// A ready standby cannot always take over yet. Patroni chooses its synchronous standby once per `loop_wait`, which defaults to 10 s.
pub const STANDBY_READY_FOR: Duration = Duration::from_secs(15);

/// How long a rolling update waits for the replica of a ready pod to connect, at application version 0.
pub const REPLICA_CONNECTS_WITHIN: Duration = Duration::from_secs(60);

/// How long a pod without a failed container may take to become ready before its template is blamed.
pub const STARTS_WITHIN: Duration = Duration::from_secs(300);

/// What a rolling update or a scale-down depends on, beside the members' reports. The default fits members without application containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rollout {
    /// `spec.updateStrategy.activeStandby`.
    pub active_standby: Option<bool>,
    /// `status.observedActiveStandby`, as the previous reconcile wrote it.
    pub observed_active_standby: Option<bool>,
    /// How long exactly one pod has been ready; see [`OneReady`](crate::readiness::OneReady).
    pub one_ready_for: Duration,
    /// `spec.minReadySeconds`.
    pub min_ready: Duration,
    /// The pods that have not been ready for that long; empty if it is zero.
    pub not_available: BTreeSet<PodId>,
    /// The pods whose application containers are not running.
    pub down: BTreeMap<PodId, Down>,
    /// The pods that were created or started a container within [`STARTS_WITHIN`], and in which no container has failed.
    pub starting: BTreeSet<PodId>,
    /// The pods that have not been ready for [`STANDBY_READY_FOR`], or not in the same [`Topology`](crate::trackers::Topology).
    pub just_ready: BTreeSet<PodId>,
    /// The pods that have not been ready for [`REPLICA_CONNECTS_WITHIN`].
    pub may_connect: BTreeSet<PodId>,
    /// The pods whose application PVCs are deleted once they are removed and the plan is settled.
    pub scaled_down_claims: BTreeSet<PodId>,
    /// `metadata.generation`.
    pub generation: i64,
    /// No reconcile has applied this generation yet, so the template may be about to change.
    pub spec_pending: bool,
    /// The pods that [`ALLOW_DISRUPTION_ANNOTATION`] names for this generation.
    pub disruption_allowed: BTreeSet<PodId>,
    /// The application's leader among voters and learners.
    pub leader: Leader,
    /// How long the leader Service has had no endpoint; `None` if it has one or never had.
    pub no_endpoint_for: Option<Duration>,
    /// `spec.singleton`, if its sidecars can report on it.
    pub singleton: Option<Singleton>,
}

/// The application's leader, which `spec.leaderService` follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Leader {
    /// No Service follows a key or an election.
    #[default]
    Untracked,
    /// No member has reported it since the operator started, so the pods' labels may be stale.
    Pending,
    /// No pod leads.
    Nobody,
    /// A pod leads.
    Pod {
        /// Its name.
        name: String,
        /// Whether it exists and is ready.
        is_ready: bool,
    },
}

/// Why the application containers of a pod are not running. The worst comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Down {
    /// A container has not started yet, or the pod is being replaced.
    Starting,
    /// A container has exited, or keeps exiting.
    Crashing,
}

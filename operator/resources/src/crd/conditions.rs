//! Condition types, and the one way to write a condition.
//!
//! `Ready`, `Reconciling` and `Stalled` follow kstatus, which Helm, Flux and Argo wait on. Nothing here reads a clock: the
//! caller says what time it is.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

pub use super::reasons::{Reason, WaitReason};

/// The cluster is as the spec says, and serves.
pub const READY: &str = "Ready";
/// A quorum answers and there is a leader: writes are accepted.
pub const AVAILABLE: &str = "Available";
/// The operator is changing something.
pub const RECONCILING: &str = "Reconciling";
/// The operator cannot go on by itself.
pub const STALLED: &str = "Stalled";
/// Fewer failures are tolerated than the size promises.
pub const DEGRADED: &str = "Degraded";
/// Fewer voters answer than a quorum needs.
pub const QUORUM_LOST: &str = "QuorumLost";
/// A member has data that an elected leader contradicts: acknowledged writes may be on its volume alone.
pub const DIVERGED: &str = "Diverged";
/// Volumes of running members were deleted, and vanish when their pods stop.
pub const VOLUMES_TERMINATING: &str = "VolumesTerminating";
/// Disks are full, or the keys and their history take most of the quota: writes are refused later.
pub const SPACE_LOW: &str = "SpaceLow";
/// The schedule's newest backup is complete, the archive keeps up, and the last verification passed.
pub const BACKED_UP: &str = "BackedUp";
/// The spec names a snapshot to begin with, and an existing cluster was taken up instead.
pub const RESTORE_SKIPPED: &str = "RestoreSkipped";
/// An object with a name that this cluster needs belongs to somebody else.
pub const NAME_CONFLICT: &str = "NameConflict";
/// The API server refuses an object of this cluster's: a typo in the template, a quota, a policy.
pub const OBJECT_REFUSED: &str = "ObjectRefused";
/// The claims grow, or the StatefulSet is made again for larger ones.
pub const STORAGE_RESIZING: &str = "StorageResizing";
/// The sidecars' volumes have yet to move to `spec.storage.storageClassName`.
pub const STORAGE_CLASS_CHANGING: &str = "StorageClassChanging";
/// An application's volume ties a pod to a lost node, and a person must decide.
pub const VOLUME_PINNED: &str = "VolumePinned";
/// Members serve, and the user's own containers beside them are not ready.
pub const APP_NOT_READY: &str = "AppNotReady";
/// Members serve, and the application works in none of the pods.
pub const APPLICATION_UNAVAILABLE: &str = "ApplicationUnavailable";
/// A rolling update has made no progress for too long.
pub const ROLLOUT_STUCK: &str = "RolloutStuck";
/// One node or zone runs a majority of the voters, although another could take one.
pub const QUORUM_ON_ONE_NODE: &str = "QuorumOnOneNode";
/// The user's Service of `spec.serviceName` does not give the members DNS records.
pub const HEADLESS_SERVICE_INVALID: &str = "HeadlessServiceInvalid";
/// More than one PodDisruptionBudget selects a pod, so it cannot be evicted.
pub const EVICTIONS_BLOCKED: &str = "EvictionsBlocked";
/// The operator cannot keep the pod label that replaces the sidecar's readiness probe up to date.
pub const SIDECAR_READINESS_UNKNOWN: &str = "SidecarReadinessUnknown";
/// The spec has an error that the schema cannot detect.
pub const SPEC_INVALID: &str = "SpecInvalid";
/// Members feed a state machine of the application's (`spec.application`), and some of them are not up to date.
pub const STATE_MACHINE_NOT_READY: &str = "StateMachineNotReady";
/// Replicas of the application's state machine gave different results for one command, or have different states, or a replay changed a result.
pub const STATE_MACHINE_DIVERGED: &str = "StateMachineDiverged";
/// Containers of members do not run, or ended a short time ago.
pub const CONTAINERS_FAILING: &str = "ContainersFailing";
/// Members are given less memory than they need once the data has grown.
pub const UNDERSIZED: &str = "Undersized";
/// Any pod can connect to the client port and needs no credentials.
pub const OPEN_ACCESS: &str = "OpenAccess";
/// All pods have the settings of `spec.tls`, and the certificates are in order.
pub const TLS_READY: &str = "TLSReady";
/// Authentication is enabled.
pub const AUTH_ENABLED: &str = "AuthEnabled";
/// Authentication is enabled, and clients outside the pod may send credentials without TLS.
pub const PLAINTEXT_CREDENTIALS: &str = "PlaintextCredentials";
/// Authentication is enabled, and the pods' own application has lost its user or all its permissions.
pub const APPLICATION_LOCKED_OUT: &str = "ApplicationLockedOut";
/// The Service of `spec.leaderService` routes to the leader.
pub const LEADER_SERVICE_READY: &str = "LeaderServiceReady";
/// Two releases of the operator watch the cluster; one of them keeps away.
pub const OPERATOR_CONFLICT: &str = "OperatorConflict";
/// The spec asks for something that the local runner does not enforce.
pub const NOT_ENFORCED: &str = "NotEnforced";
/// The manifest on disk is invalid; the last valid one is followed.
pub const MANIFEST_INVALID: &str = "ManifestInvalid";
/// The manifest is no longer on disk; the last one that was read is followed.
pub const MANIFEST_GONE: &str = "ManifestGone";

/// What a condition says, without its type and its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// Whether it holds.
    pub holds: bool,
    /// One CamelCase word for machines.
    pub reason: Reason,
    /// One sentence for people.
    pub message: String,
}

impl Verdict {
    /// It holds.
    #[must_use]
    pub fn yes(reason: Reason, message: impl Into<String>) -> Self {
        Self { holds: true, reason, message: message.into() }
    }

    /// It does not hold.
    #[must_use]
    pub fn no(reason: Reason, message: impl Into<String>) -> Self {
        Self { holds: false, reason, message: message.into() }
    }
}

/// Writes one condition.
///
/// Its time changes only with its status, so that an unchanged `status` stays the same byte for byte and is not written again.
pub fn upsert(
    conditions: &mut Vec<Condition>,
    kind: &str,
    verdict: Verdict,
    generation: Option<i64>,
    now: &Time,
) {
    let Verdict { holds, reason, message } = verdict;
    let status = if holds { "True" } else { "False" };
    let found = conditions.iter_mut().find(|condition| condition.type_ == kind);
    match found {
        Some(condition) => {
            if condition.status != status {
                condition.last_transition_time = now.clone();
                status.clone_into(&mut condition.status);
            }
            reason.as_str().clone_into(&mut condition.reason);
            condition.message = message;
            condition.observed_generation = generation;
        }
        None => conditions.push(Condition {
            last_transition_time: now.clone(),
            message,
            observed_generation: generation,
            reason: reason.as_str().to_owned(),
            status: status.to_owned(),
            type_: kind.to_owned(),
        }),
    }
}

/// Restores the times of conditions whose status is the same as before: while a `status` is made, a condition may turn and turn back.
pub fn keep_times(conditions: &mut [Condition], before: &[Condition]) {
    for condition in conditions {
        let was = before.iter().find(|was| was.type_ == condition.type_ && was.status == condition.status);
        if let Some(was) = was {
            condition.last_transition_time = was.last_transition_time.clone();
        }
    }
}

/// Removes a condition that does not apply.
pub fn remove(conditions: &mut Vec<Condition>, kind: &str) {
    conditions.retain(|condition| condition.type_ != kind);
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;

    use super::*;

    fn at(second: i64) -> Time {
        Time(Timestamp::from_second(second).unwrap())
    }

    #[test]
    fn the_time_changes_only_when_the_condition_turns() {
        let mut conditions = Vec::new();
        upsert(&mut conditions, READY, Verdict::no(Reason::Changing, "a"), Some(1), &at(1));
        upsert(&mut conditions, READY, Verdict::no(Reason::WakingUp, "b"), Some(2), &at(2));
        assert_eq!(conditions.len(), 1);
        assert_eq!(conditions[0].last_transition_time, at(1));
        assert_eq!(conditions[0].reason, "WakingUp");
        assert_eq!(conditions[0].observed_generation, Some(2));
        upsert(&mut conditions, READY, Verdict::yes(Reason::Settled, "c"), Some(2), &at(3));
        assert_eq!(conditions[0].last_transition_time, at(3));
    }

    #[test]
    fn a_condition_that_turns_and_turns_back_has_not_turned() {
        let mut before = Vec::new();
        upsert(&mut before, STALLED, Verdict::yes(Reason::Refused, "a"), Some(1), &at(1));
        let mut conditions = before.clone();
        upsert(&mut conditions, STALLED, Verdict::no(Reason::Changing, "b"), Some(1), &at(5));
        upsert(&mut conditions, STALLED, Verdict::yes(Reason::Refused, "a"), Some(1), &at(5));
        upsert(&mut conditions, READY, Verdict::no(Reason::Refused, "a"), Some(1), &at(5));
        keep_times(&mut conditions, &before);
        assert_eq!(conditions[0], before[0], "nothing is written while nothing changes");
        assert_eq!(conditions[1].last_transition_time, at(5));
    }

    #[test]
    fn conditions_of_other_types_are_left_alone() {
        let mut conditions = Vec::new();
        upsert(&mut conditions, READY, Verdict::yes(Reason::Settled, ""), None, &at(1));
        upsert(&mut conditions, STALLED, Verdict::no(Reason::Settled, ""), None, &at(1));
        remove(&mut conditions, STALLED);
        assert_eq!(conditions.len(), 1);
        assert_eq!(conditions[0].type_, READY);
    }
}

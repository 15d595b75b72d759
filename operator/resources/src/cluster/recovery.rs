//! Converts a recovery's request and record to and from their forms in the RaftCluster.

use std::time::Duration;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use outrigger_plan::facts::Exclusions;
pub use outrigger_plan::facts::{Previous, Survivor, backup_founder};
use outrigger_plan::keep::KEEP_ANNOTATION;
pub use outrigger_plan::recovery::{Record, Recovery, Request, Stage, Verification};
use outrigger_settings::flags::{RESUMED_CLUSTER, RETIRED_CLUSTERS};

use super::founding::Founding;
use super::ids::{ClusterId, PerPool, Pool};
use super::register::{self, RegisterError};
use crate::crd::RaftCluster;
use crate::crd::recovery::{RECOVER_ANNOTATION, RecoveryRequest, RecoveryStage, RecoveryStatus};
use crate::crd::restore::OnRestore;

/// The recovery facts of a RaftCluster.
///
/// # Errors
/// `status.recovery` is malformed. Ignoring it could start a retired cluster.
pub fn read(cluster: &RaftCluster, now: &Time) -> Result<Recovery, RegisterError> {
    let status = stored(cluster);
    let elapsed = status.map(|status| now.0.duration_since(status.last_transition_time.0));
    let pending = pending(cluster);
    let choice =
        pending.as_ref().and_then(|request| request.on_restore.as_ref().or(standing_choice(cluster)));
    let request = pending.as_ref().and_then(|request| {
        Some(Request {
            attempt: u32::try_from(request.attempt).ok()?,
            cluster: request.cluster_id.parse().ok()?,
            backup: request.source(),
            lost: request.lost.iter().cloned().collect(),
            exclude: choice.filter(|choice| choice.is_stated()).map(OnRestore::exclusions),
            cancel: request.cancel,
        })
    });
    let has_two_sources =
        pending.as_ref().is_some_and(|request| request.backup.is_some() && request.file.is_some());
    let problem = has_two_sources.then(|| "the request has both backup and file: remove one".to_owned());
    Ok(Recovery {
        request,
        record: status.map(from_status).transpose()?,
        elapsed: elapsed.and_then(|elapsed| Duration::try_from(elapsed).ok()).unwrap_or_default(),
        verification: problem.or_else(|| choice?.problem()).map_or(Verification::Idle, Verification::Failed),
        ..Recovery::default()
    })
}

/// The keys that a request excludes unless it says otherwise: those of the recovery in progress, or else those of the spec.
#[must_use]
pub fn standing_choice(cluster: &RaftCluster) -> Option<&OnRestore> {
    active(cluster).and_then(|active| active.on_restore.as_ref()).or(cluster.spec.on_restore.as_ref())
}

/// The replaced cluster whose data a PVC is kept for.
#[must_use]
pub fn retired_on(claim: &PersistentVolumeClaim) -> Option<ClusterId> {
    claim.annotations().get(KEEP_ANNOTATION)?.strip_prefix("RETIRED/")?.parse().ok()
}

/// `status.recovery`.
#[must_use]
pub fn stored(cluster: &RaftCluster) -> Option<&RecoveryStatus> {
    cluster.status.as_ref()?.recovery.as_ref()
}

/// `status.recovery`, if that recovery is in progress.
#[must_use]
pub fn active(cluster: &RaftCluster) -> Option<&RecoveryStatus> {
    stored(cluster).filter(|status| Stage::from(status.stage).is_active())
}

/// The attempt that the next request must name.
#[must_use]
pub fn next_attempt(cluster: &RaftCluster) -> i32 {
    stored(cluster).map_or(0, |status| status.attempt).saturating_add(1)
}

/// The request in the annotation, if it is for this object and cluster, and has not been processed.
///
/// If the status names no cluster, the plan compares the request with the PVCs.
#[must_use]
pub fn pending(cluster: &RaftCluster) -> Option<RecoveryRequest> {
    let request: RecoveryRequest =
        serde_json::from_str(cluster.annotations().get(RECOVER_ANNOTATION)?).ok()?;
    let current = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
    let is_current = cluster.metadata.uid.as_ref() == Some(&request.uid)
        && current.is_none_or(|current| *current == request.cluster_id)
        && request.attempt == next_attempt(cluster);
    is_current.then_some(request)
}

/// The sidecar's environment variables that keep retired clusters from running. Empty if the cluster was never recovered.
#[must_use]
pub fn variables(cluster: &RaftCluster) -> Vec<(&'static str, String)> {
    let Some(status) = stored(cluster) else { return Vec::new() };
    let retired = Some(status.retired_clusters.join(",")).filter(|ids| !ids.is_empty());
    let variables =
        [(RETIRED_CLUSTERS.variable, retired), (RESUMED_CLUSTER.variable, status.resumed_cluster.clone())];
    variables.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// The record's form in the `status.recovery` of this cluster.
///
/// Only the restore Job acts on the choice of users, so the record lacks it. It comes from the request that the record answers.
#[must_use]
pub fn to_status(cluster: &RaftCluster, record: Record, now: Time) -> RecoveryStatus {
    let request = pending(cluster).filter(|request| i64::from(request.attempt) == i64::from(record.attempt));
    let users = request.map_or_else(|| stored(cluster)?.users, |request| request.users);
    let Record {
        attempt,
        stage,
        cluster,
        backup,
        lost,
        exclude,
        pods,
        permit,
        revision,
        retired,
        resumed,
        message,
    } = record;
    RecoveryStatus {
        attempt: i32::try_from(attempt).unwrap_or(i32::MAX),
        stage: stage.into(),
        last_transition_time: now,
        message,
        cluster_id: cluster.to_string(),
        backup,
        lost: lost.into_iter().collect(),
        on_restore: exclude.as_ref().map(to_choice),
        users,
        pods: i32::from(pods[Pool::Main]),
        arbiters: register::unless_zero(pods[Pool::Arbiter]),
        founding: permit.map(|permit| register::to_status(&Founding::Permitted(permit))),
        revision,
        retired_clusters: retired.iter().map(ToString::to_string).collect(),
        resumed_cluster: resumed.map(|cluster| cluster.to_string()),
    }
}

fn to_choice(exclude: &Exclusions) -> OnRestore {
    OnRestore { keep_all_keys: exclude.is_empty(), ..OnRestore::from(exclude) }
}

fn from_status(status: &RecoveryStatus) -> Result<Record, RegisterError> {
    let wrong = |field| RegisterError::Recovery { field };
    let permit = match status.founding.as_ref().map(register::from_status) {
        None => None,
        Some(Ok(Founding::Permitted(permit))) if permit.staged.is_some() => Some(permit),
        Some(_) => return Err(wrong("founding")),
    };
    let retired = status.retired_clusters.iter().map(|id| id.parse()).collect::<Result<_, _>>();
    let resumed = status.resumed_cluster.as_deref().map(str::parse).transpose();
    Ok(Record {
        attempt: u32::try_from(status.attempt).map_err(|_| wrong("attempt"))?,
        stage: status.stage.into(),
        cluster: status.cluster_id.parse().map_err(|_| wrong("clusterID"))?,
        backup: status.backup.clone(),
        lost: status.lost.iter().cloned().collect(),
        exclude: status.on_restore.as_ref().map(OnRestore::exclusions),
        pods: PerPool::voters(
            u8::try_from(status.pods).map_err(|_| wrong("pods"))?,
            u8::try_from(status.arbiters.unwrap_or(0)).map_err(|_| wrong("arbiters"))?,
        ),
        permit,
        revision: status.revision,
        retired: retired.map_err(|_| wrong("retiredClusters"))?,
        resumed: resumed.map_err(|_| wrong("resumedCluster"))?,
        message: status.message.clone(),
    })
}

impl From<Stage> for RecoveryStage {
    fn from(stage: Stage) -> Self {
        match stage {
            Stage::Stopping => Self::Stopping,
            Stage::Checking => Self::Checking,
            Stage::Founding => Self::Founding,
            Stage::Complete => Self::Complete,
            Stage::Canceling => Self::Canceling,
            Stage::Canceled => Self::Canceled,
            Stage::Refused => Self::Refused,
        }
    }
}

impl From<RecoveryStage> for Stage {
    fn from(stage: RecoveryStage) -> Self {
        match stage {
            RecoveryStage::Stopping => Self::Stopping,
            RecoveryStage::Checking => Self::Checking,
            RecoveryStage::Founding => Self::Founding,
            RecoveryStage::Complete => Self::Complete,
            RecoveryStage::Canceling => Self::Canceling,
            RecoveryStage::Canceled => Self::Canceled,
            RecoveryStage::Refused => Self::Refused,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const OLD: &str = "000000000000000a";

    fn cluster(request: &Value, recovery: &Value) -> RaftCluster {
        let metadata =
            json!({"name": "orders", "uid": "u1", "annotations": {RECOVER_ANNOTATION: request.to_string()}});
        let status = json!({"clusterID": OLD, "recovery": recovery});
        let object = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": metadata, "spec": {}, "status": status});
        serde_json::from_value(object).unwrap()
    }

    fn founding() -> Value {
        json!({
            "attempt": 1, "stage": "Founding", "lastTransitionTime": "2026-12-01T00:00:00Z", "message": "m", "clusterID": OLD,
            "onRestore": {"keepAllKeys": true}, "backup": "nightly", "lost": ["orders-0"], "pods": 3, "revision": 7, "retiredClusters": ["0000000000000009", OLD],
            "founding": {
                "state": "Restoring", "clusterID": "000000000000000b", "founder": "orders-2",
                "founderMemberID": "0000000000000007", "size": 1, "stagedSha256": "07".repeat(32),
            },
        })
    }

    #[test]
    fn a_copied_or_processed_request_has_no_effect() {
        let request =
            |uid: &str, id: &str, attempt: i32| json!({"uid": uid, "clusterID": id, "attempt": attempt});
        assert!(pending(&cluster(&request("u1", OLD, 1), &Value::Null)).is_some());
        assert!(pending(&cluster(&request("u1", OLD, 2), &founding())).is_some());
        for stale in
            [request("u0", OLD, 2), request("u1", "0000000000000009", 2), request("u1", OLD, 1), json!(true)]
        {
            assert_eq!(pending(&cluster(&stale, &founding())), None, "{stale}");
        }
    }

    #[test]
    fn a_request_without_a_choice_excludes_what_the_running_recovery_or_the_spec_does() {
        let read = |fields: Value, recovery: &Value, spec: Value| {
            let mut request =
                json!({"uid": "u1", "clusterID": OLD, "attempt": 1 + i32::from(!recovery.is_null())});
            request.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
            let mut live = cluster(&request, recovery);
            live.spec.on_restore = serde_json::from_value(spec).unwrap();
            let found = read(&live, &Time(k8s_openapi::jiff::Timestamp::UNIX_EPOCH)).unwrap();
            let is_refused = matches!(found.verification, Verification::Failed(_));
            (found.request.unwrap().exclude.map(|exclude| exclude.to_string()), is_refused)
        };
        let (leased, none) = (json!({"excludeLeasedKeys": true}), Value::Null);
        let excludes = |keys: &str| (Some(keys.to_owned()), false);
        assert_eq!(read(json!({}), &none, json!({})), (None, false));
        assert_eq!(read(json!({}), &none, leased.clone()), excludes("leased keys"));
        assert_eq!(read(json!({}), &founding(), leased.clone()), excludes("no keys"));
        assert_eq!(read(json!({"onRestore": {"keepAllKeys": true}}), &none, leased), excludes("no keys"));
        assert!(read(json!({"onRestore": {"excludePrefixes": [""]}}), &none, Value::Null).1);
        assert!(read(json!({"backup": "a", "file": "b"}), &none, Value::Null).1);
    }

    #[test]
    fn a_record_survives_the_status_and_a_malformed_one_is_not_ignored() {
        let live = cluster(&Value::Null, &founding());
        let status = stored(&live).unwrap();
        let now = &status.last_transition_time;
        assert_eq!(&to_status(&live, read(&live, now).unwrap().record.unwrap(), now.clone()), status);
        let mut edited = founding();
        edited["retiredClusters"] = json!(["x"]);
        let error = read(&cluster(&Value::Null, &edited), now).unwrap_err();
        assert_eq!(error, RegisterError::Recovery { field: "retiredClusters" });
    }

    #[test]
    fn the_choice_of_users_lasts_until_another_request_is_recorded() {
        let mut recovery = founding();
        recovery["users"] = json!("Latest");
        for (requested, attempt, expected) in [
            (json!("Restored"), 1, json!("Latest")),
            (json!("Restored"), 2, json!("Restored")),
            (Value::Null, 2, Value::Null),
        ] {
            let live =
                cluster(&json!({"uid": "u1", "clusterID": OLD, "attempt": 2, "users": requested}), &recovery);
            let now = Time(k8s_openapi::jiff::Timestamp::UNIX_EPOCH);
            let record = Record { attempt, ..read(&live, &now).unwrap().record.unwrap() };
            assert_eq!(json!(to_status(&live, record, now).users), expected);
        }
    }

    #[test]
    fn a_released_operators_recovery_is_read_in_every_stage() {
        for (commit, objects) in crate::releases::recorded::<Vec<Value>>("recovery") {
            let mut stages = Vec::new();
            for object in objects {
                let live: RaftCluster = serde_json::from_value(object.clone()).unwrap();
                let now = live.metadata.creation_timestamp.clone().unwrap();
                let Recovery { request, record, .. } = read(&live, &now).unwrap();
                assert_eq!(
                    request.is_some(),
                    record.is_none(),
                    "{commit}: the request is pending until it is recorded"
                );
                let Some(record) = record else { continue };
                stages.push(record.stage);
                let written = to_status(&live, record, stored(&live).unwrap().last_transition_time.clone());
                assert_eq!(json!(written), object["status"]["recovery"], "{commit}");
            }
            stages.dedup();
            assert_eq!(
                stages,
                [Stage::Stopping, Stage::Checking, Stage::Founding, Stage::Complete],
                "{commit}"
            );
        }
    }

    #[test]
    fn only_a_recovered_cluster_gets_variables() {
        assert!(variables(&cluster(&Value::Null, &Value::Null)).is_empty());
        let retired = ("OUTRIGGER_RETIRED_CLUSTERS", format!("0000000000000009,{OLD}"));
        assert_eq!(variables(&cluster(&Value::Null, &founding())), [retired]);
    }
}

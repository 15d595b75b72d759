//! Which scheduled RaftBackups may run.
//!
//! Tools such as Velero recreate RaftBackups without their status. Running them again would store today's data under past times and prune the
//! real files. So only the object that the cluster's status names for the current time of the schedule runs.

use k8s_openapi::jiff::Timestamp;
use k8s_openapi::jiff::civil::DateTime;
use k8s_openapi::jiff::tz::TimeZone;
use kube::ResourceExt as _;

use crate::cluster::ids::ClusterName;
use crate::crd::RaftClusterStatus;
use crate::crd::backup::{BackupSummary, RaftBackup};
use crate::crd::recovery::RecoveryStage;

/// On a RaftBackup that the schedule has made; the value is the cluster's name.
pub const SCHEDULED_LABEL: &str = "outrigger.dev/scheduled-for";
/// The time in the name of a scheduled RaftBackup, in UTC.
const SLOT_FORMAT: &str = "%Y%m%d-%H%M";
/// How long after the time in its name a base or a first backup may be created.
const MAX_DELAY_SECONDS: i64 = 3600;

/// Whether a RaftBackup without a Job may get one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It is the current backup of the schedule, or an on-demand backup.
    Run,
    /// The cluster's status has not reached its time yet.
    Wait,
    /// Its time has passed.
    Past,
}

/// Whether the schedule has made this backup.
#[must_use]
pub fn is_scheduled(backup: &RaftBackup) -> bool {
    backup.labels().get(SCHEDULED_LABEL) == Some(&backup.spec.cluster)
}

/// The time of the schedule that a backup is named after.
#[must_use]
pub fn slot(backup: &RaftBackup) -> Option<Timestamp> {
    let name = backup.metadata.name.as_deref().filter(|_| is_scheduled(backup))?;
    let time = name.strip_prefix(&backup.spec.cluster)?.strip_prefix('-')?;
    Some(DateTime::strptime(SLOT_FORMAT, time).ok()?.to_zoned(TimeZone::UTC).ok()?.timestamp())
}

/// Decides whether a backup may run; `summary` is `status.backup` of its cluster.
#[must_use]
pub fn admission(backup: &RaftBackup, summary: Option<&BackupSummary>) -> Admission {
    if is_recreated(backup) == Some(true) {
        return Admission::Past;
    }
    let Some(slot) = slot(backup) else { return Admission::Run };
    let Some(summary) = summary else { return Admission::Wait };
    match (&summary.last_scheduled_uid, &summary.last_scheduled) {
        (Some(uid), _) if backup.metadata.uid.as_ref() == Some(uid) => Admission::Run,
        // The UID is unknown if the backup existed already, but was not listed yet.
        (None, Some(last)) if slot == last.0 => Admission::Run,
        (_, Some(last)) if slot > last.0 => Admission::Wait,
        (_, Some(_) | None) => Admission::Past,
    }
}

/// The name of an archive's base backup.
#[must_use]
pub fn base_name(cluster: &ClusterName, now: Timestamp) -> String {
    format!("{cluster}-base-{:x}", now.as_second())
}

/// The name of the backup that a cluster needs right after a restore or recovery, if it has none yet.
///
/// Until the store has a file of the new cluster ID, `latest` selects the data that it has replaced.
#[must_use]
pub fn first_backup(cluster: &ClusterName, status: &RaftClusterStatus, now: Timestamp) -> Option<String> {
    let recovery = status.recovery.as_ref().filter(|recovery| recovery.stage == RecoveryStage::Complete);
    let at = recovery
        .map(|recovery| &recovery.last_transition_time)
        .or(status.restored.as_ref().map(|it| &it.at))?
        .0;
    let (id, newest) = (status.cluster_id.as_ref()?, status.backup.as_ref().and_then(|it| it.key.as_ref()));
    let is_due =
        now.as_second() - at.as_second() < MAX_DELAY_SECONDS && newest.is_none_or(|key| !key.contains(id));
    is_due.then(|| format!("{cluster}-init-{:x}", at.as_second()))
}

/// Whether it was created later than its name says, by more than the clocks can differ.
fn is_recreated(backup: &RaftBackup) -> Option<bool> {
    let name = backup.metadata.name.as_deref().filter(|_| is_scheduled(backup))?;
    let rest = name.strip_prefix(&backup.spec.cluster)?;
    let named = u32::from_str_radix(rest.strip_prefix("-base-").or(rest.strip_prefix("-init-"))?, 16).ok()?;
    Some(backup.creation_timestamp()?.0.as_second() - i64::from(named) > MAX_DELAY_SECONDS)
}

pub(super) fn name_for(cluster: &ClusterName, slot: Timestamp) -> String {
    format!("{cluster}-{}", slot.strftime(SLOT_FORMAT))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_restored_cluster_gets_one_first_backup() {
        let due = |key: &str, now| {
            let restored = json!({"sha256": "", "at": "1970-01-01T00:04:15Z"});
            let status = json!({"clusterID": "b2", "restored": restored, "backup": {"key": key}});
            first_backup(
                &ClusterName("a".to_owned()),
                &serde_json::from_value(status).unwrap(),
                Timestamp::from_second(now).unwrap(),
            )
        };
        assert_eq!(due("n/a/a1/scheduled/x.db", 300).as_deref(), Some("a-init-ff"));
        assert_eq!([due("n/a/b2/scheduled/x.db", 300), due("n/a/a1/scheduled/x.db", 9000)], [None, None]);
    }

    #[test]
    fn only_the_object_that_the_schedule_created_last_runs() {
        let (eleven, later) = (Some("2026-11-29T11:00:00Z"), Some("2026-11-29T11:00:20Z"));
        let rows = [
            // The backup's name; lastScheduled and its UID; the result.
            ("orders-20261129-1100", eleven, Some("this"), Admission::Run),
            ("orders-20261129-1100", None, Some("this"), Admission::Run),
            ("orders-20261129-1100", eleven, None, Admission::Run),
            ("orders-20261129-1100", eleven, Some("original"), Admission::Past),
            ("orders-20261129-1000", eleven, None, Admission::Past),
            ("orders-20261129-1100", later, None, Admission::Past),
            ("orders-20261129-1100", None, None, Admission::Past),
            ("orders-20261129-1200", eleven, Some("previous"), Admission::Wait),
            ("orders-labelled-by-hand", eleven, Some("other"), Admission::Run),
        ];
        for (name, last, uid, expected) in rows {
            let mut backup: RaftBackup = serde_json::from_value(json!({
                "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup", "spec": {"cluster": "orders"},
                "metadata": {"name": name, "uid": "this", "labels": {SCHEDULED_LABEL: "orders"}},
            }))
            .unwrap();
            let summary =
                serde_json::from_value(json!({"lastScheduled": last, "lastScheduledUID": uid})).unwrap();
            assert_eq!(admission(&backup, Some(&summary)), expected, "{name} {last:?} {uid:?}");
            assert_eq!(admission(&backup, None) == Admission::Wait, slot(&backup).is_some(), "{name}");
            backup.metadata.labels = None;
            assert_eq!(admission(&backup, Some(&summary)), Admission::Run, "{name} on demand");
        }
    }
}

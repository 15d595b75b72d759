//! Which scheduled RaftBackups may run.
//!
//! Tools such as Velero recreate RaftBackups without their status. Running them again would store today's data under past times and prune the
//! real files. So only the object that the cluster's status names for the current time of the schedule runs.

use k8s_openapi::jiff::Timestamp;
use k8s_openapi::jiff::civil::DateTime;
use k8s_openapi::jiff::tz::TimeZone;
use kube::ResourceExt as _;

use crate::cluster::ids::ClusterName;
use crate::crd::backup::{BackupSummary, RaftBackup};

/// On a RaftBackup that the schedule has made; the value is the cluster's name.
pub const SCHEDULED_LABEL: &str = "outrigger.dev/scheduled-for";
/// The time in the name of a scheduled RaftBackup, in UTC.
const SLOT_FORMAT: &str = "%Y%m%d-%H%M";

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
    if is_recreated_base(backup) == Some(true) {
        return Admission::Past;
    }
    let Some(slot) = slot(backup) else { return Admission::Run };
    let Some(summary) = summary else { return Admission::Wait };
    match (&summary.last_scheduled_uid, &summary.last_scheduled) {
        (Some(uid), _) if backup.metadata.uid.as_ref() == Some(uid) => Admission::Run,
        // An older operator or CRD does not record the UID.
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

/// Whether it was created later than its name says, by more than the clocks can differ.
fn is_recreated_base(backup: &RaftBackup) -> Option<bool> {
    let name = backup.metadata.name.as_deref().filter(|_| is_scheduled(backup))?;
    let named =
        u32::from_str_radix(name.strip_prefix(&backup.spec.cluster)?.strip_prefix("-base-")?, 16).ok()?;
    Some(backup.creation_timestamp()?.0.as_second() - i64::from(named) > 3600)
}

pub(super) fn name_for(cluster: &ClusterName, slot: Timestamp) -> String {
    format!("{cluster}-{}", slot.strftime(SLOT_FORMAT))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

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

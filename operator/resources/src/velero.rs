//! The labels and annotations that Velero reads and writes.

/// Velero puts this label on every object that it restores.
pub const RESTORE_LABEL: &str = "velero.io/restore-name";
/// The label that keeps an object out of Velero's backups, and a PVC's volume out of its snapshots.
pub const EXCLUDE_LABEL: (&str, &str) = ("velero.io/exclude-from-backup", "true");
/// On a pod: the volumes that Velero's file system backup skips, separated by commas. That backup ignores the PVC's label.
pub const EXCLUDES_ANNOTATION: &str = "backup.velero.io/backup-volumes-excludes";

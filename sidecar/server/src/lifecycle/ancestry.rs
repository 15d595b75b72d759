//! Records in a new cluster's first snapshot where its data came from (ADR 21).

use std::path::Path;

use outrigger_core::membership::metadata::{MIGRATING_KEY, migrating_value};
use outrigger_core::snapshot::SavedState;
use outrigger_core::types::ClusterId;
use outrigger_proto::ancestry::{Ancestry, METADATA_KEY, cluster_id, file_id};
use outrigger_proto::{migration, v1};
use outrigger_storage::identity::Sha256;

use crate::etcd_file::{self, FileError, Found};

/// The origin of the `state` that was read from the file at `path`.
pub(super) fn of_file(
    path: &Path,
    sha256: Option<Sha256>,
    found: &Found,
    state: &SavedState,
) -> Result<Ancestry, FileError> {
    let origin = Ancestry { revision: found.revision, ..Ancestry::default() };
    let Some(parent) = found.cluster.map(cluster_id) else {
        let sum = sha256
            .map_or_else(|| etcd_file::sha256(path), Ok)
            .map_err(|source| FileError::Io { path: path.to_owned(), source })?;
        return Ok(Ancestry { from: vec![file_id(&sum.0)], ..origin });
    };
    let mut from = vec![parent];
    if let Some(Ok(earlier)) = state.metadata.get(METADATA_KEY).map(|json| serde_json::from_slice(json)) {
        let Ancestry { cluster, from: before, .. } = earlier;
        // If the parent was restored without recording its ancestry, the key describes a more distant ancestor.
        from.push(cluster);
        from.extend(before);
        from.dedup();
    }
    Ok(Ancestry { from, index: found.index.unwrap_or(0), ..origin })
}

/// Adds the ancestry to the state's metadata. `retired` is oldest first.
pub(super) fn record(state: &mut SavedState, origin: Ancestry, cluster: ClusterId, retired: &[ClusterId]) {
    let retired = retired.iter().rev().map(|id| cluster_id(id.0)).collect();
    let ancestry = Ancestry { cluster: cluster_id(cluster.0), retired, ..origin }.truncated();
    let json = serde_json::json!(ancestry).to_string();
    if let Err(error) = state.add_metadata(METADATA_KEY.to_owned(), json.into()) {
        tracing::warn!(%error, "the cluster's ancestry is not recorded, so restores order its backups by time");
    }
}

/// Adds to the state's metadata that it is etcd's at `revision`.
pub(super) fn record_migration(
    state: &mut SavedState,
    cluster: ClusterId,
    from: v1::Migration,
    revision: i64,
) {
    let record = migration::Record {
        cluster: cluster_id(cluster.0),
        source: cluster_id(from.source_cluster_id),
        revision,
        auth_revision: from.auth_revision,
        first_revision: state.view.revision().0,
        problem: if from.marks_end { migration::UNFINISHED.to_owned() } else { String::new() },
        ..migration::Record::default()
    };
    let json = serde_json::json!(record).to_string();
    let mut added = state.add_metadata(migration::METADATA_KEY.to_owned(), json.into());
    if from.marks_end {
        added = added.and_then(|()| state.add_metadata(MIGRATING_KEY.to_owned(), migrating_value(cluster)));
    }
    if let Err(error) = added {
        tracing::warn!(%error, "the migration is not recorded, so it cannot be verified");
    }
}

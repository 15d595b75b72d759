//! Stores and checks the small objects that say which data the other files have (ADR 21).

use std::io::Write as _;
use std::path::Path;

use outrigger_backup::catalog::Catalog;
use outrigger_backup::record::Position;
use outrigger_backup::succession::Writer;
use outrigger_backup::{Store, StoreError, name};
use outrigger_etcd_file::Found;
use outrigger_proto::ancestry::{Ancestry, cluster_id};
use outrigger_proto::v1::StatusResponse;

use super::error::RestoreError;
use super::files::{file_error, unusable};
use super::now_millis;

/// What a member's status says about its cluster.
pub(super) fn writer(status: &StatusResponse, site: Option<&str>, kubernetes_id: Option<&str>) -> Writer {
    let cluster = cluster_id(status.cluster_id);
    let ancestry =
        serde_json::from_slice::<Ancestry>(&status.ancestry).ok().filter(|it| it.cluster == cluster);
    let (site, kubernetes_id) = (site.map(str::to_owned), kubernetes_id.map(str::to_owned));
    Writer { cluster, ancestry, site, kubernetes_id, ..Writer::default() }
}

/// Stores what the writer knows and the catalog of its cluster's name lacks, and adds it to the catalog.
pub(super) async fn update(
    store: &Store,
    catalog: &mut Catalog,
    writer: &Writer,
    work_dir: &Path,
) -> Result<(), RestoreError> {
    let Some(record) = writer.record(catalog, now_millis()) else { return Ok(()) };
    let (key, content) = record.file(&name::under(&catalog.folder, &writer.cluster));
    put(store, &key, &content, work_dir).await?;
    catalog.add_record(&writer.cluster, record);
    Ok(())
}

/// Stores an object whose key determines its content.
pub(super) async fn put(
    store: &Store,
    key: &str,
    content: &[u8],
    work_dir: &Path,
) -> Result<(), RestoreError> {
    let failed = file_error(work_dir, "written");
    let mut file = tempfile::NamedTempFile::new_in(work_dir).map_err(failed)?;
    file.write_all(content).map_err(failed)?;
    match store.put(key, file.path()).await {
        Ok(()) | Err(StoreError::Exists(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Fails if the store has recorded another position or cluster ID for this backup than its file has.
pub(super) async fn check_backup(store: &Store, key: &str, found: &Found) -> Result<(), RestoreError> {
    let recorded = match Position::read(store, key).await {
        Ok(Some(recorded)) => recorded,
        Err(error) if error.is_temporary() => return Err(error.into()),
        // Restoring a named file needs no permission to list.
        Ok(None) | Err(_) => return Ok(()),
    };
    let folder = name::cluster_folder(key).rsplit('/').next().filter(|id| id.len() == 16);
    let cluster = folder.and_then(|id| u64::from_str_radix(id, 16).ok());
    let position = Position { index: found.index.unwrap_or(0), revision: found.revision };
    if position == recorded && cluster.is_none_or(|id| found.cluster == Some(id)) {
        return Ok(());
    }
    Err(unusable(key, "it is not the file that was stored under this key; to restore it anyway, rename it"))
}

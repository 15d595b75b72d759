//! Clusters in temporary directories.

use anyhow::Result;
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use tempfile::TempDir;

/// A cluster whose members are not started yet.
pub(crate) async fn prepared(size: u8) -> Result<(TempDir, Cluster)> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), size).await?;
    // WAL segments are preallocated, so small ones make a start faster.
    cluster.extra_flags.push("--wal-segment-bytes=8MiB".to_owned());
    Ok((folder, cluster))
}

/// Three members that serve clients.
pub(crate) async fn started() -> Result<(TempDir, Cluster)> {
    let (folder, mut cluster) = prepared(3).await?;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    Ok((folder, cluster))
}

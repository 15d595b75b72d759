//! Tests the harness's remedy for a status that lags.

use anyhow::{Result, ensure};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;

#[tokio::test]
async fn a_current_status_covers_the_writes_through_another_member() -> Result<()> {
    const WRITES: u64 = 3;
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 3).await?;
    let mut before = cluster.current_status(0).await?.applied_index;
    for round in 0..10 {
        for _ in 0..WRITES {
            cluster.put(1, "key", "value").await?;
        }
        let after = cluster.current_status(0).await?.applied_index;
        ensure!(after > before + WRITES, "round {round}: the index went from {before} to {after}");
        before = after;
    }
    Ok(())
}

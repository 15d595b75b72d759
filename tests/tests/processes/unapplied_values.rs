//! A snapshot install keeps a value whose only copy is in an entry that the receiver has not applied.

use anyhow::Result;
use outrigger_tests::binaries;
use outrigger_tests::releases::{SMALL_WAL_FLAGS, writes};

use crate::value_files::start;
use crate::value_repair::VALUES;

/// More than a leader keeps for a late follower, with the appends that are in flight to it.
const PADDING_BYTES: usize = 48 << 20;

#[tokio::test]
async fn the_receiver_of_a_snapshot_supplies_a_value_from_its_wal() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(&folder, 3, &SMALL_WAL_FLAGS).await?;
    cluster.kill(2)?;
    cluster.put(0, "another", "leader").await?;
    let mut spec = cluster.spec(2, 3)?;
    spec.program = binaries::with_test_hooks()?;
    cluster.member_mut(2)?.spawn_with_fail_points(spec)?;
    cluster.put(2, "it has", "caught up").await?;

    cluster.member(2)?.set_fail_points("apply=pause").await?;
    VALUES.write(&cluster, 0).await?;
    let written = cluster.current_status(0).await?.commit_index;
    cluster.until(2, "the entries", |status| status.commit_index >= written).await?;
    cluster.member_mut(2)?.process()?.pause()?;
    writes::pad_log(cluster.member(0)?.address, PADDING_BYTES).await?;
    for place in 0..2 {
        cluster.until(place, "a snapshot of the values", |status| status.snapshot_index > written).await?;
        VALUES.damage(&cluster, place, 0)?;
    }

    cluster.member_mut(2)?.process()?.resume()?;
    cluster.until(2, "the leader's snapshot", |status| status.snapshot_index > written).await?;
    cluster.member(2)?.set_fail_points("").await?;
    for place in [2, 0, 1] {
        VALUES.check(&cluster, place).await?;
    }
    Ok(())
}

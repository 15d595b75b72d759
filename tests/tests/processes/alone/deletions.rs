//! A deletion of very many keys: one command, which every member applies whole.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::attacks::{WITHIN, everything, fill, peak_bytes};
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_wire::{DeleteRangeRequest, RangeRequest};
use outrigger_tests::nemesis::progress;
use outrigger_tests::workload::{Plan, Workload};
use outrigger_tests::{binaries, verdict};

const KEYS: usize = 200_000;
/// What a member may take besides its keys: its part of the load, the answer, and what the allocator keeps.
const GROWTH_BYTES: u64 = 96 << 20;

async fn start(folder: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, 3).await?;
    // An unoptimized build on a slow machine needs more than the default 5 s for the deletion.
    cluster.extra_flags = vec![format!("--request-timeout={}s", WITHIN.as_secs())];
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_hundred_thousand_keys_go_at_once_under_load_and_the_leader_stays() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(folder.path()).await?;
    let load = Workload::start(&Plan {
        pause: Duration::from_millis(5),
        deadline: Duration::from_secs(10),
        ..Plan::contended(cluster.endpoints(), 7)
    })?;
    let mut client = cluster.member(cluster.leader().await?)?.etcd()?;
    for prev_kv in [false, true] {
        fill(&client, KEYS).await?;
        progress(&load, "before the deletion").await?;
        let term = cluster.leader_status().await?.term;
        let before = peak_bytes(&mut cluster)?;
        let RangeRequest { key, range_end, .. } = everything();
        let answer = client.delete(DeleteRangeRequest { key, range_end, prev_kv }, WITHIN).await?;
        ensure!(answer.deleted == KEYS as i64, "{} keys were deleted", answer.deleted);
        ensure!(answer.prev_kvs.len() == if prev_kv { KEYS } else { 0 });
        for (number, kv) in answer.prev_kvs.iter().enumerate() {
            ensure!(kv.key == format!("k{number:07}") && kv.value.len() == 16, "{kv:?}");
        }
        progress(&load, "after the deletion").await?;
        for member in &cluster.members {
            let count = RangeRequest { count_only: true, ..everything() };
            let left = member.etcd()?.range(count, WITHIN).await?.count;
            ensure!(left == 0, "{} has {left} keys", member.name);
        }
        for (before, after) in before.iter().zip(peak_bytes(&mut cluster)?) {
            let grown = after.saturating_sub(*before);
            ensure!(grown < GROWTH_BYTES, "a member of {} MiB grew by {} MiB", before >> 20, grown >> 20);
        }
        ensure!(cluster.leader_status().await?.term == term, "the leader was deposed");
    }
    let history = load.finish().await.context("the load")?;
    verdict::demand(&history, &mut client).await?;
    Ok(())
}

//! Watchers that ask for much and read nothing: they cost a bounded memory and no term, and others get every event.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use bytes::Bytes;
use outrigger_tests::attacks::{WITHIN, allow_many_files, events, fill, peak_bytes, put, watch};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_wire::{Client, DeleteRangeRequest, WatchResponse, prefix_end};
use tokio::task::JoinSet;
use tonic::Streaming;

const LARGE_VALUE_BYTES: usize = 1 << 20;
/// What the attack may cost each member: the streams and what waits for them (docs/reference/limits.md), the writes, and the allocator.
const GROWTH_BYTES: u64 = 400 << 20;

/// Opens watchers on connections of their own, whose clients receive 16 KiB and read nothing.
async fn unread(address: SocketAddr, count: usize) -> Result<Vec<Streaming<WatchResponse>>> {
    let mut held = Vec::with_capacity(count);
    for _ in 0..count {
        held.push(watch(Client::with_window(address, 16 << 10)?).await?);
    }
    Ok(held)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_watchers_that_never_read_large_values_delay_nobody() -> Result<()> {
    allow_many_files()?;
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 3).await?;
    let leader = cluster.leader().await?;
    let mut writer = cluster.member(leader)?.etcd()?;
    let (before, term) = (peak_bytes(&mut cluster)?, cluster.leader_status().await?.term);
    let held = unread(cluster.member(leader)?.client(), 1000).await?;
    let reads = tokio::spawn(events(watch(cluster.member(leader)?.etcd()?).await?, 50));
    for number in 0..50 {
        writer.put(put(format!("k{number}"), LARGE_VALUE_BYTES), WITHIN).await?;
    }
    reads.await??;
    for (before, after) in before.iter().zip(peak_bytes(&mut cluster)?) {
        let grown = after.saturating_sub(*before);
        ensure!(grown < GROWTH_BYTES, "a member grew by {} MiB", grown >> 20);
    }
    let log = cluster.member_mut(leader)?.process()?.log_tail(20);
    ensure!(cluster.leader_status().await?.term == term, "the leader was deposed: {log}");
    drop(held);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_of_a_hundred_thousand_watched_keys_costs_the_leader_no_term() -> Result<()> {
    const KEYS: usize = 100_000;
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 3).await?;
    let leader = cluster.leader().await?;
    let mut client = cluster.member(leader)?.etcd()?;
    fill(&client, KEYS).await?;
    let term = cluster.leader_status().await?.term;
    let _held = unread(cluster.member(leader)?.client(), 100).await?;
    let mut readers = JoinSet::new();
    for _ in 0..3 {
        readers.spawn(events(watch(cluster.member(leader)?.etcd()?).await?, KEYS));
    }
    let range_end = prefix_end(b"k");
    let request = DeleteRangeRequest { key: Bytes::from_static(b"k"), range_end, prev_kv: false };
    client.delete(request, WITHIN).await?;
    readers.join_all().await.into_iter().collect::<Result<()>>()?;
    ensure!(cluster.leader_status().await?.term == term, "the leader was deposed");
    Ok(())
}

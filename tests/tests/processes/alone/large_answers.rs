//! Answers whose size a client decides: they must not depose the leader, nor exhaust any member's memory.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use outrigger_settings::memory::needed_bytes;
use outrigger_tests::attacks::{
    Overload, WITHIN, allow_many_files, ask_and_read_nothing, everything, everything_sorted, fill,
    peak_bytes, put, write_and_read,
};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_wire::{Client, RangeStreamResponse};
use outrigger_tests::process::Process;
use tokio::task::JoinSet;
use tonic::Code;

/// How much a member's memory may grow: 64 large answers at once, what the allocator keeps of them, and the test's writes.
const GROWTH_BYTES: u64 = 64 << 20;
/// The same for many small calls, which may hold 64 MiB on one port.
const CALLS_BYTES: u64 = 128 << 20;

async fn start(folder: &Path, quota: &str) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, 3).await?;
    for place in 0..3 {
        let spec = cluster.spec(place, 3)?.flag("--quota-bytes", quota);
        let spec = spec.replaced("--heartbeat-interval", "50ms")?.replaced("--election-timeout", "500ms")?;
        cluster.member_mut(place)?.process = Some(Process::spawn(spec)?);
    }
    cluster.found_and_form().await?;
    Ok(cluster)
}

fn grew_less(most: u64, before: &[u64], after: &[u64]) -> Result<()> {
    for (before, after) in before.iter().zip(after) {
        let grown = after.saturating_sub(*before);
        ensure!(grown < most, "a member of {} MiB grew by {} MiB", before >> 20, grown >> 20);
    }
    Ok(())
}

/// The answers are sorted, so that each needs all rows at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_sorts_everything_costs_the_leader_no_term() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path(), "512MiB").await?;
    let leader = cluster.leader().await?;
    let client = cluster.member(leader)?.etcd()?;
    const KEYS: usize = 400_000;
    fill(&client, KEYS).await?;
    let term = cluster.leader_status().await?.term;
    let mut readers = JoinSet::new();
    for _ in 0..3 {
        let mut client = cluster.member(leader)?.etcd()?;
        readers.spawn(async move { client.range(everything_sorted(), WITHIN).await });
    }
    for answer in readers.join_all().await {
        assert_eq!(answer?.kvs.len(), KEYS);
    }
    assert_eq!(cluster.leader_status().await?.term, term);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_reads_large_answers_slowly_holds_little_of_them() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(folder.path(), "64MiB").await?;
    let leader = cluster.leader().await?;
    let mut client = cluster.member(leader)?.etcd()?;
    for number in 0..50 {
        client.put(put(format!("k{number}"), 1 << 20), WITHIN).await?;
    }
    let before = peak_bytes(&mut cluster)?;
    let mut unread = Vec::new();
    for _ in 0..20 {
        let mut client = cluster.member(leader)?.etcd()?;
        unread.push(client.range_unread(everything()).await?);
    }
    // A client that reads is served meanwhile. After its answer, the unread answers take no more memory.
    ensure!(client.range(everything(), WITHIN).await?.kvs.len() == 50);
    grew_less(GROWTH_BYTES, &before, &peak_bytes(&mut cluster)?)?;
    for mut answer in unread {
        let whole = answer.message().await?.context("no answer")?;
        ensure!(whole.kvs.len() == 50 && whole.kvs.iter().all(|kv| kv.value.len() == 1 << 20));
    }
    Ok(())
}

/// There are more streams than places for large answers: the others are refused.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_reads_nothing_of_many_streams_holds_little_and_keeps_nobody_from_writing() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(folder.path(), "64MiB").await?;
    let leader = cluster.leader().await?;
    let mut client = cluster.member(leader)?.etcd()?;
    for number in 0..500 {
        client.put(put(format!("k{number}"), 100 << 10), WITHIN).await?;
    }
    let term = cluster.leader_status().await?.term;
    let before = peak_bytes(&mut cluster)?;
    let mut calls = JoinSet::new();
    for _ in 0..300 {
        let mut client = Client::with_window(cluster.member(leader)?.client(), 1)?;
        calls.spawn(async move { client.range_stream::<RangeStreamResponse>(everything()).await });
    }
    let (unread, refused): (Vec<_>, Vec<_>) = calls.join_all().await.into_iter().partition(Result::is_ok);
    ensure!(unread.len() == 64, "{} streams have begun", unread.len());
    for status in refused.into_iter().filter_map(Result::err) {
        ensure!(status.code() == Code::ResourceExhausted, "{status}");
    }
    client.put(put("other".to_owned(), 1), WITHIN).await?;
    grew_less(GROWTH_BYTES, &before, &peak_bytes(&mut cluster)?)?;
    ensure!(cluster.leader_status().await?.term == term, "the leader was deposed");
    Ok(())
}

/// Every member applies the transaction, but only the member that was asked evaluates its reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_transaction_reads_costs_no_member_its_size() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(folder.path(), "16MiB").await?;
    let leader = cluster.leader().await?;
    let mut client = cluster.member(leader)?.etcd()?;
    fill(&client, 20_000).await?;
    let before = peak_bytes(&mut cluster)?;
    let answer = client.txn(write_and_read(60), WITHIN).await?;
    ensure!(answer.succeeded && answer.responses.len() == 61);
    cluster.serving().await?;
    grew_less(GROWTH_BYTES, &before, &peak_bytes(&mut cluster)?)?;
    let (found, _) = client.get(&Bytes::from_static(b"other"), false, WITHIN).await?;
    ensure!(found.is_some(), "the transaction wrote");
    Ok(())
}

/// Each answer is small, and there are ten thousand.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_asks_for_much_in_small_answers_and_reads_nothing_holds_little_of_them() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(folder.path(), "64MiB").await?;
    let leader = cluster.leader().await?;
    let mut client = cluster.member(leader)?.etcd()?;
    client.put(put("k".to_owned(), 30_000), WITHIN).await?;
    let before = peak_bytes(&mut cluster)?;
    let _unread = ask_and_read_nothing(cluster.member(leader)?.client(), 10, &everything()).await?;
    ensure!(client.range(everything(), WITHIN).await?.kvs.len() == 1);
    grew_less(CALLS_BYTES, &before, &peak_bytes(&mut cluster)?)
}

/// Runs all of `attacks` against the leader at the same time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_under_all_attacks_at_once_keeps_its_term_and_its_memory_its_bound() -> Result<()> {
    allow_many_files()?;
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 3).await?;
    for place in 0..3 {
        // Three members and their attackers share two cores, so heartbeats may be late: the election timeout is longer.
        let spec = cluster
            .spec(place, 3)?
            .flag("--quota-bytes", "64MiB")
            .flag("--max-client-connections", "1024")
            .replaced("--election-timeout", "3s")?;
        cluster.member_mut(place)?.process = Some(Process::spawn(spec)?);
    }
    cluster.found_and_form().await?;
    let leader = cluster.leader().await?;
    let mut application = cluster.member(leader)?.etcd()?;
    fill(&application, 20_000).await?;
    for number in 0..30 {
        application.put(put(format!("kz{number}"), 1 << 20), WITHIN).await?;
    }
    let term = cluster.leader_status().await?.term;
    let mut overload = Overload::start(cluster.member(leader)?).await?;
    application.put(put("other".to_owned(), 1), WITHIN).await?;
    overload.answered().await;
    let peaks = peak_bytes(&mut cluster)?;
    drop(overload);
    ensure!(cluster.leader_status().await?.term == term, "the leader was deposed");
    let bound = needed_bytes(64 << 20, None);
    ensure!(peaks.iter().all(|peak| *peak < bound), "{peaks:?} bytes where {bound} are documented");
    Ok(())
}

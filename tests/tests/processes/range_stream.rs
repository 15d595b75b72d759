//! `RangeStream` through real members, while others write and compact, and clients stop early.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::attacks::{WITHIN, everything, put};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_wire::{Client, DeleteRangeRequest, RangeStreamAnswer};
use outrigger_tests::process::{Process, Spec};
use tonic::{Code, Streaming};

const KEYS: usize = 200;
const VALUE_BYTES: usize = 100 << 10;

/// A cluster with 20 MB, which is more than a member sends before its client reads.
async fn filled(folder: &std::path::Path) -> Result<Cluster> {
    let cluster = Cluster::start(&binaries::outrigger()?, folder, 3).await?;
    let mut client = cluster.member(0)?.etcd()?;
    for key in 0..KEYS {
        client.put(put(format!("k{key:03}"), VALUE_BYTES), WITHIN).await?;
    }
    Ok(cluster)
}

/// Begins a stream of everything, of which the client receives little before the test reads it.
async fn begun(cluster: &Cluster, member: usize) -> Result<(Streaming<RangeStreamAnswer>, usize)> {
    let mut client = Client::with_window(cluster.member(member)?.client(), 1 << 10)?;
    let mut stream = client.range_stream::<RangeStreamAnswer>(everything()).await?;
    let first = stream.message().await?.and_then(|message| message.range_response).context("no message")?;
    ensure!(first.header.is_none() && !first.kvs.is_empty(), "it begins with pairs alone");
    Ok((stream, first.kvs.len()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_is_of_one_revision_whatever_is_written_and_ends_when_that_is_compacted() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = filled(folder.path()).await?;
    let mut writer = cluster.member(0)?.etcd()?;
    for member in 0..3 {
        let revision = writer.get(&"k000".into(), false, WITHIN).await?.1;
        let (mut stream, mut seen) = begun(&cluster, member).await?;
        let half = DeleteRangeRequest { key: "k1".into(), range_end: "k2".into(), ..Default::default() };
        ensure!(writer.delete(half, WITHIN).await?.deleted == 100);
        for key in 100..KEYS {
            writer.put(put(format!("k{key:03}"), VALUE_BYTES), WITHIN).await?;
        }
        writer.put(put("k0000".to_owned(), 1), WITHIN).await?;
        let mut last = None;
        while let Some(message) = stream.message().await? {
            let part = message.range_response.context("an empty message")?;
            ensure!(part.kvs.iter().all(|kv| kv.mod_revision <= revision), "it has a later write");
            seen += part.kvs.len();
            last = Some(part);
        }
        let last = last.context("no last message")?;
        ensure!(last.header.map(|header| header.revision) == Some(revision), "{:?}", last.header);
        ensure!((seen, last.count, last.more) == (KEYS, KEYS as i64, false), "{seen} of {}", last.count);
        let one = DeleteRangeRequest { key: "k0000".into(), ..Default::default() };
        writer.delete(one, WITHIN).await?;
    }
    let (mut stream, _) = begun(&cluster, 0).await?;
    let written = writer.put(put("other".to_owned(), 1), WITHIN).await?;
    writer.compact(written.header.context("no header")?.revision, WITHIN).await?;
    let refused = loop {
        match stream.message().await {
            Ok(message) => ensure!(message.is_some(), "it has ended as if it were whole"),
            Err(status) => break status,
        }
    };
    ensure!(
        (refused.code(), refused.message())
            == (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted"),
        "{refused}"
    );
    Ok(())
}

/// A member has 64 places for large answers: one that stayed taken would be missing soon.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_stops_early_leaves_its_place_to_others() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = filled(folder.path()).await?;
    for _ in 0..200 {
        drop(begun(&cluster, 0).await?);
    }
    let mut client = cluster.member(0)?.etcd()?;
    let mut stream = client.range_stream::<RangeStreamAnswer>(everything()).await?;
    let mut seen = 0;
    while let Some(message) = stream.message().await? {
        seen += message.range_response.map_or(0, |part| part.kvs.len());
    }
    ensure!(seen == KEYS);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcdctl_prints_a_stream_as_it_prints_a_range() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 1).await?;
    let mut client = cluster.member(0)?.etcd()?;
    for key in 0..30 {
        client.put(put(format!("k{key}"), key), WITHIN).await?;
    }
    let mut printed = Vec::new();
    for flags in [vec![], vec!["--stream"]] {
        let name = format!("get-{}", flags.len());
        let spec = Spec::new(&name, &binaries::etcdctl()?, folder.path().join(&name));
        let spec = spec.flag("--endpoints", cluster.member(0)?.client().to_string());
        let arguments = ["get", "--prefix", "k", "-w", "fields"].into_iter().chain(flags);
        let mut process = Process::spawn(arguments.fold(spec, |spec, argument| spec.argument(argument)))?;
        ensure!(process.ended(Duration::from_secs(30)).await?.success(), "{}", process.log());
        printed.push(process.log());
    }
    ensure!(printed[0].contains("\"Count\" : 30"), "{}", printed[0]);
    ensure!(printed[0] == printed[1], "{}\n{}", printed[0], printed[1]);
    Ok(())
}

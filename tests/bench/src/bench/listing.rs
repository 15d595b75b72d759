//! Measures reading all keys: by `RangeStream`, and by `Range` in pages.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use outrigger_tests::etcd_wire::{Client, RangeRequest, RangeStreamResponse, prefix_end};

use super::table::Better;
use super::throughput::plan;
use super::{Run, System};
use crate::load::{self, Action, Meters};

/// Keys of a page, as Kubernetes asks for them.
const PAGE: i64 = 500;

/// Deadline of a page.
const WITHIN: std::time::Duration = std::time::Duration::from_secs(30);

/// Reads the whole key set in both ways, again and again.
pub(super) async fn listing(run: &mut Run, system: &System, place: usize) -> Result<()> {
    let keys = run.options.keys;
    load::fill_keys(&plan(run, system, Action::Put, 64).await?).await?;
    let endpoint = system.leader_endpoint().await?;
    for streamed in [true, false] {
        let way = if streamed { "RangeStream".to_owned() } else { format!("Range, {PAGE} a page") };
        let label = format!("{keys} keys by {way}");
        // The first time is the warm-up.
        read(endpoint, keys, streamed).await?;
        let before = Meters::read(&system.pids())?;
        let mut times = 0.0;
        while before.elapsed() < run.options.measured() {
            read(endpoint, keys, streamed).await?;
            times += 1.0;
        }
        let (elapsed, [servers, _, _]) = Meters::read(&system.pids())?.since(&before);
        let all = times * f64::from(keys);
        run.table.add(place, &label, ("keys/s", Better::Higher), all / elapsed.as_secs_f64());
        run.table.add(place, &label, ("server CPU µs/key", Better::Lower), servers.as_secs_f64() * 1e6 / all);
    }
    Ok(())
}

async fn read(endpoint: SocketAddr, keys: u32, streamed: bool) -> Result<()> {
    let client = Client::lazy(endpoint).context("making a client")?;
    let prefix = Bytes::from_static(b"bench/");
    let request = RangeRequest { range_end: prefix_end(&prefix), key: prefix, ..RangeRequest::default() };
    let seen = if streamed { by_stream(client, request).await? } else { by_pages(client, request).await? };
    ensure!(seen == usize::try_from(keys)?, "{seen} of {keys} keys were read");
    Ok(())
}

async fn by_stream(mut client: Client, request: RangeRequest) -> Result<usize> {
    let mut parts = client.range_stream::<RangeStreamResponse>(request).await?;
    let mut seen = 0;
    while let Some(part) = parts.message().await? {
        seen += part.part.map_or(0, |part| part.kvs.len());
    }
    Ok(seen)
}

async fn by_pages(mut client: Client, mut request: RangeRequest) -> Result<usize> {
    request.limit = PAGE;
    let mut seen = 0;
    loop {
        let page = client.range(request.clone(), WITHIN).await?;
        seen += page.kvs.len();
        let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(seen) };
        // All pages are of one revision, and each begins behind the last key of the one before.
        request.revision = page.header.context("a page's header")?.revision.max(request.revision);
        request.key = [last.key.as_ref(), b"\0"].concat().into();
    }
}

//! Measures leases: what it costs to keep them alive, and how late the last one ends when all end at once.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use outrigger_proto::etcdserverpb as pb;
use outrigger_tests::etcd_wire::lazy_channel;
use outrigger_tests::wait;
use pb::lease_client::LeaseClient;
use tonic::transport::Channel;

use super::table::Better;
use super::{Run, System};
use crate::load::Meters;

const TTL: Duration = Duration::from_secs(6);
/// As etcd's clients: three times within the time to live.
const EVERY: Duration = Duration::from_secs(2);
/// Grants that are under way at once.
const GRANTS: usize = 256;
/// Time for all leases to end after their time.
const END: Duration = Duration::from_secs(120);

/// Grants leases, keeps them alive for a while by one client, and lets them end.
pub(super) async fn leases(run: &mut Run, system: &System, place: usize) -> Result<()> {
    let count = run.options.keys.div_ceil(10);
    let endpoint = system.leader_endpoint().await?;
    let ids = grant(endpoint, count, TTL).await?;
    let mut client = client_of(endpoint)?;
    let rate = keepalive_rate(&mut client, &ids, run.options.measured()).await?;
    run.table.add(
        place,
        &format!("{count} leases renewed on one stream"),
        ("keepalives/s", Better::Higher),
        rate,
    );

    let rounds = 2 + run.options.measured().as_secs() / EVERY.as_secs();
    let times = tokio::time::interval(EVERY);
    let times = stream::unfold(times, async |mut times| Some((times.tick().await, times)));
    let requests = times.take(usize::try_from(rounds)?).flat_map(move |_| stream::iter(ids.clone()));
    let requests = requests.map(|id| pb::LeaseKeepAliveRequest { id });
    let mut answers = client.lease_keep_alive(requests).await?.into_inner();
    // The first time is the warm-up.
    let mut before = Meters::read(&system.pids())?;
    let mut kept = 0;
    while let Some(answer) = answers.message().await? {
        ensure!(answer.ttl > 0, "a lease ended although it was kept alive");
        kept += 1;
        if kept == count {
            before = Meters::read(&system.pids())?;
        }
    }
    let renewed = Instant::now();
    let (_, [servers, _, _]) = Meters::read(&system.pids())?.since(&before);
    let label = format!("{count} leases kept alive every {} s", EVERY.as_secs());
    let micros = servers.as_secs_f64() * 1e6 / f64::from(kept - count);
    run.table.add(place, &label, ("server CPU µs/keepalive", Better::Lower), micros);

    let left = async || {
        let left = client.clone().lease_leases(pb::LeaseLeasesRequest {}).await.ok()?;
        left.into_inner().leases.is_empty().then_some(())
    };
    wait::until("the end of all leases", TTL + END, left).await?;
    let late = renewed.elapsed().saturating_sub(TTL);
    let label = format!("{count} leases that end at once");
    run.table.add(place, &label, ("s until the last is gone", Better::Lower), late.as_secs_f64());
    Ok(())
}

/// Renews all leases again and again, and returns the keepalives per second.
async fn keepalive_rate(client: &mut LeaseClient<Channel>, ids: &[i64], duration: Duration) -> Result<f64> {
    let (start, mut renewed) = (Instant::now(), 0_u32);
    while start.elapsed() < duration {
        let requests = stream::iter(ids.to_vec()).map(|id| pb::LeaseKeepAliveRequest { id });
        let mut responses = client.lease_keep_alive(requests).await?.into_inner();
        while let Some(response) = responses.message().await? {
            ensure!(response.ttl > 0, "lease {} expired although it was renewed", response.id);
            renewed += 1;
        }
    }
    Ok(f64::from(renewed) / start.elapsed().as_secs_f64())
}

fn client_of(endpoint: SocketAddr) -> Result<LeaseClient<Channel>> {
    let channel = lazy_channel(endpoint).context("making a channel")?;
    Ok(LeaseClient::new(channel).max_decoding_message_size(64 << 20))
}

/// Grants the leases `1..=count`, and returns their ids.
pub(super) async fn grant(endpoint: SocketAddr, count: u32, ttl: Duration) -> Result<Vec<i64>> {
    let client = client_of(endpoint)?;
    let ttl = i64::try_from(ttl.as_secs())?;
    let grants = stream::iter(1..=i64::from(count)).map(|id| {
        let mut client = client.clone();
        async move { client.lease_grant(pb::LeaseGrantRequest { id, ttl }).await.map(|_| id) }
    });
    grants.buffer_unordered(GRANTS).try_collect().await.context("granting leases")
}
